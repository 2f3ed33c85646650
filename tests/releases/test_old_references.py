"""The optional references, the fused optimizers and the class tables of earlier releases are read."""

import json
import pickle
from dataclasses import replace
from pathlib import Path

import pytest
from torch.utils.data import default_collate

import semraft
from semraft.studies.begun_variants import with_begun_variants
from semraft.studies.experiments.catalog import STUDIES
from tests.releases.stored import (
    REFERENCES,
    assert_pickled_fields_are_restored,
    assert_same_losses,
    files_of,
    last_checkpoint,
    read_json,
)
from tests.releases.write_files import run
from tests.releases.write_references import DIAGNOSE, SUBMIT, UNSCALED
from tests.releases.write_scales import JOB

pytestmark = [files_of("references"), pytest.mark.usefixtures("in_a_copy")]


def test_a_run_with_a_fused_optimizer_resumes():
    assert all(group["fused"] for group in last_checkpoint("stopped")["optimizer"]["param_groups"])
    run("train --resume stopped")
    assert_same_losses("stopped", "finished")


def test_the_history_of_converted_weights_keeps_their_mask_from_being_scaled_again():
    run(f"{UNSCALED} --weights unscaled.safetensors --optim.steps 1 --output second")
    *_, bias = semraft.load("second").mask_head.parameters()
    assert bias[0].item() == pytest.approx(4, abs=0.1)


def test_the_weights_of_the_example_keep_their_diagnosis():
    (old,) = read_json("diagnosis.json")["checkpoints"]
    (new,) = json.loads(run(DIAGNOSE))["checkpoints"]
    expected = old.pop("upsampling")["unscaled_top_weight"]
    assert new["upsampling"]["unscaled_top_weight"] == pytest.approx(expected, rel=1e-3)
    assert old.items() <= new.items()


def test_a_finished_job_is_kept_and_a_stopped_one_starts_again(written, capsys):
    run(f"predict {written}/frames {JOB}")
    assert "keeping the 2 pairs" in capsys.readouterr().err
    run(f"predict {written}/frames {JOB} --out job-stopped")
    assert "starting again, because another version" in capsys.readouterr().err


def test_a_refined_submission_is_not_continued_with_another_method(written, capsys):
    run(f"submit kitti {written}/kitti {SUBMIT}", exit_code=2)
    assert "version of the refinement" in capsys.readouterr().err


def test_pickled_samples_keep_their_class_tables():
    sample, reordered = pickle.loads(Path("samples.pickle").read_bytes())
    new = semraft.open_dataset("viper", "viper", "train")[0]
    assert default_collate([sample, new]).class_ids1 is not None
    assert default_collate([reordered, new]).class_ids1 is None
    assert_pickled_fields_are_restored()


def test_the_references_of_a_pickled_study_stay_optional():
    study = pickle.loads(Path("study.pickle").read_bytes())
    assert study.against == REFERENCES
    variants = {name: study.variants[name] for name in ("base", "temporal")}
    assert not replace(study, variants=variants).against


@pytest.mark.filterwarnings("ignore:.*holds an earlier version of the study")
def test_the_built_in_studies_have_the_same_references():
    assert with_begun_variants(STUDIES["viper-next"], Path("built-in/viper-next"), "").against == REFERENCES
