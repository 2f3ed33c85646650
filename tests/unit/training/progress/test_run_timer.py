"""A run records where its time goes, and warns once if it waits for its data. The clocks are fake."""

from dataclasses import replace
from functools import partial
from pathlib import Path
from unittest.mock import Mock

import pytest
import torch

from semraft.distributed import OutOfTime
from semraft.runs.times import read_times
from semraft.sample import FlowDataset
from semraft.training import loop, open_session, session
from semraft.training.monitor.monitor import Monitor
from semraft.training.progress import run_timer
from semraft.training.progress.run_timer import RunTimer, loading_remedy
from semraft.training.request import RunRequest
from semraft.training.state import TrainingState
from semraft.training.step import training_step
from tests.unit.training.tiny_run import CONFIG

FILES = FlowDataset(name="viper", split="train", pairs=(), read=Mock())
LOADING = {"datasets": [FILES], "workers": 3, "device": torch.device("cuda")}


@pytest.fixture(autouse=True)
def warn(monkeypatch: pytest.MonkeyPatch) -> Mock:
    monkeypatch.setattr(run_timer, "MIN_WAITING_S", 3.0)
    monkeypatch.setattr(run_timer.runtime, "own_cores", lambda: 4)
    monkeypatch.setattr(run_timer, "warn", Mock())
    return run_timer.warn


@pytest.mark.extended
def test_the_times_of_a_resumed_run_add_up(tmp_path: Path, monkeypatch, warn: Mock) -> None:
    clock = Mock(return_value=0.0)

    def taking(seconds: float, function):
        def call(*arguments):
            clock.return_value += seconds
            return function(*arguments)

        return call

    monkeypatch.setattr(
        open_session, "RunTimer", lambda run, _: RunTimer(run, loading_remedy(**LOADING), clock)
    )
    monkeypatch.setattr(session, "next_batch", taking(2, session.next_batch))
    monkeypatch.setattr(session, "validate", taking(5, session.validate))
    monkeypatch.setattr(Monitor, "observe", taking(0.25, Monitor.observe))
    monkeypatch.setattr(TrainingState, "save", taking(0.5, TrainingState.save))
    run = tmp_path / "run"
    request = partial(RunRequest, CONFIG, run, step=taking(1, training_step))
    with pytest.raises(OutOfTime):
        loop.train(request(max_minutes=0))
    loop.train(request(resume=True))
    times = read_times(run)
    assert times["seconds"] == {"data": 8, "step": 4, "statistics": 1, "validation": 5, "checkpoints": 2}
    warn.assert_called_once_with(times["notice"])
    assert "semraft data pack" in times["notice"]


@pytest.mark.parametrize(("waited_s", "warnings"), [(0, 0), (0.19, 0), (0.21, 1)])
def test_only_waiting_for_more_than_a_fifth_warns(tmp_path: Path, warn: Mock, waited_s, warnings) -> None:
    (tmp_path / "times.json").write_text("{", "utf-8")
    clock = Mock(return_value=0.0)
    timer = RunTimer(tmp_path, loading_remedy(**LOADING), clock)
    for _ in range(300):
        with timer.timing("data"):
            clock.return_value += waited_s
        timer.check_if_settled()
        clock.return_value += 1 - waited_s
    assert warn.call_count == warnings


@pytest.mark.parametrize(
    ("changes", "named"),
    [
        ({}, {"more cores", "pack", "local disk"}),
        ({"workers": 1}, {"workers", "pack", "local disk"}),
        ({"datasets": [replace(FILES, origin=Mock())]}, {"more cores", "local disk"}),
        ({"datasets": [replace(FILES, name="world")]}, {"more cores"}),
        ({"datasets": [replace(FILES, name="world")], "workers": 0, "device": torch.device("cpu")}, set()),
    ],
)
def test_the_remedy_fits_the_cause(changes, named: set[str]) -> None:
    remedy = loading_remedy(**LOADING | changes)
    assert {word for word in ("more cores", "workers", "pack", "local disk") if word in remedy} == named
