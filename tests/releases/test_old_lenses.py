"""The measured bendings, idle losses, moved tables and overlay parts of earlier releases are read."""

import pickle
from pathlib import Path

import av
import msgspec
import numpy as np
import pytest
from semraft.drive.camera_parameters.camera_file import read_camera

from tests.releases.stored import (
    assert_pickled_fields_are_restored,
    assert_same_losses,
    assert_same_protocols,
    files_of,
    read_json,
    rows_of,
)
from tests.releases.write_files import JOB_FRAMES, run
from tests.releases.write_lenses import JOB, WITH_OVERLAY

pytestmark = [files_of("lenses"), pytest.mark.usefixtures("in_a_copy")]


def test_a_camera_keeps_its_measured_bending_and_its_assumed_focal_length():
    from_file = read_camera(Path("camera.yaml"))
    pickled = pickle.loads(Path("camera.pickle").read_bytes())
    for camera in (from_file, pickled):
        assert camera.model == "rational_polynomial"
        assert (camera.distortion_certainty.source, camera.focal_certainty.source) == ("measured", "assumed")
    np.testing.assert_allclose(from_file.distortion, pickled.distortion, rtol=1e-4)
    np.testing.assert_allclose(from_file.intrinsics, pickled.intrinsics, rtol=1e-4)


def test_a_study_keeps_its_idle_loss_and_its_further_comparison():
    assert any(
        "smoothness" in line for line in read_json("study/runs/idle-seed0/environment.json")["warnings"]
    )
    before = read_json("study/summary.json")
    run("study run mine.py --out study")
    after = read_json("study/summary.json")
    for summary in (before, after):
        reasons = {result["variant"]: result["reason"] for result in summary["verdict"]["results"]}
        assert reasons["idle"] == "idle-loss"
        (further,) = summary["further"]
        assert (further["variant"], further["against"]) == ("idle", "base")
        assert ["smoothness"] in [entry["idle_terms"] for entry in summary["comparisons"]]


def test_a_stopped_run_resumes():
    run("train --resume stopped")
    assert_same_losses("stopped", "study/runs/v1-seed0")


def test_a_finished_range_is_kept_and_a_new_one_keeps_the_earlier_tables(written, capsys):
    run(f"predict {written}/drive {JOB} --frames 2 4")
    assert "keeping the 2 pairs" in capsys.readouterr().err
    run(f"predict {written}/drive {JOB} --frames 1 3")
    tables = Path("job").rglob("*_pairs.csv")
    frames = {table.parent.name: [int(row["frame"]) for row in rows_of(table)] for table in tables}
    assert frames == {"frames-0-2": [0, 1], "frames-2-4": [2, 3], "job": [1, 2]}


def test_a_job_that_was_stopped_with_levels_and_overlay_parts_starts_again(written, capsys):
    (file,) = Path("job-stopped/.semraft-jobs").glob("*/progress.msgpack")
    progress = msgspec.msgpack.decode(file.read_bytes())
    assert progress["steps"]["levels"]
    assert (progress["overlay"]["parts"], progress["overlay"]["times_s"]) == (1, [0.2])
    run(f"predict {written}/drive {WITH_OVERLAY}")
    assert "starting again, because another version" in capsys.readouterr().err
    with av.open("job-stopped/overlay.avi") as overlay:
        assert len(list(overlay.decode(video=0))) == JOB_FRAMES - 1


def test_pickles_keep_their_frame_numbers_and_their_other_fields():
    listed = pickle.loads(Path("pairs.pickle").read_bytes())
    assert listed.frame_numbers == {Path(f"drive/{number:06}.png"): number for number in range(JOB_FRAMES)}
    assert_pickled_fields_are_restored()


@pytest.mark.filterwarnings("ignore:.*holds an earlier version of the study")
def test_the_built_in_studies_have_the_same_protocols(monkeypatch):
    assert_same_protocols(monkeypatch)
