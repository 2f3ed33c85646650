"""The run directory: atomic files, truncated lines, and the names of scalars."""

import json
import threading
from contextlib import nullcontext, suppress
from pathlib import Path

import pytest
from tensorboard.backend.event_processing.event_accumulator import EventAccumulator

from semraft.runs import directory, event_file
from semraft.runs.checkpoints import CHECKPOINTS
from semraft.storage.atomic import append_line
from tests.systems import limit_files


def test_scalars_keep_the_study_names() -> None:
    """Trackers show old and new runs side by side only while these names stay the same."""
    assert directory.scalar_name("train", "flow_loss_iter_000") == "flow_loss_iter_000"
    assert directory.scalar_name("viper-val", "1px") == "viper-val-1px"
    assert directory.scalar_name("kitti", "fl") == "kitti-f1"
    assert directory.scalar_name("kitti", "epe_image_mean") == "kitti-epe"
    assert directory.scalar_name("kitti", "epe") == "kitti-epe-pooled"
    assert directory.scalar_name("world-val", "epe_image_mean") == "world-val-epe_image_mean"


def test_resuming_forgets_what_came_after_the_checkpoint(tmp_path: Path) -> None:
    file = tmp_path / "metrics.jsonl"
    for step in (5, 10, 15):
        append_line(file, {"step": step, "epe": step / 2})
    with open(file, "a") as torn:
        torn.write('{"step": 20, "ep')
    directory.forget_after(file, 10)
    assert [json.loads(line)["step"] for line in file.read_text("utf-8").splitlines()] == [5, 10]


def test_numbers_that_json_lacks_become_null(tmp_path: Path) -> None:
    file = tmp_path / "metrics.jsonl"
    append_line(file, {"step": 1, "epe": float("nan"), "fl": float("inf"), "1px": 0.5})
    assert json.loads(file.read_text("utf-8")) == {"step": 1, "epe": None, "fl": None, "1px": 0.5}


@pytest.mark.parametrize(
    ("numbers", "reason", "shown"),
    [(60, ValueError("the reason"), "the reason"), (60, None, "too large")],
    ids=["a reason", "no other reason"],
)
def test_curves_that_a_full_disk_refuses_hide_no_reason(
    tmp_path: Path,
    capsys: pytest.CaptureFixture[str],
    numbers: int,
    reason: Exception | None,
    shown: str,
) -> None:
    """A file size limit stands in for a full disk."""

    def draw() -> None:
        with directory.Tracker(tmp_path, 1) as tracker:
            with suppress(OSError) if reason else nullcontext():
                for step in range(numbers):
                    tracker.draw(step, "group", {"name": 1.0})
            if reason:
                raise reason

    with limit_files(400), pytest.raises((ValueError, OSError), match=shown):
        draw()
    assert "Traceback" not in capsys.readouterr().err


def test_a_run_is_not_overwritten(tmp_path: Path) -> None:
    run = tmp_path / "run"
    directory.create_run(run, "{}")
    append_line(run / directory.METRICS, {"step": 1})
    with pytest.raises(ValueError, match="of another configuration"):
        directory.create_run(run, "{ }")
    assert (run / directory.METRICS).exists()
    directory.create_run(run, "{}")
    assert not (run / directory.METRICS).exists()
    (run / CHECKPOINTS / "last.pt").touch()
    with pytest.raises(ValueError, match="--resume"):
        directory.create_run(run, "{}")


def test_curves_are_visible_at_once_and_need_no_thread(tmp_path):
    threads = set(threading.enumerate())
    with directory.Tracker(tmp_path, 1) as tracker:
        tracker.log(3, "kitti", {"fl": 1.5})
        assert set(threading.enumerate()) <= threads
        (event,) = EventAccumulator(str(tmp_path)).Reload().Scalars("kitti-f1")
    assert (event.step, event.value) == (3, 1.5)


@pytest.mark.parametrize("later_s", [0, -3600])
def test_a_resumed_run_replaces_its_repeated_points_whatever_the_clock_says(tmp_path, monkeypatch, later_s):
    for first_step, now_s in ((1, 2e9), (2, 2e9 + later_s)):
        monkeypatch.setattr(event_file, "time", lambda now_s=now_s: now_s)
        with directory.Tracker(tmp_path, first_step) as tracker:
            for step in (first_step, first_step + 1):
                tracker.log(step, "train", {"epe": float(first_step)})
    events = EventAccumulator(str(tmp_path)).Reload().Scalars("epe")
    assert [(event.step, event.value) for event in events] == [(1, 1), (2, 2), (3, 2)]
