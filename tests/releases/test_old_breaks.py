"""The broken runs, the shorter demo, the measured noise and a scene's lens of earlier releases are read."""

import pickle
from pathlib import Path

import msgspec
import numpy as np
import pytest

from semraft.drive.optics.camera_file import read_camera
from tests.releases.stored import assert_pickled_fields_are_restored, files_of, read_json
from tests.releases.write_breaks import JOB, LAST_HEALTHY_STEP, begin_demo
from tests.releases.write_files import run

pytestmark = [files_of("breaks"), pytest.mark.usefixtures("in_a_copy")]


def test_a_study_keeps_its_broken_run_and_the_comparison_before_it():
    before = read_json("study/summary.json")
    run("study run mine.py --out study")
    after = read_json("study/summary.json")
    for summary in (before, after):
        (broken,) = summary["broken"]
        assert (broken["variant"], broken["seed"]) == ("v1", 0)
        assert summary["recovered"] == []
        assert summary["before_break"]["step"] == LAST_HEALTHY_STEP
        assert any(comparison["broken_runs"] for comparison in summary["comparisons"])
        assert [outcome["reason"] for outcome in summary["verdict"]["results"]] == ["broken-runs"]
    assert after["broken"][0]["kind"] == "diverged"


def test_a_demo_keeps_its_frozen_encoders():
    protocol = read_json("demo/study.json")["protocol"]
    assert protocol["model.freeze"] == ["features", "context"]
    for job in Path("demo/jobs").glob("*-seed0.json"):  # A variant without a run accepts all changes.
        folder = Path("demo/runs", job.stem)
        folder.mkdir(parents=True)
        (folder / "config.json").write_bytes(job.read_bytes())
    begin_demo().assert_called_once()
    assert read_json("demo/study.json")["protocol"].items() >= protocol.items()


def test_a_finished_range_with_boxes_is_kept(written, capsys):
    before = {file: file.read_bytes() for file in Path("job-finished").glob("[!.]*")}
    run(f"predict {written}/drive --out job-finished {JOB}")
    assert "keeping the 3 pairs" in capsys.readouterr().err
    assert {file: file.read_bytes() for file in before} == before


def test_a_job_that_was_stopped_with_its_measured_noise_starts_again(written, capsys):
    (file,) = Path("job-stopped/.semraft-jobs").glob("*/progress.msgpack")
    levels = msgspec.msgpack.decode(file.read_bytes())["steps"]["levels"]
    assert levels.keys() >= {"copying", "sensor_noise", "pairs"}
    run(f"predict {written}/drive --out job-stopped {JOB}")
    assert "starting again, because another version" in capsys.readouterr().err
    assert len(list(Path("job-stopped").glob("*.npy"))) == 3


def test_a_pickled_scene_keeps_its_lens():
    scene = pickle.loads(Path("scene.pickle").read_bytes())
    np.testing.assert_allclose(scene.lens.distortion, read_camera(Path("camera.yaml")).distortion)
    assert_pickled_fields_are_restored()
