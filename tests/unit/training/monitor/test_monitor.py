"""What the monitor writes and prints during training."""

import json
from dataclasses import replace
from pathlib import Path
from typing import Any, cast
from unittest.mock import Mock

import pytest
import torch

from semraft.distributed import StopReason
from semraft.losses.gradient_surgery import StepGradients
from semraft.sample import FlowBatch, Prediction
from semraft.storage.atomic import append_line
from semraft.training.monitor.monitor import Monitor, is_judged
from semraft.training.state import TrainingState
from tests.helpers import result_of
from tests.unit.training.monitor.monitored import CONFIG, monitor_of, run, state, state_of

__all__ = ["run", "state"]  # pytest finds imported fixtures by name.

FLOW = torch.zeros(1, 2, 8, 16)


def observe(monitor: Monitor, step: int, length_px: float, **fields: Any) -> None:
    """Observe a step with flow of the given length, zero ground truth and the scheduled learning rate."""
    for group in monitor.optimizer.param_groups:
        group["lr"] = monitor.config.optim.rate_at(step - 1)
    features = torch.zeros(1, 3, 1, 2)
    flow = FLOW + torch.tensor([length_px, 0.0])[None, :, None, None]
    prediction = Prediction(flows=[flow], features1=features, features2=features)
    image, valid = torch.rand(1, 3, 8, 16), torch.ones(1, 8, 16, dtype=torch.bool)
    batch = FlowBatch(ids=("a",), image1=image, image2=image, flow=FLOW, valid=valid)
    monitor.observe(result_of(step=step, prediction=prediction, **fields), batch)


def separated(state: TrainingState) -> StepGradients:
    """Return unit gradients that come only from the flow loss."""
    flow = [torch.ones_like(parameter) for parameter in state.model.parameters() if parameter.requires_grad]
    return StepGradients(flow=flow, loss_scale=torch.ones(()), norm=torch.ones(()))


def lines_of(run: Path) -> list[dict[str, Any]]:
    return [json.loads(line) for line in (run / "pulse.jsonl").read_text("utf-8").splitlines()]


def test_each_line_is_the_mean_of_its_steps(run: Path, state: TrainingState) -> None:
    monitor = monitor_of(run, state, replace(CONFIG, health_every=3))
    tracker = cast(Mock, monitor.tracker)
    for step in range(1, 5):
        plain = StepGradients(norm=torch.ones(()))
        observe(monitor, step, float(step), gradients=separated(state) if step == 3 else plain)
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
    observe(monitor, 7, 3.0, ending=StopReason.NOT_FINITE)
    (line,) = lines_of(run)
    assert (line["step"], line["epe_px"], state_of(run)) == (7, 3, "stopped")
    assert "gradient_norm" not in line


def test_ranges_are_of_the_training_alone(run: Path, state: TrainingState) -> None:
    monitor = monitor_of(run, state, replace(CONFIG, health_every=2))
    image = 5 * torch.rand(1, 3, 64, 64).round()
    seen = []
    for step in (1, 2, 3):
        state.model.train()
        state.model(image, image, 1)
        state.model.eval()
        state.model(51 * image, image, 1)
        seen.append(float(monitor.ranges._largest))
        observe(monitor, step, 1.0, gradients=separated(state))
    assert len(set(seen)) == 1
    monitor.close()
    assert not state.model.update_block.motion_encoder._forward_hooks
    assert not state.model.update_block.motion_encoder._forward_pre_hooks
    assert not state.model.context_encoder._forward_hooks
