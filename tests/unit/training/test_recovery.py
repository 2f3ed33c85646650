"""Stopping or rolling back after a verdict, and the checkpoints that are kept for a rollback."""

import json
import shutil
from collections.abc import Iterable
from dataclasses import asdict, replace
from pathlib import Path
from typing import Literal

import pytest

from semraft.config import LossConfig, changed, parse_term
from semraft.distributed import OutOfTime, TrainingStopped
from semraft.results.diagnosis.rollback import Rollback
from semraft.results.diagnosis.symptoms import Finding
from semraft.results.diagnosis.verdict import Verdict
from semraft.storage.atomic import append_line
from semraft.training import loop
from semraft.training.monitor.monitor import Monitor
from semraft.training.recovery import goes_back, keep_healthy, keep_start
from semraft.training.request import RunRequest
from semraft.training.state import TrainingState, link_checkpoint
from tests.unit.training import tiny_run
from tests.unit.training.monitor import monitored
from tests.unit.training.monitor.monitored import CONFIG, run, state, state_of

pytestmark = pytest.mark.extended

__all__ = ["run", "state"]

Wish = Literal["go-on", "stop", "lower-rate", "drop-term"]


def monitor_of(run: Path, state: TrainingState, wish: Wish, first_step: int | None = None) -> Monitor:
    """Return the monitor of a run that has been unhealthy since a given step."""
    monitor = monitored.monitor_of(run, state, replace(CONFIG, when_worse=wish))
    if first_step is not None:  # Only short runs act on such causes.
        monitor.config = replace(monitor.config, optim=replace(CONFIG.optim, steps=100))
        cause = Finding(name="swapped-flow", first_step=first_step, evidence="it jumped")
        monitor.verdict = Verdict(state="worse", first_step=first_step, causes=(cause,), symptoms=(cause,))
    return monitor


def checkpoints(run: Path, names: Iterable[str]) -> None:
    for name in names:
        (run / "checkpoints" / f"{name}.pt").write_text(name)


def kept(run: Path) -> list[str]:
    return sorted(path.stem for path in (run / "checkpoints").iterdir())


def test_a_healthy_run_continues(run: Path, state: TrainingState) -> None:
    monitor = monitor_of(run, state, "stop")
    assert not goes_back(monitor, state)
    monitor.judge()
    assert not goes_back(monitor, state)
    assert kept(run) == []


@pytest.mark.usefixtures("as_command")
def test_a_rise_of_the_batches_errors_is_only_printed(
    run: Path, state: TrainingState, capsys: pytest.CaptureFixture[str]
) -> None:
    monitor = monitor_of(run, state, "stop")
    for step in range(1, 61):
        error_px = 1.0 if step < 31 else 9.0
        line = {"step": 2 * step, "epe_px": error_px, "true_length_px": 3.0, "first_epe_px": 2 * error_px}
        append_line(run / "pulse.jsonl", line)
    monitor.judge()
    assert not goes_back(monitor, state)
    assert "! spike since step 62" in capsys.readouterr().err


@pytest.mark.usefixtures("as_command")
def test_it_stops_where_that_was_asked_for(run: Path, state: TrainingState) -> None:
    state.step = 30
    reason = "stopped at step 30 because of --when-worse stop: swapped-flow since step 25: it jumped"
    with pytest.raises(TrainingStopped, match=reason):
        goes_back(monitor_of(run, state, "stop", 25), state)
    assert state_of(run) == "stopped"


@pytest.mark.parametrize("linked", [True, False])
def test_a_rollback_returns_to_the_last_healthy_checkpoint(
    run: Path, state: TrainingState, linked: bool, capsys: pytest.CaptureFixture[str]
) -> None:
    """On a file system without hard links, the best checkpoint is a copy."""
    checkpoints(run, ("sound-000000", "sound-000010", "step-000020", "sound-000030", "last"))
    best, of_step_30 = run / "checkpoints" / "best.pt", run / "checkpoints" / "sound-000030.pt"
    if linked:
        best.hardlink_to(of_step_30)
    else:
        shutil.copy(of_step_30, best)
    state.step = 30
    assert goes_back(monitor_of(run, state, "lower-rate", 25), state)
    assert "rolled back from step 30 to 20" in capsys.readouterr().err
    assert kept(run) == ["last", "sound-000000", "sound-000010", "step-000020"]
    assert (run / "checkpoints" / "last.pt").read_text("utf-8") == "step-000020"
    (line,) = [json.loads(line) for line in (run / "rollbacks.jsonl").read_text("utf-8").splitlines()]
    assert (line["step"], line["seen_at"], line["first_step"], line["rate_frac"]) == (20, 30, 25, 0.5)


def test_the_best_checkpoint_stays_if_it_is_sound(run: Path, state: TrainingState) -> None:
    checkpoints(run, ("step-000010", "step-000020", "step-000030", "last"))
    (run / "checkpoints" / "best.pt").hardlink_to(run / "checkpoints" / "step-000010.pt")
    assert goes_back(monitor_of(run, state, "lower-rate", 25), state)
    assert kept(run) == ["best", "last", "step-000010", "step-000020"]


def test_a_best_checkpoint_that_went_wrong_is_replaced_by_the_best_before(
    run: Path, state: TrainingState
) -> None:
    checkpoints(run, ("sound-000005", "step-000010", "step-000020", "step-000030", "last"))
    (run / "checkpoints" / "best.pt").hardlink_to(run / "checkpoints" / "step-000030.pt")
    for step, epe in ((10, 2.0), (20, 3.0), (30, 1.0)):
        for line in ({"split": "world-val", "epe": epe}, {"split": "kitti", "epe": 5 - epe}):
            append_line(run / "metrics.jsonl", {"step": step, **line})
    assert goes_back(monitor_of(run, state, "lower-rate", 25), state)
    assert kept(run) == ["best", "last", "sound-000005", "step-000010", "step-000020"]
    assert (run / "checkpoints" / "best.pt").read_text("utf-8") == "step-000010"


def test_a_run_goes_on_without_the_terms_that_were_dropped(tmp_path: Path) -> None:
    run, terms = tmp_path / "run", ("occlusion:1", "semantic-v1:1,modulation=uncertainty")
    config = replace(
        tiny_run.CONFIG,
        model=replace(tiny_run.CONFIG.model, heads=("occlusion",)),
        loss=LossConfig(terms=tuple(map(parse_term, terms))),
        optim=replace(tiny_run.CONFIG.optim, steps=3),
        when_worse="drop-term",
    )
    with pytest.raises(OutOfTime):
        loop.train(RunRequest(config, run, max_minutes=0.0))
    for term in ("occlusion", "semantic-v1"):
        rollback = Rollback(step=1, seen_at=2, first_step=2, cause="spike", evidence="", dropped=term)
        append_line(run / "rollbacks.jsonl", asdict(rollback))
    with pytest.raises(OutOfTime):
        loop.train(RunRequest(config, run, resume=True, max_minutes=0.0))
    loop.train(RunRequest(config, run, resume=True))
    line, _ = [json.loads(line) for line in (run / "metrics.jsonl").read_text("utf-8").splitlines()]
    assert (line["step"], line["split"]) == (3, "train")
    assert not [name for name in line if "occlusion" in name or "semantic" in name]


def test_a_run_that_went_back_to_its_start_is_not_validated_there(tmp_path: Path) -> None:
    run, config = tmp_path / "run", replace(tiny_run.CONFIG, when_worse="lower-rate")
    with pytest.raises(OutOfTime):
        loop.train(RunRequest(config, run, max_minutes=0.0))
    link_checkpoint(run / "checkpoints" / "sound-000000.pt", "last.pt")
    with pytest.raises(OutOfTime):
        loop.train(RunRequest(config, run, resume=True, max_minutes=0.0))
    assert not (run / "metrics.jsonl").exists()


def test_it_gives_up_where_nothing_helps(run: Path, state: TrainingState) -> None:
    checkpoints(run, ("sound-000026", "last"))
    with pytest.raises(TrainingStopped, match="no earlier checkpoint"):
        goes_back(monitor_of(run, state, "lower-rate", 25), state)
    assert state_of(run) == "stopped"
    checkpoints(run, ("sound-000010",))
    for _ in range(3):
        assert goes_back(monitor_of(run, state, "lower-rate", 25), state)
    with pytest.raises(TrainingStopped, match="after 3 rollbacks: swapped-flow since step 25"):
        goes_back(monitor_of(run, state, "lower-rate", 25), state)
    assert kept(run) == ["last", "sound-000010"]


def test_the_start_and_the_last_three_are_kept(run: Path, state: TrainingState) -> None:
    lower = replace(CONFIG, when_worse="lower-rate")
    for config in (replace(CONFIG, when_worse="stop"), CONFIG):
        checkpoints(run, ("last",))
        keep_start(state, run, config)
        keep_healthy(run, 10, config)
        assert kept(run) == ["last"]
    keep_start(state, run, lower)
    for step in range(10, 60, 10):
        checkpoints(run, ("last",))
        keep_healthy(run, step, lower)
    assert kept(run) == ["last", "sound-000000", "sound-000030", "sound-000040", "sound-000050"]


def test_the_latest_are_kept_beyond_a_million_steps(run: Path) -> None:
    """From that step on the file names are longer, so they cannot be sorted as text."""
    checkpoints(run, ("last", "sound-000000", "sound-999997", "sound-999998", "sound-999999"))
    keep_healthy(run, 1_000_000, changed(CONFIG, when_worse="lower-rate", optim={"steps": 10**8}))
    assert kept(run) == ["last", "sound-000000", "sound-1000000", "sound-999998", "sound-999999"]


def test_each_tenth_of_a_run_keeps_a_checkpoint_for_a_slow_rise(run):
    config = changed(CONFIG, when_worse="drop-term", optim={"steps": 1000})
    checkpoints(run, ("last", "sound-000000", "step-000250"))
    for step in range(20, 500, 20):
        keep_healthy(run, step, config)
    steps = [int(name[6:]) for name in kept(run) if name.startswith("sound")]
    assert steps == [0, 100, 300, 400, 440, 460, 480]
