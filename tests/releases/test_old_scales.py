"""The reduced decoders, the unscaled masks and the uncertain edits of earlier releases are read."""

import json
import pickle
from pathlib import Path

import numpy as np
import pytest

import semraft
from semraft.inference.settings import resolve_settings
from tests.releases.stored import assert_pickled_fields_are_restored, assert_same_losses, files_of, read_json
from tests.releases.write_files import run, run_and_stop
from tests.releases.write_scales import DIAGNOSE, EDITED, JOB, MASK_BIAS

pytestmark = [files_of("scales"), pytest.mark.usefixtures("in_a_copy")]


def test_a_decoder_keeps_its_height_and_its_short_pass():
    run_and_stop("train --resume decoder")
    pickled = pickle.loads(Path("decoder.pickle").read_bytes())
    for model in (semraft.load("decoder"), semraft.load("decoder.safetensors"), pickled):
        assert model.decoder.frame_height == 72
        assert resolve_settings(model).short_pass


def test_a_resumed_run_keeps_its_possible_edit_and_does_not_scale_its_mask_again():
    run("train --resume stopped")
    assert_same_losses("stopped", "finished")
    *_, bias = semraft.load("stopped").mask_head.parameters()
    assert bias[0].item() == pytest.approx(4 * MASK_BIAS, rel=1e-3)
    first, second = read_json("stopped/environment.json")["edits"]
    assert 0 < first["after_step"] < second["after_step"]
    assert first["files"][EDITED].startswith("published or ")
    assert second["files"] == {}


def test_a_run_that_began_saturated_is_reported():
    verdict = Path("finished/verdict.json").read_text("utf-8")
    assert "initial-weights" in verdict
    assert "saturated-upsampling" in verdict
    run("report finished --out report.html")
    assert "saturated" in Path("report.html").read_text("utf-8")


def test_the_diagnosis_of_a_checkpoint_keeps_its_entries():
    (old,) = read_json("diagnosis.json")["checkpoints"]
    (new,) = json.loads(run(DIAGNOSE))["checkpoints"]
    assert (old["findings"], old["causes"]) == (["flat-upsampling"], ["untrained-mask"])
    assert old.pop("upsampling").keys() <= new["upsampling"].keys()
    assert old.items() <= new.items()


def test_a_finished_job_is_kept_and_a_restart_changes_only_the_rounding(written, capsys):
    before = np.load("job/000000.npy")
    run(f"predict {written}/frames {JOB}")
    assert "keeping the 2 pairs" in capsys.readouterr().err
    run(f"predict {written}/frames {JOB} --restart")
    np.testing.assert_allclose(np.load("job/000000.npy"), before, atol=1e-3)


def test_the_pickled_dataclasses_keep_their_fields():
    assert_pickled_fields_are_restored()
