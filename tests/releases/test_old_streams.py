"""The pickled streams, the remembered objects and the cached kernels of earlier releases are read."""

import pickle
from dataclasses import replace
from pathlib import Path

import msgspec
import pytest

import semraft
from semraft.studies.folder import load_stored_study
from tests.releases.stored import (
    REFERENCES,
    assert_pickled_fields_are_restored,
    assert_same_protocols,
    files_of,
    read_json,
)
from tests.releases.write_files import run
from tests.releases.write_references import SUBMIT
from tests.releases.write_scales import JOB
from tests.releases.write_streams import import_kernel

pytestmark = [files_of("streams"), pytest.mark.usefixtures("in_a_copy")]


def test_a_job_that_was_stopped_with_a_remembered_object_starts_again(written, capsys):
    (progress,) = Path("job-stopped/.semraft-jobs").glob("*/progress.msgpack")
    assert len(msgspec.msgpack.decode(progress.read_bytes())["steps"]["objects"]) == 1
    run(f"predict {written}/frames {JOB} --out job-stopped")
    assert "starting again, because another version" in capsys.readouterr().err
    assert len(list(Path("job-stopped").glob("*.npy"))) == 2


def test_the_stored_revision_is_named_by_a_kept_job_and_stops_a_submission(written, capsys):
    revision = read_json("job/frames_settings.json")["settings"]["method_revision"]
    run(f"predict {written}/frames {JOB}")
    assert f"(method {revision}," in capsys.readouterr().err
    run(f"submit kitti {written}/kitti {SUBMIT}", exit_code=2)
    assert "version of the refinement" in capsys.readouterr().err


def test_pickled_samples_keep_their_joined_class_names():
    sample, reordered = pickle.loads(Path("samples.pickle").read_bytes())
    new = semraft.open_dataset("viper", "viper", "train")[0]
    assert semraft.collate([sample, new]).class_ids1 is not None
    assert semraft.collate([reordered, new]).class_ids1 is None
    assert_pickled_fields_are_restored()


def test_the_references_of_a_stored_study_stay_optional():
    assert read_json("built-in/viper-next/study.json")["optional_references"]
    study = load_stored_study(Path("built-in/viper-next"))
    assert study.against == REFERENCES
    assert not replace(study, variants={name: study.variants[name] for name in ("base", "temporal")}).against


@pytest.mark.filterwarnings("ignore:.*holds an earlier version of the study")
def test_the_built_in_studies_have_the_same_protocols(monkeypatch):
    assert_same_protocols(monkeypatch)


@pytest.mark.usefixtures("own_imports")
def test_a_cached_kernel_is_loaded_and_another_signature_gets_its_own_file():
    double = import_kernel()
    assert (double(2), double(0.25)) == (4, 0.5)
    assert double.stats.cache_hits.total() == 1
    assert len(list(Path("__pycache__").glob("*.nbc"))) == 2
