"""Training metrics of a logging window, which covers the steps since the last line of metrics.jsonl."""

import math
from collections.abc import Mapping

import torch
from torch import Tensor

from semraft.config import RunConfig
from semraft.distributed import all_gather_objects
from semraft.losses.reduction import refinement_sum
from semraft.losses.schedules import changing_weights
from semraft.metrics import pool
from semraft.metrics.one_pass import measure_in_one_pass
from semraft.models.iterative import IterativeNetwork
from semraft.ops.endpoint import endpoint_error_sums
from semraft.sample import FlowBatch, Prediction
from semraft.training.state import TrainingState
from semraft.training.step import StepResult


def add_step(window: dict[str, Tensor], logged: Mapping[str, Tensor]) -> None:
    """Add the logged values of a step to the sums of a window.

    The values cover all processes, so a checkpoint holds the complete window even if others have died.
    """
    for name, value in logged.items():
        window[name] = window.get(name, 0) + value
    window["steps"] = window.get("steps", torch.zeros(())) + 1


def window_means(window: dict[str, Tensor], gamma: float, skipped: int = 0) -> dict[str, float]:
    """Return the means of a window, per iteration for losses that have iterations, and clear the window.

    The first `skipped` values of a loss precede the first iteration, and count only in its sum.
    """
    steps = float(window.pop("steps"))
    means: dict[str, float] = {}
    for name, summed in window.items():
        value = summed / steps
        if value.ndim == 0:
            means[name] = float(value)
            continue
        means[name] = float(refinement_sum(value, gamma))
        if len(value) > 1:
            means |= {f"{name}_iter_{t:03d}": float(part) for t, part in enumerate(value[skipped:])}
    window.clear()
    return means


def end_window(
    state: TrainingState, result: StepResult, batch: FlowBatch, config: RunConfig
) -> dict[str, float]:
    """Compute the metrics of the window that ends with the latest step. All processes must call this."""
    flows = result.prediction.flows
    # SEA-RAFT's flow before the first iteration would shift the iterations' numbers.
    skipped = len(flows[: -config.num_updates]) if isinstance(state.model, IterativeNetwork) else 0
    values = window_means(state.window, config.loss.gamma, skipped)
    if not config.model.has_frozen_flow:
        values |= batch_metrics(Prediction(flows=flows[skipped:]), batch)
    values["learning_rate"] = state.optimizer.param_groups[0]["lr"]
    for group in state.optimizer.param_groups:
        if "rate_factor" in group:
            values["head_learning_rate"] = group["lr"]
    weights = {chosen.name: float(result.row.pulse[f"weight_{chosen.name}"]) for chosen in config.loss.terms}
    return values | changing_weights(config.loss, weights)


def batch_metrics(prediction: Prediction, batch: FlowBatch) -> dict[str, float]:
    """Compute the metrics of the current batch over all processes, with `epe_iter_000` etc. per iteration."""
    *before, last = prediction.flows
    flows = [flow.detach().float().permute(0, 2, 3, 1).cpu().numpy() for flow in (last, batch.flow)]
    records = [measure_in_one_pass(*pair) for pair in zip(*flows, batch.valid.cpu().numpy(), strict=True)]
    parts = all_gather_objects((records, endpoint_error_sums(before, batch.flow, batch.valid)))
    pooled = pool([record for records, _ in parts for record in records])
    valid_pixels = pooled["valid"] or math.nan
    sums_px = zip(*(errors_px for _, errors_px in parts), strict=True)
    epes = [math.fsum(refinement) / valid_pixels for refinement in sums_px]
    metrics = {name: pooled[name] for name in ("epe", "1px", "3px", "5px", "fl")}
    return metrics | {f"epe_iter_{t:03d}": epe for t, epe in enumerate((*epes, pooled["epe"]))}
