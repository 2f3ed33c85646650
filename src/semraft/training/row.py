"""The row of statistics that a step returns: of its losses, its batch, its flow error and its update.

The step computes them on the device, and the host reads them in one transfer.
"""

from collections.abc import Callable, Mapping
from typing import NamedTuple

import torch
from jaxtyping import Bool, Float
from torch import Tensor, nn

from semraft.config import LossConfig, RunConfig
from semraft.distributed import mean_over_processes
from semraft.losses.flow_loss import supervised_pixels, uses_mixture
from semraft.losses.objective import Objective
from semraft.losses.reduction import masked_mean
from semraft.losses.terms import TERMS
from semraft.ops.fetch import start_copy_to_cpu
from semraft.ops.kernels.regions import region
from semraft.ops.upsampling_stats import upsampling_statistics
from semraft.runtime import widen
from semraft.sample import FlowBatch, Prediction
from semraft.training.data_checks import batch_statistics
from semraft.training.state import TrainingState

OF_GROUND_TRUTH = ("first_epe_px", "epe_px", "length_px", "true_length_px")
"""The means over the pixels with ground truth. They are 0 for a batch that has none."""

type Statistics = dict[str, Tensor]


class Row(NamedTuple):
    """The statistics of one step."""

    has_failed: Bool[Tensor, ""]
    """Whether the loss or the gradient of this step or an earlier one was not finite in any process."""
    logged: Statistics
    """The values for metrics.jsonl, averaged over all processes. A loss has one value per iteration."""
    pulse: Statistics
    """The scalars for pulse.jsonl, which describe this process's part of the batch."""


class StepOutputs(NamedTuple):
    """The detached results of a step on its device. The next step may overwrite them."""

    prediction: Prediction
    losses: Objective
    row: Row


def start_reading(row: Row) -> Callable[[], Row]:
    """Begin to copy a row to the CPU. The returned function waits for that copy, but for no later step."""
    finish_copy = start_copy_to_cpu([row.has_failed, *row.logged.values(), *row.pulse.values()])

    def read() -> Row:
        values = iter(finish_copy())
        has_failed = next(values)
        logged = {name: next(values) for name in row.logged}
        return Row(has_failed, logged, {name: next(values) for name in row.pulse})

    return read


@torch.no_grad()
def logged_statistics(
    state: TrainingState, losses: Objective, gradient_norm: Tensor, kept_frac: Statistics, config: LossConfig
) -> Statistics:
    """Average the losses, the gradient norm, the log variances and what surgery kept over all processes."""
    values = {"total_loss": losses.total, "gradient_norm": gradient_norm, **losses.values}
    for name, log_variance in state.term_weights.log_variances.items():
        values[f"{TERMS[name].scalar}_log_variance"] = log_variance
    for chosen in config.terms if config.has_surgery else ():
        whole = torch.ones_like(gradient_norm)  # For a term that surgery did not change.
        values[f"{TERMS[chosen.name].scalar}_kept_frac"] = kept_frac.get(chosen.name, whole)
    flat = mean_over_processes(torch.cat([value.float().view(-1) for value in values.values()]))
    parts = torch.split(flat, [value.numel() for value in values.values()])
    return {name: part.view(value.shape) for (name, value), part in zip(values.items(), parts, strict=True)}


@torch.no_grad()
def pass_statistics(
    prediction: Prediction,
    losses: Objective,
    weights: Mapping[str, Tensor],
    batch: FlowBatch,
    config: RunConfig,
) -> Statistics:
    """Describe the batch, the prediction, and each loss at the last iteration."""
    statistics: Statistics = {}
    if prediction.largest_correlations is not None:
        statistics["correlation_abs_max"] = prediction.largest_correlations.amax().float()
    if prediction.mask_logits is not None:
        statistics |= upsampling_statistics(prediction.mask_logits.T)
    statistics |= region(batch_statistics)(batch, config.loss.max_flow_px)
    if not config.model.has_frozen_flow:
        statistics |= region(flow_statistics)(prediction, batch, config.loss)
        statistics["flow_loss"] = losses.values["flow_loss"][-1]
    statistics["total_loss"] = losses.total
    for chosen in config.loss.terms:
        statistics[f"value_{chosen.name}"] = losses.values[TERMS[chosen.name].scalar][-1]
        statistics[f"weight_{chosen.name}"] = weights.get(chosen.name, torch.zeros_like(losses.total)).float()
    return statistics


def flow_statistics(prediction: Prediction, batch: FlowBatch, config: LossConfig) -> Statistics:
    """Compute the EPE of the first and the last iteration, and the mean flow lengths.

    All pixels with ground truth are used, because a grid would contain too few points of sparse ground truth.
    `l1_px` is the expected value of an L1 flow loss: the mean L1 distance between the final flow and the
    ground truth across all processes, normalized as `loss.normalize` specifies.
    """
    trusted = batch.trusted(config.max_flow_px)
    last = prediction.flow.float()
    error = last - batch.flow
    flows = prediction.flows[0].float() - batch.flow, error, last, batch.flow
    pixels = trusted.count_nonzero().clamp(min=1)
    statistics = {
        name: torch.hypot(*flow.unbind(dim=1)).masked_fill_(~trusted, 0).sum() / pixels
        for name, flow in zip(OF_GROUND_TRUTH, flows, strict=True)
    }
    if not uses_mixture(prediction, config):
        supervised = supervised_pixels(batch, config)
        distance = torch.add(*error.abs().unbind(dim=1)).masked_fill_(~supervised, 0)
        counted = torch.ones_like(supervised) if config.normalize == "all" else supervised
        statistics["l1_px"] = masked_mean(distance, counted)
    return statistics


@torch.no_grad()
def update_statistics(state: TrainingState, gradient_norm: Float[Tensor, ""]) -> Statistics:
    """Read what an update has left in the model and its optimizer."""
    gradients = [parameter.grad for parameter in state.trained if parameter.grad is not None]
    moments = next(iter(state.optimizer.state.values()), {"step": torch.zeros_like(gradient_norm)})
    statistics = {
        "gradient_norm": gradient_norm,
        "clipped_norm": torch.nn.utils.get_total_norm(gradients).to(gradient_norm),
        "learning_rate": state.optimizer.param_groups[0]["lr"],
        "optimizer_steps": moments["step"].clone(),
    }
    norms = (layer for layer in state.model.modules() if isinstance(layer, nn.BatchNorm2d | nn.SyncBatchNorm))
    if means := [norm.running_mean for norm in norms if norm.running_mean is not None]:
        statistics["batch_norm_sum"] = widen(torch.cat(means)).sum()
    return statistics
