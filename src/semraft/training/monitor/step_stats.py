"""Inexpensive statistics of every training step: of its batch, its flow error and its optimizer update.

The values stay on the device until a line of pulse.jsonl is written, so a step does not synchronize for them.
A run writes about 1000 lines, and each line aggregates the steps since the previous one: by the maximum for
names that end in `_max`, by the sum for `_samples`, and otherwise by the mean. The values describe rank 0's
part of the batch.
"""

import math
from collections.abc import Callable, Sequence
from itertools import compress

import torch
from torch import Tensor, nn

from semraft.config import RunConfig
from semraft.losses.flow_loss import supervised_pixels, uses_mixture
from semraft.losses.reduction import masked_mean
from semraft.losses.terms import TERMS
from semraft.ops.fetch import copy_to_cpu
from semraft.runtime import widen
from semraft.sample import FlowBatch
from semraft.training.monitor.data_checks import between_frac, read
from semraft.training.step_result import StepResult

LINES = 1000
SWAPPED_LESS, SCALED_LESS = 0.6, 0.85
"""A sample is flagged if swapped or rescaled flow has less than this fraction of the photometric error of its
ground truth. On the synthetic world, swapping u and v gave a ratio of at least 0.96 for all of 1433 valid
samples, and below 0.6 for 1356 of 1430 samples with swapped ground truth. Rescaling gave a ratio below 0.85
for 2 of 480 valid samples."""
STILL_MORE = 1.7
"""A sample is flagged if its zero-flow pixels have more than this multiple of the photometric error of its
moving pixels. Noise and augmentation affect both alike, so a larger error indicates missing ground truth that
is stored as zero flow. With static cameras, up to 3% of the valid samples are flagged."""
MIN_POINTS = 30
"""A sample with fewer usable grid points is not checked."""
CLIPPED_EVERY = 5
"""Number of steps between two measurements of the gradient norm after clipping."""

OF_GROUND_TRUTH = ("first_epe_px", "epe_px", "length_px", "true_length_px")
"""The means over the pixels with ground truth. They are 0 for a batch that has none."""

type StepStatistics = dict[str, Tensor]
"""The scalar statistics of one step by name, on any device."""


def line_every(config: RunConfig) -> int:
    """Return the number of steps that one line of pulse.jsonl aggregates."""
    return max(1, config.optim.steps // LINES)


@torch.no_grad()
def batch_statistics(batch: FlowBatch, config: RunConfig) -> StepStatistics:
    """Measure how well the ground truth aligns the images of a batch, and whether its labels were blended."""
    trusted = batch.trusted(config.loss.max_flow_px)
    visible = trusted if batch.occluded1 is None else trusted & ~batch.occluded1
    checks = read(batch.image1, batch.image2, batch.flow, visible)
    enough = checks.points >= MIN_POINTS
    stationary = enough & (checks.standing_points >= MIN_POINTS)
    statistics = {
        "trusted_frac": trusted.float().mean(),
        "seen_samples": torch.tensor(float(len(batch.ids))),
        "swapped_samples": (enough & (checks.swapped < SWAPPED_LESS * checks.as_given)).sum().float(),
        "scaled_samples": (enough & (checks.scaled < SCALED_LESS * checks.as_given)).sum().float(),
        "false_still_samples": (stationary & (checks.standing > STILL_MORE * checks.as_given)).sum().float(),
    }
    if batch.labels1 is not None:
        statistics["between_classes_frac"] = between_frac(batch.labels1)
    statistics["checked_samples"] = enough.sum().float()
    return statistics


@torch.no_grad()
def flow_statistics(result: StepResult, batch: FlowBatch, config: RunConfig) -> StepStatistics:
    """Compute the EPE of the first and last iteration, the mean flow lengths, and the losses and weights.

    All pixels with ground truth are used, because a grid would contain too few points of sparse ground truth.
    `l1_px` is the expected value of an L1 flow loss: the mean L1 distance between the final flow and the
    ground truth across all processes, normalized as `loss.normalize` specifies.
    """
    prediction, losses = result.prediction, result.losses
    flow_gt, trusted = batch.flow, batch.trusted(config.loss.max_flow_px)
    first, last = prediction.flows[0].float(), prediction.flow.float()
    error = last - flow_gt
    lengths = error.new_empty(4, *trusted.shape)
    for flow, length in zip((first - flow_gt, error, last.to(error.dtype), flow_gt), lengths, strict=True):
        torch.hypot(*flow.unbind(dim=1), out=length)  # This is faster than a sum over an axis of size two.
    means = lengths.masked_fill_(~trusted, 0).sum(dim=(1, 2, 3)) / trusted.count_nonzero().clamp(min=1)
    statistics = dict(zip(OF_GROUND_TRUTH, means, strict=True))
    supervised = supervised_pixels(batch, config.loss)
    distance = torch.add(*error.abs_().unbind(dim=1)).masked_fill_(~supervised, 0)
    counted = torch.ones_like(supervised) if config.loss.normalize == "all" else supervised
    if not uses_mixture(prediction, config.loss):
        statistics["l1_px"] = masked_mean(distance, counted)
    statistics["flow_loss"] = losses.values["flow_loss"][-1]
    return statistics | loss_statistics(result)


def loss_statistics(result: StepResult) -> StepStatistics:
    """Return the total loss, and each term's weight and its value at the last iteration."""
    losses = result.losses
    statistics = {"total_loss": losses.total}
    for name, weight in result.weights.items():
        statistics[f"value_{name}"] = losses.values[TERMS[name].scalar][-1]
        statistics[f"weight_{name}"] = torch.tensor(weight)
    return statistics


class UpdateReader:
    """Reads what an update leaves in a model and its optimizer. It walks through the layers only once."""

    def __init__(self, model: nn.Module, optimizer: torch.optim.Optimizer) -> None:
        self._optimizer = optimizer
        self._parameters = list(model.parameters())
        self._norms = [
            layer for layer in model.modules() if isinstance(layer, nn.BatchNorm2d | nn.SyncBatchNorm)
        ]

    def read(
        self, gradient_norm: Tensor, config: RunConfig, step: int, copies_gradients: bool = False
    ) -> Callable[[], StepStatistics]:
        """Keep what the next step changes, and return a function that computes the step's statistics.

        They cover the gradient norm, the learning rate and batch norm. `rate_ratio` is the actual learning
        rate divided by the configured one. `optimizer_steps_missing` is the number of steps that are missing
        from AdamW's state.
        """
        state = next(iter(self._optimizer.state.values()), None)
        optimizer_steps = torch.zeros(()) if state is None else state["step"].clone()
        rate = self._optimizer.param_groups[0]["lr"]
        gradients = None
        if config.optim.clip_norm and step % CLIPPED_EVERY == 0:  # Each step has new gradient tensors.
            gradients = [parameter.grad for parameter in self._parameters if parameter.grad is not None]
            if copies_gradients:
                gradients = [gradient.clone() for gradient in gradients]
        means = [mean for norm in self._norms if (mean := norm.running_mean) is not None]
        copied_means = torch.cat(means) if means else None

        @torch.no_grad()
        def compute() -> StepStatistics:
            statistics = {
                "gradient_norm": gradient_norm.detach(),
                "rate_ratio": torch.tensor(rate / config.optim.rate_at(step - 1)),
                "optimizer_steps_missing": step - optimizer_steps.float(),
            }
            if gradients is not None:
                statistics["clipped_ratio_max"] = (
                    torch.nn.utils.get_total_norm(gradients) / config.optim.clip_norm
                )
            if copied_means is not None:
                parts = torch.split(widen(copied_means), [len(mean) for mean in means])
                statistics["batch_norm_sum"] = torch.stack([part.sum() for part in parts]).sum()
            return statistics

        return compute


def line_of(steps: Sequence[StepStatistics]) -> dict[str, float]:
    """Aggregate the statistics of several steps, each over the steps that have it."""
    named_values = [pair for numbers in steps for pair in numbers.items()]
    series: dict[str, list[float]] = {}
    for (name, _), value in zip(named_values, copy_to_cpu([value for _, value in named_values]), strict=True):
        series.setdefault(name, []).append(float(value))
    fractions = series.get("trusted_frac", [])
    for name in series.keys() & OF_GROUND_TRUTH if any(fractions) else ():
        series[name] = list(compress(series[name], fractions))
    line = {}
    for name, values in series.items():
        if name.endswith("_max"):
            # The result of Python's max with NaN depends on the order of its arguments.
            line[name] = math.nan if any(map(math.isnan, values)) else max(values)
        else:
            line[name] = math.fsum(values) / (1 if name.endswith("_samples") else len(values))
    return line
