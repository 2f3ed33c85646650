"""The result of a training step, which the monitor and the loggers read."""

from dataclasses import dataclass

from semraft.distributed import StopReason
from semraft.losses.gradient_surgery import StepGradients
from semraft.losses.objective import Objective
from semraft.sample import Prediction


@dataclass(frozen=True, kw_only=True, slots=True)
class StepResult:
    """The result of one training step. Its tensors are detached and stay on the training device."""

    step: int
    """The number of the step, counted from 1."""
    prediction: Prediction
    losses: Objective
    weights: dict[str, float]
    log_variances: dict[str, float]
    """The log variance of each loss term that has a learned weight."""
    measured: dict[str, float]
    """The weight of each loss term whose `share` measurement finished at this step."""
    gradients: StepGradients
    ending: StopReason
    """The stop reason that all processes agreed on. With NOT_FINITE, the weights were not updated."""
