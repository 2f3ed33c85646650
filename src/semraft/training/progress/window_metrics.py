"""Training metrics of a logging window, which covers the steps since the last line of metrics.jsonl."""

import math
from collections.abc import Callable

import torch
from torch import Tensor

from semraft.config import LossConfig, RunConfig
from semraft.distributed import all_gather_objects, mean_over_processes
from semraft.losses.reduction import refinement_sum
from semraft.losses.schedules import changing_weights
from semraft.losses.terms import TERMS
from semraft.metrics import pool
from semraft.metrics.one_pass import measure_in_one_pass
from semraft.models.iterative import IterativeNetwork
from semraft.ops.endpoint import endpoint_error_sums
from semraft.ops.fetch import copy_to_cpu
from semraft.sample import FlowBatch, Prediction
from semraft.training.state import TrainingState
from semraft.training.step_result import StepResult


def add_step(window: dict[str, Tensor], result: StepResult, config: LossConfig) -> None:
    """Add the losses of a step, averaged over all processes, to the sums of a logging window.

    The sums also include the gradient norm, the log variances of learned weights and, with gradient surgery,
    the kept fraction of each term's gradient. This does not synchronize with the device. The sums cover all
    processes after every step, so a checkpoint holds the complete window even if other processes have died.
    """
    losses, gradients = result.losses, result.gradients
    values = {"total_loss": losses.total, "gradient_norm": gradients.norm, **losses.values}
    for name, value in result.log_variances.items():
        values[f"{TERMS[name].scalar}_log_variance"] = torch.tensor(value, device=losses.total.device)
    if config.has_surgery:
        for chosen in config.terms:
            whole = torch.ones((), device=losses.total.device)  # For a term that surgery did not change.
            values[f"{TERMS[chosen.name].scalar}_kept_frac"] = gradients.kept_frac.get(chosen.name, whole)
    flat = mean_over_processes(torch.cat([number.float().view(-1) for number in values.values()]))
    parts = torch.split(flat, [number.numel() for number in values.values()])
    for (name, number), part in zip(values.items(), parts, strict=True):
        window[name] = window.get(name, 0) + part.view(number.shape)
    window["steps"] = window.get("steps", torch.zeros(())) + 1


def window_means(window: dict[str, Tensor], gamma: float, skipped: int = 0) -> dict[str, float]:
    """Return the means of a window, per iteration for losses that have iterations, and clear the window.

    The first `skipped` values of a loss precede the first iteration, and count only in its sum.
    """
    steps = float(window.pop("steps"))
    means: dict[str, float] = {}
    sums = copy_to_cpu(list(window.values()))
    for name, summed in zip(window, sums, strict=True):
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
) -> Callable[[], dict[str, float]]:
    """Take the window that ends with this step from the state, and begin the next one.

    Returns:
        A function that computes the window's metrics, even after later steps. All processes must call it.
    """
    sums = dict(state.window)
    state.window.clear()
    flows = result.prediction.flows
    # SEA-RAFT's flow before the first iteration would shift the iterations' numbers.
    skipped = len(flows[: -config.num_updates]) if isinstance(state.model, IterativeNetwork) else 0
    rates = {"learning_rate": state.optimizer.param_groups[0]["lr"]}
    for group in state.optimizer.param_groups:
        if "rate_factor" in group:
            rates["head_learning_rate"] = group["lr"]

    def compute_metrics() -> dict[str, float]:
        values = window_means(sums, config.loss.gamma, skipped)
        if not config.model.has_frozen_flow:
            values |= batch_metrics(Prediction(flows=flows[skipped:]), batch)
        return values | rates | changing_weights(config.loss, result.weights)

    return compute_metrics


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
