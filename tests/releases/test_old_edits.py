"""The records of edits, of dead terms and of the upsampling of earlier releases are read."""

import pickle
from pathlib import Path

import pytest

import semraft
from semraft.evaluation.training_overlap import training_overlap
from semraft.results.diagnosis.record import read_record
from tests.releases.stored import assert_pickled_fields_are_restored, files_of, read_json
from tests.releases.write_edits import JOB, NEIGHBOR, WITH_PLUGIN
from tests.releases.write_files import run, run_and_stop

pytestmark = [files_of("edits"), pytest.mark.usefixtures("in_a_copy", "own_imports")]


def test_a_run_completes_its_pending_statistics_and_takes_the_upgrade_for_no_edit(capsys):
    run_and_stop(f"train --resume stopped {WITH_PLUGIN}")
    assert "changed" not in capsys.readouterr().err
    assert read_json("stopped/environment.json")["edits"] == [{"after_step": 0, "files": {}}]
    assert read_json("stopped/config.json")["altered"] == ["half-softmax"]
    record = read_record(Path("stopped"))
    assert record.without_gradient == ("detached",)
    for name in ("top_logit", "mean_logit", "top_weight"):
        assert record.pulse.known(f"upsampling_{name}")[0].tolist() == [3]


def test_a_study_keeps_its_versions_and_its_dead_terms():
    before = read_json("study/summary.json")
    run("study run scaled.py --out study --seeds 0 1")
    after = read_json("study/summary.json")
    assert after["variants"] == before["variants"] == {"base": [0], "base version=2": [1]}
    assert len(after["dead_terms"]) == len(before["dead_terms"]) == 2


def test_weights_without_private_names_recognize_their_scenes_and_their_neighbor():
    content = Path("shared.safetensors").read_bytes()
    assert all(
        text in content for text in (b"scene_digests", b"sha256:", b"files-1", b"an earlier checkpoint")
    )
    training = semraft.open_dataset("files", "yard", "train")
    assert "2 of the 2 scored pairs" in training_overlap("shared.safetensors", training)
    Path(NEIGHBOR).write_text("SCALE = 2", "utf-8")
    with pytest.warns(semraft.SemraftWarning, match=r"\(the code of net_core/size.py\)"):
        semraft.load("shared.safetensors", plugins=["parts/term.py"])


def test_a_finished_job_takes_the_upgrade_for_no_edit(written, capsys):
    run(f"predict {written}/frames {JOB}")
    assert "keeping the 2 pairs" in capsys.readouterr().err


def test_pickles_keep_their_regions_and_their_possible_cars():
    objects, hints, options = pickle.loads(Path("records.pickle").read_bytes())
    assert (objects.is_region.tolist(), objects.may_be_car.tolist()) == ([True, False], [False, True])
    assert (hints.regions, hints.possible_cars, options.car_shape) == ({1}, {2}, False)
    assert_pickled_fields_are_restored()
