"""The weights of the auxiliary terms over the course of a run."""

from collections.abc import Mapping
from dataclasses import dataclass, field
from typing import NamedTuple

import torch
from jaxtyping import Bool, Float
from torch import Tensor, nn

from semraft.config import LossConfig, RunConfig, TermConfig
from semraft.config.loss_warmup import BEFORE_FIRST_STEP, MEASURED_STEPS, ramp_frac
from semraft.losses.reduction import refinement_sum
from semraft.losses.terms import TERMS

FOLLOWED_STEPS = 50
"""The time constant of the running mean of the flow loss, in batches."""


class ShareMeasurement(NamedTuple):
    """The state of the measurement of a term's `share`. Checkpoints store the fields in this order."""

    flow_norm: float = 0.0
    """The sum of the flow loss's gradient norms in the current window."""
    term_norm: float = 0.0
    """The same sum for the term."""
    batches: float = 0.0
    """The number of batches in these sums."""
    weight: float = 0.0
    """The weight from the last complete window, or 0 before the first."""


def follow_level(level: Float[Tensor, "3"], flow_loss: Float[Tensor, ""]) -> Float[Tensor, "3"]:
    """Return the state of the schedule `flow-loss` after another batch.

    The state holds the mean flow loss of the first MEASURED_STEPS batches, the running mean, and the number
    of batches in the first value. During those batches, both means are equal. Afterwards, the running mean
    moves by 1 / FOLLOWED_STEPS toward each batch.
    """
    initial, running, batches = level.unbind()
    mean = initial + (flow_loss - initial) / (batches + 1)
    later = torch.stack([initial, running + (flow_loss - running) / FOLLOWED_STEPS, batches])
    return torch.where(batches >= MEASURED_STEPS, later, torch.stack([mean, mean, batches + 1]))


def remaining_frac(level: Float[Tensor, "3"]) -> Float[Tensor, ""]:
    """Return the running flow loss divided by the initial one, at most 1."""
    initial, running, _ = level.unbind()
    return torch.where(initial > 0, running / initial, 1).clamp(max=1)


def to_stored(state: ShareMeasurement) -> Float[Tensor, " N"]:
    """Convert a state to the tensor that a checkpoint holds."""
    return torch.tensor(state, dtype=torch.float64)


@dataclass(kw_only=True, slots=True)
class TermWeights:
    """The weights of a run's terms, and the state that they depend on.

    A schedule depends only on the step, except for the schedule that follows the flow loss. The weight for a
    `share` is measured over several batches and then fixed (`losses.shares`). A log variance is learned.

    The log variances follow Kendall, Gal and Cipolla, "Multi-Task Learning Using Uncertainty to Weigh
    Losses", CVPR 2018. With s = log sigma^2, a term L of weight w contributes w (exp(-s) L + s/2), which is
    minimal at exp(-s) = 1 / (2 L). The effective weight therefore approaches w / (2 L), and w = 0 leaves s
    unchanged. Unlike in the paper, only auxiliary terms have an s, so the flow loss cannot be weighted down.
    A term that is nearly 0 eventually gets a large weight, whose effect `--loss.share-cap` limits.
    """

    shares: dict[str, Float[Tensor, "4"]] = field(default_factory=dict)
    """The `ShareMeasurement` of each term, in its stored form."""
    flow_level: Float[Tensor, "3"] = field(default_factory=lambda: torch.zeros(3, dtype=torch.float64))
    """The state of `follow_level`. It is on the network's device, so that no step waits for its weight."""
    log_variances: dict[str, nn.Parameter] = field(default_factory=dict)
    """The log variance s of each term with `modulation=uncertainty`, on the device of the network."""

    @classmethod
    def initial(cls, config: LossConfig, device: torch.device | None = None) -> "TermWeights":
        """Create the initial state. Every s is 0, so a learned weight starts at the configured weight."""
        learnt = [chosen.name for chosen in config.terms if chosen.modulation == "uncertainty"]
        is_on_cpu = device is None or device.type == "cpu"  # Some devices have no float64.
        return cls(
            flow_level=torch.zeros(3, device=device, dtype=torch.float64 if is_on_cpu else torch.float32),
            log_variances={name: nn.Parameter(torch.zeros((), device=device)) for name in learnt},
        )

    def full(self, config: LossConfig) -> dict[str, float]:
        """Return each term's weight without its schedule. An unmeasured share has weight 0."""
        return {
            chosen.name: chosen.weight if chosen.share is None else measurement_of(self, chosen.name).weight
            for chosen in config.terms
        }

    def at(self, step: int, config: RunConfig) -> dict[str, float]:
        """Return the part of each term's weight that depends only on the optimizer step (from 1)."""
        begin, end, peak = config.optim.cycle_at(step - 1)
        rate_frac, left_frac = config.optim.rate_at(step - 1) / peak, (end - step) / (end - begin)
        full = self.full(config.loss)
        return {
            chosen.name: full[chosen.name] * scheduled_frac(chosen, step, left_frac, rate_frac)
            for chosen in config.loss.terms
        }

    def effective(
        self, weights: Mapping[str, Float[Tensor, ""]], config: LossConfig
    ) -> dict[str, Float[Tensor, ""]]:
        """Multiply some weights of `at` by the remaining flow loss and by exp(-s), where these apply."""
        effective = dict(weights)
        for chosen in config.terms:
            if chosen.name in weights and chosen.schedule == "flow-loss":
                effective[chosen.name] = weights[chosen.name] * remaining_frac(self.flow_level)
        for name in weights.keys() & self.log_variances.keys():
            effective[name] = effective[name] * torch.exp(-self.log_variances[name].detach())
        return effective

    def learn(
        self, losses: Mapping[str, Tensor], weights: Mapping[str, Float[Tensor, ""]], config: LossConfig
    ) -> None:
        """Set the gradient w (1/2 - exp(-s) L) of each log variance s whose term has a weight.

        Args:
            losses: The values of the losses by their names in the metrics, averaged over all processes.
            weights: The effective weights of this step.
        """
        for name in weights.keys() & self.log_variances.keys():
            log_variance = self.log_variances[name]
            loss = refinement_sum(losses[TERMS[name].scalar], config.gamma)
            log_variance.grad = (weights[name] * (log_variance.detach().exp() / 2 - loss)).to(log_variance)

    def follow(self, losses: Mapping[str, Tensor], config: LossConfig, has_failed: Bool[Tensor, ""]) -> None:
        """Update the running mean of the flow loss in place, if a schedule uses it."""
        if any(chosen.schedule == "flow-loss" for chosen in config.terms):
            level = self.flow_level
            flow_loss = refinement_sum(losses["flow_loss"], config.gamma).to(level)
            level.copy_(torch.where(has_failed, level, follow_level(level, flow_loss)))


def measurement_of(weights: TermWeights, term: str) -> ShareMeasurement:
    """Return the state of the measurement of a term's `share`."""
    return ShareMeasurement(*weights.shares[term].tolist()) if term in weights.shares else ShareMeasurement()


def scheduled_frac(chosen: TermConfig, step: int, left_frac: float, learning_rate_frac: float) -> float:
    """Return the fraction of its full weight that a term has at optimizer step `step` (from 1).

    Args:
        left_frac: The fraction of the learning rate cycle that remains after the step.
        learning_rate_frac: The learning rate of the step divided by the peak learning rate.
    """
    schedules = {"learning-rate": learning_rate_frac, "decay": left_frac}
    return ramp_frac(chosen, step) * schedules.get(chosen.schedule, 1.0)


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
    starts = {chosen.measure_after, again} - {BEFORE_FIRST_STEP}
    return chosen.share is not None and any(start < step <= start + MEASURED_STEPS for start in starts)
