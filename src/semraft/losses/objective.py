"""The training objective: the sequence loss plus weighted auxiliary terms, and their weights at each step."""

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
from semraft.sample import MAX_FLOW_PX, FlowBatch, Prediction, required, trusted_pixels

Normalize = Literal["valid", "all"]
MEASURED_STEPS = 8
"""Batches of the window that a share is measured over, and of the mean of the flow loss at the start."""
FOLLOWED_STEPS = 50
"""Time constant of the flow loss's running mean, in batches."""


@dataclass(frozen=True, kw_only=True, slots=True)
class Objective:
    """The total to minimise, and each loss with its value per refinement, before weights."""

    total: Float[Tensor, ""]
    values: dict[str, Float[Tensor, " T"]]
    """Scalar name (`flow_loss`, `semantic_loss`, ...) -> values; one value for a term that acts once."""

    def detached(self) -> "Objective":
        """The same numbers without the graph behind them."""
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
    """sum_t gamma^(N-t) mean_V |F_t - F|_1, in pixels (Teed and Deng, ECCV 2020, equation 7).

    `normalize="all"` divides by B H W instead of by the number of valid pixels. RAFT's own code also divides
    by the two components: half of that.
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
    """The sequence loss at each refinement, before the weights; `trusted` is V (`trusted_pixels`)."""
    distance = distance_from(flow_gt, trusted)

    def pixel_loss(flows: Float[Tensor, "t B 2 H W"]) -> PixelValues:
        distances = distance(flows)
        if normalize == "all":
            return torch.where(trusted, distances, 0), torch.ones_like(trusted)
        return distances, trusted

    return refinement_means(pixel_loss, flows)


def supervised_pixels(batch: FlowBatch, config: LossConfig) -> Bool[Tensor, "B H W"]:
    """The trusted pixels that the flow loss reads: all, or those visible in frame 2 (`occluded`)."""
    trusted = batch.trusted(config.max_flow_px)
    if config.occluded == "keep":
        return trusted
    return trusted & ~required(batch.occluded1)  # `check_terms` refuses other data before the first step.


def objective(
    prediction: Prediction, batch: FlowBatch, config: LossConfig, weights: Mapping[str, float] | None = None
) -> Objective:
    """L_flow + sum of weight x term, each summed over refinements with the gamma weights.

    A term of weight 0 is computed and reported, and changes nothing.

    Args:
        weights: Term name -> its weight at this step (`TermWeights.at`); without, that of the configuration.
    """
    trusted = batch.trusted(config.max_flow_px)
    flows = stack_unless_cpu(prediction.flows)
    with record_function("flow loss"):
        supervised = supervised_pixels(batch, config)
        flow_values = sequence_values(flows, batch.flow, supervised, config.normalize)
        total = refinement_sum(flow_values, config.gamma)
    values = {"flow_loss": flow_values}
    for chosen in config.terms:
        term = TERMS[chosen.name]
        weight = chosen.weight if weights is None else weights[chosen.name]
        # A share is measured by the term's gradient, which it must have before it has a weight.
        has_gradient = torch.is_grad_enabled() and (weight != 0 or chosen.share is not None)
        with record_function(chosen.name), torch.set_grad_enabled(has_gradient):
            values[term.scalar] = term_values(chosen, prediction, batch, trusted, flows)
            if weight != 0:
                total = total + weight * refinement_sum(values[term.scalar], config.gamma)
    return Objective(total=total, values=values)


def term_values(
    config: TermConfig,
    prediction: Prediction,
    batch: FlowBatch,
    trusted: Bool[Tensor, "B H W"],
    flows: Flows | None = None,
) -> Float[Tensor, " N"]:
    """The values of a term before its weight, one for each refinement or a single one; see `term_inputs`."""
    inputs = term_inputs(config, prediction, batch, trusted, flows)
    options = option_values(inputs.term, config) if config.options else {}
    return inputs.term.values(inputs, **options)


def term_inputs(
    config: TermConfig,
    prediction: Prediction,
    batch: FlowBatch,
    trusted: Bool[Tensor, "B H W"],
    flows: Flows | None = None,
) -> TermInputs:
    """The inputs of a term, with labels of the data or of the network's decoder (option `labels`).

    Args:
        flows: `quickest(prediction.flows)`, if it is known already.
    """
    if config.labels == "decoder":  # No gradient reaches it.
        logits = required(prediction.segmentation1), required(prediction.segmentation2)
        labels1, labels2 = (of_frame.detach().argmax(dim=1) for of_frame in logits)
        batch = replace(batch, labels1=labels1, labels2=labels2, instances1=None, instances2=None)
    return TermInputs(
        prediction=prediction,
        batch=batch,
        config=config,
        term=TERMS[config.name],
        trusted=trusted,
        flows=stack_unless_cpu(prediction.flows) if flows is None else flows,
    )


@dataclass(kw_only=True, slots=True)
class TermWeights:
    """Weights of the terms of a run, and the state that they depend on; all tensors are on the CPU.

    A schedule is a pure function of the step, except one that follows the flow loss. A share is measured as a
    part of the flow loss's gradient norm over a window of batches, then fixed (`losses.shares`). A log
    variance is learnt.

    Source of the log variances: Kendall, Gal, Cipolla, Multi-Task Learning Using Uncertainty to Weigh Losses,
    CVPR 2018, with s = log sigma^2: a loss L counts as exp(-s) L + s/2, which s minimises at exp(-s) = 1 / (2
    L). Differs from it: only auxiliary terms have an s, so that the flow loss can't be weighted down. With
    the weight w of a term: w (exp(-s) L + s/2), so that w = 0 leaves s unchanged and a term ends near w / (2
    L). A loss of nearly 0 gets a large weight in time: `--loss.share-cap` limits its effect.
    """

    shares: dict[str, Float[Tensor, "4"]] = field(default_factory=dict)
    """Term name -> sums of the flow's and of the term's gradient norms, number of batches in the running
    window, and the weight of the last whole window (0: none yet)."""
    flow_level: Float[Tensor, "3"] = field(default_factory=lambda: torch.zeros(3, dtype=torch.float64))
    """The flow loss's mean over the first batches, its running mean since, number of first batches."""
    log_variances: dict[str, nn.Parameter] = field(default_factory=dict)
    """Term name -> s, of the terms with `modulation=uncertainty`."""

    @classmethod
    def initial(cls, config: LossConfig) -> "TermWeights":
        """Weights before the first step; every s is 0, so that a learnt weight starts at the given one."""
        learnt = [chosen.name for chosen in config.terms if chosen.modulation == "uncertainty"]
        return cls(log_variances={name: nn.Parameter(torch.zeros(())) for name in learnt})

    def at(self, step: int, config: RunConfig) -> dict[str, float]:
        """Term name -> its weight at optimiser step `step` (from 1); 0 for a share that is not known yet."""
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
        """Term name -> s now."""
        return {name: value.item() for name, value in self.log_variances.items()}

    def learn(self, losses: Objective, weights: Mapping[str, float], config: LossConfig) -> None:
        """Gives each s its gradient w (1/2 - exp(-s) L), and follows the flow loss where a schedule does.

        L and the flow loss are of the whole batch of all processes. Over the first MEASURED_STEPS batches
        both numbers of the flow loss are the mean so far; later the first stands, and the second goes on with
        1 / FOLLOWED_STEPS of each batch.

        Args:
            weights: The weights of this step, w exp(-s).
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
    """The part of its weight that a term has at optimiser step `step` (from 1).

    Args:
        left_frac: The part of the learning rate's cycle that is left after the step.
        learning_rate_frac: The step's learning rate over its peak.
        flow_loss_frac: The flow loss over that at the start, at most 1.
    """
    start = chosen.measure_after + MEASURED_STEPS if chosen.share is not None else 0
    ramp = 1.0 if chosen.ramp == 0 else min(max(step - start, 0) / chosen.ramp, 1.0)
    schedules = {"learning-rate": learning_rate_frac, "decay": left_frac, "flow-loss": flow_loss_frac}
    return ramp * schedules.get(chosen.schedule, 1.0)


def changing_weights(config: LossConfig, weights: Mapping[str, float]) -> dict[str, float]:
    """The weights for the metrics, under the name of the term's value: only those that can change."""
    return {
        f"{TERMS[chosen.name].scalar}_weight": weights[chosen.name]
        for chosen in config.terms
        if chosen.share is not None
        or chosen.ramp
        or chosen.schedule != "constant"
        or chosen.modulation != "none"
    }


def is_measured(chosen: TermConfig, step: int) -> bool:
    """Whether a term's share is measured at this step."""
    again = chosen.measure_again or chosen.measure_after
    starts = (chosen.measure_after, again)
    return chosen.share is not None and any(start < step <= start + MEASURED_STEPS for start in starts)
