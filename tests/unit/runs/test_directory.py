"""The run directory: atomic files, truncated lines, and the names of scalars."""

import json
from contextlib import nullcontext, suppress
from pathlib import Path
from types import SimpleNamespace

import pytest
from tensorboard.backend.event_processing.event_accumulator import EventAccumulator
from tensorboard.summary.writer import event_file_writer

from semraft.runs import directory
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
        directory.append_line(file, {"step": step, "epe": step / 2})
    with open(file, "a") as torn:
        torn.write('{"step": 20, "ep')
    directory.forget_after(file, 10)
    assert [json.loads(line)["step"] for line in file.read_text("utf-8").splitlines()] == [5, 10]


def test_numbers_that_json_lacks_become_null(tmp_path: Path) -> None:
    file = tmp_path / "metrics.jsonl"
    directory.append_line(file, {"step": 1, "epe": float("nan"), "fl": float("inf"), "1px": 0.5})
    assert json.loads(file.read_text("utf-8")) == {"step": 1, "epe": None, "fl": None, "1px": 0.5}


@pytest.mark.parametrize(
    ("numbers", "reason", "shown"),
    [(60, ValueError("the reason"), "the reason"), (60, None, "too large"), (3000, None, "too large")],
    ids=["a reason", "at the end", "on the way"],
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
            # TensorBoard writes in a thread, which may meet the limit before the reason is raised.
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
    directory.append_line(run / directory.METRICS, {"step": 1})
    with pytest.raises(ValueError, match="of another configuration"):
        directory.create_run(run, "{ }")
    assert (run / directory.METRICS).exists()
    directory.create_run(run, "{}")
    assert not (run / directory.METRICS).exists()
    (run / directory.CHECKPOINTS / "last.pt").touch()
    with pytest.raises(ValueError, match="--resume"):
        directory.create_run(run, "{}")


def test_curves_stay_in_order_when_a_run_resumes_within_a_second(tmp_path, monkeypatch):
    """TensorBoard sorts its files by name, which ends with a counter, so file 10 comes before file 9."""
    clock = SimpleNamespace(now=1e9, time=lambda: clock.now)
    monkeypatch.setattr(event_file_writer, "time", clock)
    monkeypatch.setattr(event_file_writer, "_global_uid", event_file_writer.AtomicCounter(9))
    monkeypatch.setattr(directory, "sleep", lambda seconds: setattr(clock, "now", clock.now + seconds))
    for step in (1, 2):
        with directory.Tracker(tmp_path, step) as tracker:
            tracker.log(step, "train", {"epe": 1.0})
    assert [event.step for event in EventAccumulator(str(tmp_path)).Reload().Scalars("epe")] == [1, 2]
