"""What the monitor writes and prints during training."""

import json
from dataclasses import replace
from pathlib import Path
from typing import Any, cast
from unittest.mock import Mock

import pytest
import torch

import semraft
from semraft.losses.objective import Objective
from semraft.sample import FlowBatch, Prediction
from semraft.storage.atomic import append_line
from semraft.training.monitor.monitor import Monitor, is_judged
from semraft.training.optim import set_rate
from semraft.training.row import Row, pass_statistics, update_statistics
from semraft.training.state import TrainingState
from semraft.training.step import StepResult
from tests.unit.training.monitor.monitored import CONFIG, monitor_of, run, state, state_of

__all__ = ["run", "state"]  # pytest finds imported fixtures by name.

FLOW = torch.zeros(1, 2, 8, 16)


def observe(monitor: Monitor, step: int, length_px: float, has_failed=False, gradients=None) -> None:
    """Observe a step with flow of the given length, zero ground truth and the scheduled learning rate."""
    features = torch.zeros(1, 3, 1, 2)
    flow = FLOW + torch.tensor([length_px, 0.0])[None, :, None, None]
    prediction = Prediction(flows=[flow], features1=features, features2=features)
    image, valid = torch.rand(1, 3, 8, 16), torch.ones(1, 8, 16, dtype=torch.bool)
    batch = FlowBatch(ids=("a",), image1=image, image2=image, flow=FLOW, valid=valid)
    values = {"flow_loss": torch.zeros(1), "matching_loss": torch.zeros(1)}
    losses = Objective(total=torch.zeros(()), values=values)
    set_rate(monitor.state.optimizer, torch.tensor(monitor.config.optim.rate_at(step - 1)))
    pulse = pass_statistics(prediction, losses, {}, batch, monitor.config)
    row = Row(torch.tensor(has_failed), {}, pulse | update_statistics(monitor.state, torch.ones(())))
    result = StepResult(
        step=step, prediction=prediction, losses=losses, row=row, measured={}, gradients=gradients or {}
    )
    monitor.observe(result, batch)


def separated(state: TrainingState):
    """Return unit gradients that come only from the flow loss."""
    return {"flow_loss": [torch.ones_like(parameter) for parameter in state.trained]}


def lines_of(run: Path) -> list[dict[str, Any]]:
    return [json.loads(line) for line in (run / "pulse.jsonl").read_text("utf-8").splitlines()]


def test_each_line_is_the_mean_of_its_steps(run: Path, state: TrainingState) -> None:
    monitor = monitor_of(run, state, replace(CONFIG, health_every=3))
    tracker = cast(Mock, monitor.tracker)
    for step in range(1, 5):
        observe(monitor, step, float(step), gradients=separated(state) if step == 3 else None)
    lines = lines_of(run)
    assert [(line["step"], line["epe_px"]) for line in lines] == [(2, 1.5), (4, 3.5)]
    assert [call.args[0] for call in tracker.log_health.call_args_list] == [1, 3]
    values = [call.args[1] for call in tracker.log_health.call_args_list]
    assert ["gradient_norm_flow" in line for line in values] == [False, True]
    assert not (run / "verdict.json").exists()


def test_a_process_that_does_not_write_keeps_nothing(run: Path, state: TrainingState) -> None:
    monitor = monitor_of(run, state, writes=False)
    for step in (1, 2, 20):
        observe(monitor, step, 1.0)
    monitor.end()
    assert state.statistics == []
    assert sorted(path.name for path in run.iterdir()) == ["checkpoints", "config.json"]


def test_a_verdict_every_ten_lines(run: Path, state: TrainingState) -> None:
    assert [step for step in range(1, 61) if is_judged(step, CONFIG)] == [20, 40, 60]
    monitor = monitor_of(run, state)
    observe(monitor, 20, 1.0)
    assert monitor.verdict is not None
    assert state_of(run) == "healthy"
    (step, group, line), _ = cast(Mock, monitor.tracker).draw.call_args
    assert (step, group, line["epe_px"]) == (20, "pulse", 1.0)


@pytest.mark.usefixtures("as_command")
def test_a_cause_is_named_once(run: Path, state: TrainingState, capsys: pytest.CaptureFixture[str]) -> None:
    rollback = {"step": 1, "seen_at": 2, "first_step": 2, "cause": "spike", "evidence": "it jumped"}
    append_line(run / "rollbacks.jsonl", rollback)
    monitor = monitor_of(run, state)
    for step, rate, largest in ((2, 1.0, 8.0), (4, 30.0, 8.0), (6, 30.0, None)):
        line = {"step": step, "rate_ratio": rate, "correlation_abs_max": largest}
        append_line(run / "pulse.jsonl", line)
        monitor.judge()
    named = [line.partition(":")[0] for line in capsys.readouterr().err.splitlines()]
    assert named == ["! learning-rate since step 4", "! half-overflow since step 6"]
    found = json.loads((run / "verdict.json").read_text("utf-8"))
    assert "rolled back from step 2 to 1" in found["rollbacks"][0]
    monitor.end()
    (first,) = capsys.readouterr().err.splitlines()
    assert "rolled back from step 2 to 1" in first


def test_a_step_that_moved_no_weight_leaves_its_line(run: Path, state: TrainingState) -> None:
    monitor = monitor_of(run, state)
    observe(monitor, 7, 3.0, has_failed=True)
    (line,) = lines_of(run)
    assert (line["step"], line["epe_px"], state_of(run)) == (7, 3, "stopped")
    assert "gradient_norm" not in line


def test_only_the_training_passes_of_a_run_are_observed(state: TrainingState) -> None:
    image = 255 * torch.rand(2, 3, 64, 72)
    trained = state.model.train()(image, image, 3)
    # With normalized features, correlations and their interpolations are at most sqrt(C).
    assert trained.largest_correlations.tolist() == pytest.approx([8] * 3, abs=2)
    assert trained.mask_logits.shape == (2 * 2 * 2 * 64, 9)
    for model in (state.model.eval(), semraft.raft_tiny().train()):
        prediction = model(image, image, 1)
        assert (prediction.largest_correlations, prediction.mask_logits) == (None, None)
