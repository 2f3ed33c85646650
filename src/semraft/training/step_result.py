"""The result of a training step, which the monitor and the loggers read."""

from dataclasses import dataclass, replace

from torch import Tensor

from semraft.distributed import StopReason
from semraft.losses.gradient_surgery import StepGradients
from semraft.losses.objective import Objective
from semraft.losses.shares import Gradients
from semraft.sample import Prediction
from semraft.sample.samples import map_fields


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


def copy_result(result: StepResult) -> StepResult:
    """Copy the tensors that a user's network or term may reuse. This does not synchronize with the device."""
    prediction = result.prediction
    flows = [flow.clone() for flow in prediction.flows]
    mixtures = prediction.mixtures and [mixture.clone() for mixture in prediction.mixtures]
    values = {name: value.clone() for name, value in result.losses.values.items()}
    terms = {name: _copy_gradients(gradients) for name, gradients in result.gradients.terms.items()}
    return replace(
        result,
        prediction=map_fields(prediction, Tensor, Tensor.clone, flows=flows, mixtures=mixtures),
        losses=Objective(total=result.losses.total.clone(), values=values),
        gradients=replace(result.gradients, flow=_copy_gradients(result.gradients.flow), terms=terms),
    )


def _copy_gradients(gradients: Gradients) -> Gradients:
    return [None if gradient is None else gradient.clone() for gradient in gradients]
