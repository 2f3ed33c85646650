"""The training objective: the sequence loss plus weighted auxiliary terms, and their weight schedules."""

import math
from collections.abc import Mapping
from dataclasses import dataclass, field, replace
from typing import Literal

import torch
from jaxtyping import Bool, Float
from torch import Tensor, nn
from torch.profiler import record_function

from semraft.config import LossConfig, RunConfig, TermConfig
from semraft.distributed import mean_over_processes
from semraft.losses.arguments import checked_loss
from semraft.losses.auxiliary_term import TermInputs, option_values
from semraft.losses.flow_loss import supervised_pixels, uses_mixture
from semraft.losses.mixture import mixture_values
from semraft.losses.reduction import (
    Flows,
    Loss,
    PixelValues,
    distance_from,
    refinement_means,
    refinement_sum,
    stack_unless_cpu,
)
from semraft.losses.terms import TERMS
from semraft.ops.class_lists import common_lookup, has_other_ids
from semraft.sample import MAX_FLOW_PX, FlowBatch, Prediction, required, trusted_pixels

Normalize = Literal["valid", "all"]
MEASURED_STEPS = 8
"""The number of batches over which a gradient-norm ratio (`share`) and the initial flow loss are measured."""
FOLLOWED_STEPS = 50
"""The time constant of the running mean of the flow loss, in batches."""


@dataclass(frozen=True, kw_only=True, slots=True)
class Objective:
    """The total loss, and the unweighted value of each loss at each iteration."""

    total: Float[Tensor, ""]
    values: dict[str, Float[Tensor, " T"]]
    """The values by metric name, such as `flow_loss`. A term that is evaluated once has a single value."""

    def detached(self) -> "Objective":
        """Return a copy that is detached from the autograd graph."""
        values = {name: value.detach() for name, value in self.values.items()}
        return Objective(total=self.total.detach(), values=values)


@checked_loss
def sequence_loss(
    flows: Flows,
    flow_gt: Float[Tensor, "B 2 H W"],
    valid: Bool[Tensor, "B H W"],
    gamma: float | None = 0.8,
    normalize: Normalize = "valid",
    max_flow_px: float = MAX_FLOW_PX,
) -> Loss:
    """Compute RAFT's supervised loss: the L1 flow error in pixels, summed over iterations.

    This is equation 7 of Teed and Deng, ECCV 2020. The original code also averages over the two flow
    components, so it gives half of the value with `normalize="all"`.

    Args:
        flows: One flow (B, 2, H, W) in pixels, or a list or stack with one flow per iteration.
        flow_gt: The ground-truth flow (B, 2, H, W).
        valid: The pixels that have ground truth.
        gamma: The decay of the iteration weights. With None, one value per iteration is returned.
        normalize: Divide by the number of valid pixels, or by the number of all pixels.
        max_flow_px: Ground truth that is at least this long, or not finite, is ignored.

    Examples:
        >>> flow_gt, valid = torch.ones(1, 2, 4, 6), torch.ones(1, 4, 6)
        >>> flows = [torch.zeros(1, 2, 4, 6), flow_gt / 2]
        >>> semraft.losses.sequence_loss(flows, flow_gt, valid, gamma=0.5).item()  # 0.5 * 2 + 1
        2.0
    """
    trusted = trusted_pixels(flow_gt, valid, max_flow_px)
    values = sequence_values(flows, flow_gt, trusted, normalize)
    return values if gamma is None else refinement_sum(values, gamma)


def sequence_values(
    flows: Flows,
    flow_gt: Float[Tensor, "B 2 H W"],
    trusted: Bool[Tensor, "B H W"],
    normalize: Normalize = "valid",
) -> Float[Tensor, " T"]:
    """Compute the unweighted sequence loss of each iteration on the `trusted` pixels."""
    distance = distance_from(flow_gt, trusted)

    def pixel_loss(flows: Float[Tensor, "t B 2 H W"]) -> PixelValues:
        distances = distance(flows)
        if normalize == "all":
            return torch.where(trusted, distances, 0), torch.ones_like(trusted)
        return distances, trusted

    return refinement_means(pixel_loss, flows)


def objective(
    prediction: Prediction,
    batch: FlowBatch,
    config: LossConfig,
    weights: Mapping[str, float] | None = None,
    *,
    with_flow_loss: bool = True,
) -> Objective:
    """Compute the flow loss plus the weighted terms, each summed over iterations with the gamma weights.

    A term with weight 0 is computed and reported, but does not affect training.

    Args:
        weights: The weight of each term in this step (`TermWeights.at`). Default: the configured weights.
        with_flow_loss: If False, compute only the terms, as a run with frozen flow does.
    """
    trusted = batch.trusted(config.max_flow_px)
    flows = stack_unless_cpu(prediction.flows)
    total = batch.flow.new_zeros(())
    values = {}
    if with_flow_loss:
        with record_function("flow loss"):
            supervised = supervised_pixels(batch, config)
            truth = batch.flow, supervised, config.normalize
            if uses_mixture(prediction, config):
                values["flow_loss"] = mixture_values(prediction.flows, required(prediction.mixtures), *truth)
            else:
                values["flow_loss"] = sequence_values(flows, *truth)
            total = refinement_sum(values["flow_loss"], config.gamma)
    for chosen in config.terms:
        term = TERMS[chosen.name]
        weight = chosen.weight if weights is None else weights[chosen.name]
        # A term with a `share` needs a gradient while its weight is still 0, to measure that weight.
        has_gradient = torch.is_grad_enabled() and (weight != 0 or chosen.share is not None)
        with record_function(chosen.name), torch.set_grad_enabled(has_gradient):
            values[term.scalar] = term_values(chosen, prediction, batch, trusted, flows, config)
            if weight != 0:
                total = total + weight * refinement_sum(values[term.scalar], config.gamma)
    return Objective(total=total, values=values)


def term_values(
    config: TermConfig,
    prediction: Prediction,
    batch: FlowBatch,
    trusted: Bool[Tensor, "B H W"],
    flows: Flows | None = None,
    loss: LossConfig | None = None,
) -> Float[Tensor, " N"]:
    """Compute the unweighted values of a term, one per iteration or a single one. See `term_inputs`."""
    inputs = term_inputs(config, prediction, batch, trusted, flows, loss)
    options = option_values(inputs.term, config) if config.options else {}
    return inputs.term.values(inputs, **options)


def term_inputs(
    config: TermConfig,
    prediction: Prediction,
    batch: FlowBatch,
    trusted: Bool[Tensor, "B H W"],
    flows: Flows | None = None,
    loss: LossConfig | None = None,
) -> TermInputs:
    """Collect the inputs of a term, with the labels that the option `labels` selects.

    Args:
        flows: The result of `stack_unless_cpu(prediction.flows)`, if it has already been computed.
        loss: The settings of the run's flow loss. Default: those of `LossConfig()`.
    """
    term = TERMS[config.name]
    if config.labels == "decoder":  # The decoder receives no gradient from this.
        logits = required(prediction.segmentation1), required(prediction.segmentation2)
        labels1, labels2 = (of_frame.detach().argmax(dim=1) for of_frame in logits)
        if has_other_ids(prediction.classes):
            batch = replace(batch, class_ids1=labels1, class_ids2=labels2, classes=prediction.classes)
            lookup = labels1.new_tensor(common_lookup(prediction.classes))
            labels1, labels2 = lookup[labels1], lookup[labels2]
        batch = replace(batch, labels1=labels1, labels2=labels2, instances1=None, instances2=None)
    elif config.labels == "none" and not term.weights_flow_loss:
        zeros = torch.zeros_like(batch.valid, dtype=torch.int64)
        batch = replace(batch, labels1=zeros, labels2=zeros, instances1=zeros, instances2=zeros)
        batch = replace(batch, class_ids1=None, class_ids2=None)
    return TermInputs(
        prediction=prediction,
        batch=batch,
        config=config,
        term=term,
        trusted=trusted,
        flows=stack_unless_cpu(prediction.flows) if flows is None else flows,
        loss=loss or LossConfig(),
    )


@dataclass(kw_only=True, slots=True)
class TermWeights:
    """The weights of a run's terms, and the state that they depend on. All tensors are on the CPU.

    A schedule depends only on the step, except for the schedule that follows the flow loss. The weight for a
    `share` is measured over several batches and then fixed (`losses.shares`). A log variance is learned.

    The log variances follow Kendall, Gal and Cipolla, "Multi-Task Learning Using Uncertainty to Weigh
    Losses", CVPR 2018. With s = log sigma^2, a term L of weight w contributes w (exp(-s) L + s/2), which is
    minimal at exp(-s) = 1 / (2 L). The effective weight therefore approaches w / (2 L), and w = 0 leaves s
    unchanged. Unlike in the paper, only auxiliary terms have an s, so the flow loss cannot be weighted down.
    A term that is nearly 0 eventually gets a large weight, whose effect `--loss.share-cap` limits.
    """

    shares: dict[str, Float[Tensor, "4"]] = field(default_factory=dict)
    """Four numbers per term: the summed gradient norms of the flow loss and of the term, the number of
    batches in the current window, and the weight from the last complete window (0 before the first)."""
    flow_level: Float[Tensor, "3"] = field(default_factory=lambda: torch.zeros(3, dtype=torch.float64))
    """The mean flow loss of the first n batches, its running mean since then, and n."""
    log_variances: dict[str, nn.Parameter] = field(default_factory=dict)
    """The log variance s of each term with `modulation=uncertainty`."""

    @classmethod
    def initial(cls, config: LossConfig) -> "TermWeights":
        """Create the initial state. Every s is 0, so a learned weight starts at the configured weight."""
        learnt = [chosen.name for chosen in config.terms if chosen.modulation == "uncertainty"]
        return cls(log_variances={name: nn.Parameter(torch.zeros(())) for name in learnt})

    def at(self, step: int, config: RunConfig) -> dict[str, float]:
        """Return each term's weight at optimizer step `step` (from 1). An unmeasured share has weight 0."""
        begin, end, peak = config.optim.cycle_at(step - 1)
        rate_frac, left_frac = config.optim.rate_at(step - 1) / peak, (end - step) / (end - begin)
        start, now, _ = self.flow_level.tolist()
        flow_loss_frac = min(now / start, 1.0) if start > 0 else 1.0
        weights = {}
        for chosen in config.loss.terms:
            full = chosen.weight
            if chosen.share is not None:
                full = float(self.shares[chosen.name][3]) if chosen.name in self.shares else 0.0
            weight = full * scheduled_frac(chosen, step, left_frac, rate_frac, flow_loss_frac)
            if chosen.name in self.log_variances:
                weight *= math.exp(-self.log_variances[chosen.name].item())
            weights[chosen.name] = weight
        return weights

    def known_log_variances(self) -> dict[str, float]:
        """Return the current log variance of each term that has one."""
        return {name: value.item() for name, value in self.log_variances.items()}

    def learn(self, losses: Objective, weights: Mapping[str, float], config: LossConfig) -> None:
        """Set the gradient of each log variance, and update the running mean of the flow loss if it is used.

        The gradient of s is w (1/2 - exp(-s) L). L and the flow loss are averaged over all processes. During
        the first MEASURED_STEPS batches, both the initial and the running flow loss are the mean so far.
        Afterwards the initial value is fixed, and the running mean moves by 1 / FOLLOWED_STEPS toward each
        batch.

        Args:
            weights: The effective weights w exp(-s) of this step.
        """
        for name, log_variance in self.log_variances.items():
            if weights[name] != 0:
                loss = mean_over_processes(refinement_sum(losses.values[TERMS[name].scalar], config.gamma))
                slope = weights[name] * (math.exp(log_variance.item()) / 2 - float(loss))
                log_variance.grad = torch.full_like(log_variance, slope)
        if any(chosen.schedule == "flow-loss" for chosen in config.terms):
            value = float(mean_over_processes(refinement_sum(losses.values["flow_loss"], config.gamma)))
            start, now, batches = self.flow_level.tolist()
            if batches < MEASURED_STEPS:
                batches += 1
                start = now = start + (value - start) / batches
            else:
                now += (value - now) / FOLLOWED_STEPS
            self.flow_level = torch.tensor([start, now, batches], dtype=torch.float64)


def scheduled_frac(
    chosen: TermConfig, step: int, left_frac: float, learning_rate_frac: float, flow_loss_frac: float
) -> float:
    """Return the fraction of its full weight that a term has at optimizer step `step` (from 1).

    Args:
        left_frac: The fraction of the learning rate cycle that remains after the step.
        learning_rate_frac: The learning rate of the step divided by the peak learning rate.
        flow_loss_frac: The current flow loss divided by the initial flow loss, at most 1.
    """
    start = chosen.measure_after + MEASURED_STEPS if chosen.share is not None else 0
    ramp = 1.0 if chosen.ramp == 0 else min(max(step - start, 0) / chosen.ramp, 1.0)
    schedules = {"learning-rate": learning_rate_frac, "decay": left_frac, "flow-loss": flow_loss_frac}
    return ramp * schedules.get(chosen.schedule, 1.0)


def changing_weights(config: LossConfig, weights: Mapping[str, float]) -> dict[str, float]:
    """Return the weights that can change during training, by their names in the metrics."""
    return {
        f"{TERMS[chosen.name].scalar}_weight": weights[chosen.name]
        for chosen in config.terms
        if chosen.share is not None
        or chosen.ramp
        or chosen.schedule != "constant"
        or chosen.modulation != "none"
    }


def is_measured(chosen: TermConfig, step: int) -> bool:
    """Return whether the gradient-norm ratio of a term is measured in this step."""
    again = chosen.measure_again or chosen.measure_after
    starts = (chosen.measure_after, again)
    return chosen.share is not None and any(start < step <= start + MEASURED_STEPS for start in starts)
