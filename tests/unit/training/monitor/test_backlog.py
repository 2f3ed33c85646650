"""Statistics in a second thread leave a run's records as they are, and do not hold up its steps."""

import errno
import threading
from dataclasses import replace
from pathlib import Path

import pytest
import torch

from semraft.config import changed, parse_term
from semraft.training import loop
from semraft.training.monitor import backlog, monitor, step_stats
from semraft.training.step import training_step
from tests.patience import PATIENCE_S
from tests.unit.training import tiny_run
from tests.unit.training.tiny_run import Killed, last

CONFIG = changed(
    replace(tiny_run.CONFIG, log_every=2, health_every=2, checkpoint_every=100),
    optim={"steps": 6},
    loss={"terms": (parse_term("semantic-v1:0.5"),)},
)


@pytest.fixture(autouse=True)
def spare_thread(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(backlog, "has_spare_thread", lambda device: True)


def records(run: Path) -> list[str]:
    return [(run / f"{name}.jsonl").read_text("utf-8") for name in ("metrics", "pulse", "health")]


@pytest.mark.extended
def test_lagging_statistics_and_a_resume_change_no_record(tmp_path: Path, monkeypatch) -> None:
    monkeypatch.setattr(step_stats, "LINES", 2)
    with monkeypatch.context() as patch:
        patch.setattr(backlog, "has_spare_thread", lambda device: False)
        expected = records(loop.train(CONFIG, tmp_path / "at-once"))
    may_compute = threading.Event()

    def held_back(*arguments):
        assert may_compute.wait(PATIENCE_S)
        return step_stats.batch_statistics(*arguments)

    def step(state, *arguments):
        if state.step in (0, 5):
            may_compute.set()
        else:
            may_compute.clear()
        if state.step == 5:
            raise Killed
        return training_step(state, *arguments)

    monkeypatch.setattr(monitor, "batch_statistics", held_back)
    with pytest.raises(Killed):
        loop.train(CONFIG, tmp_path / "lagging", step=step)
    assert last(tmp_path / "lagging")["step"] == 5
    assert records(loop.train(CONFIG, tmp_path / "lagging", resume=True)) == expected


@pytest.mark.extended
def test_no_checkpoint_follows_a_record_that_was_not_written(tmp_path: Path, monkeypatch) -> None:
    append_line = monitor.directory.append_line

    def fill_disk(path: Path, line) -> None:
        if line["step"] == 3:
            raise OSError(errno.ENOSPC, "No space left on device")
        append_line(path, line)

    monkeypatch.setattr(monitor, "append_line", fill_disk)
    with pytest.raises(OSError, match="No space"):
        loop.train(replace(CONFIG, checkpoint_every=1), tmp_path)
    assert last(tmp_path)["step"] == 2
    assert not [thread for thread in threading.enumerate() if "statistics" in thread.name]


def test_the_lag_is_bounded() -> None:
    tasks = backlog.Backlog(torch.device("meta"))
    may_run = threading.Event()
    tasks.add(1, lambda: may_run.wait(PATIENCE_S))
    tasks.add(backlog.MAX_STEPS_ON_GPU, lambda: None)
    threading.Timer(0.02, may_run.set).start()
    tasks.add(backlog.MAX_STEPS_ON_GPU + 1, lambda: None)
    assert may_run.is_set()
    tasks.close()
