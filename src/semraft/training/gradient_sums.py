"""The backward passes of a training step, and the sums of their gradients over the micro-batches."""

from collections.abc import Mapping
from dataclasses import dataclass, field

import torch
from jaxtyping import Float
from torch import Tensor, nn
from torch.profiler import record_function

from semraft.config import RunConfig
from semraft.distributed import TrainingFailed
from semraft.losses.gradient_surgery import (
    StepGradients,
    batch_gradients,
    combine,
    flow_gradient,
    term_gradients,
)
from semraft.losses.objective import Objective
from semraft.losses.reduction import refinement_sum
from semraft.losses.schedules import is_measured
from semraft.losses.shares import Gradients, NoGradient, share_gradients, update_shares
from semraft.models.network import FlowNetwork
from semraft.training.adamw import with_strides_of
from semraft.training.state import TrainingState


class NoShare(TrainingFailed):
    """Raised when the gradient-norm ratio (`share`) of a loss term cannot be measured."""


@dataclass(slots=True)
class GradientSums:
    """The gradients of one step. Each micro-batch adds to them, and they are combined after the last one.

    Surgery, clipping and the measurement of shares are not linear, so they act only on the complete sums. The
    gradient of a plain sum of losses accumulates in the parameters' `grad`, which must be empty at first.
    """

    state: TrainingState
    config: RunConfig
    weights: Mapping[str, float]
    separate_terms: bool
    """Whether each term's gradient is computed for the monitor, with one backward pass per term."""
    flow: Gradients = ()
    terms: dict[str, Gradients] = field(default_factory=dict)
    of_shares: dict[str, Gradients] = field(default_factory=dict)
    kept_frac: Mapping[str, Float[Tensor, ""]] = field(default_factory=dict)

    @property
    def trained(self) -> list[nn.Parameter]:
        """The parameters that the gradients belong to."""
        return [parameter for parameter in self.state.model.parameters() if parameter.requires_grad]

    def add_calibration_gradients(self, losses: Objective) -> None:
        """Add the gradients of the terms whose `share` is measured in this step. The graph is retained."""
        step = self.state.step + 1
        if not any(is_measured(chosen, step) for chosen in self.config.loss.terms):
            return  # Avoid `get_scale`, which synchronizes with the device.
        gradients = share_gradients(
            losses, self.trained, self.config.loss, step, self.state.scaler.get_scale()
        )
        _add_by_name(self.of_shares, gradients)

    def backward(self, losses: Objective) -> None:
        """Run the backward passes of a micro-batch."""
        config = self.config.loss
        scale = self.state.scaler.scale
        if self.separate_terms or config.has_surgery:
            with record_function("terms apart"):
                _add_by_name(self.terms, term_gradients(losses, self.weights, self.trained, config, scale))
        with record_function("network backward"):
            if config.has_surgery:
                flow_loss = refinement_sum(losses.values["flow_loss"], config.gamma)
                self.flow = _add_gradients(self.flow, batch_gradients(scale(flow_loss), self.trained))
            else:
                torch.autograd.backward(scale(losses.total + zero_gradient_for_idle_heads(self.state.model)))

    def calibrate_term_weights(self) -> dict[str, float]:
        """Update the measurements of shares, and return the weights of those that end with this step.

        Raises:
            NoShare: A term has no gradient to measure.
        """
        try:
            return update_shares(
                self.state.term_weights, self.of_shares, self.config.loss, self.state.step + 1
            )
        except NoGradient as error:
            raise NoShare(str(error)) from error

    def combine_terms(self) -> None:
        """Apply any gradient surgery, after which each parameter's `grad` holds its total gradient."""
        trained = self.trained
        if self.config.loss.has_surgery:
            total, self.kept_frac = combine(self.flow, self.terms, self.config.loss)
            for parameter, gradient in zip(trained, total, strict=True):
                parameter.grad = None if gradient is None else with_strides_of(parameter, gradient)
            for parameter in self.state.model.optional_parameters():
                parameter.grad = torch.zeros_like(parameter) if parameter.grad is None else parameter.grad
        elif self.separate_terms:
            self.flow = flow_gradient([parameter.grad for parameter in trained], self.terms)

    def components(self, norm: Float[Tensor, ""]) -> StepGradients:
        """Return the gradient of each loss for the monitor, with the total's `norm` before clipping."""
        loss_scale = None
        if self.separate_terms:
            loss_scale = self.state.scaler.scale(torch.ones((), device=self.trained[0].device))
        return StepGradients(
            flow=self.flow,
            terms=self.terms,
            kept_frac=self.kept_frac,
            loss_scale=loss_scale,
            norm=norm,
        )


def _add_by_name(sums: dict[str, Gradients], gradients_by_term: Mapping[str, Gradients]) -> None:
    for name, gradients in gradients_by_term.items():
        sums[name] = _add_gradients(sums.get(name, ()), gradients)


def _add_gradients(earlier: Gradients, gradients: Gradients) -> Gradients:
    """Add two gradients of a loss. `earlier` is empty for the first micro-batch."""
    if not earlier:
        return gradients
    sums = []
    for old, new in zip(earlier, gradients, strict=True):
        if old is None or new is None:
            sums.append(new if old is None else old)
        else:
            sums.append(old + new)
    return sums


def zero_gradient_for_idle_heads(model: FlowNetwork) -> Float[Tensor, ""]:
    """Return a zero-valued loss that depends on every trainable head, so that each head gets a gradient.

    A head whose terms have weight 0 would otherwise have no gradient, and distributed training would wait for
    it. A single process needs this too: AdamW skips a parameter without a gradient but decays one with a zero
    gradient, so the result would depend on the number of processes.
    """
    heads = [0 * parameter.sum() for parameter in model.optional_parameters()]
    return torch.stack(heads).sum() if heads else torch.zeros(())


def clip_gradients(state: TrainingState, clip_norm: float) -> Float[Tensor, ""]:
    """Remove the loss scale from the gradient and clip it. Return its norm before clipping."""
    with record_function("optimiser"):
        state.scaler.unscale_(state.optimizer)
        return clip(state.model, clip_norm)


def clip(model: nn.Module, clip_norm: float) -> Float[Tensor, ""]:
    """Clip the gradient to `clip_norm` (0 disables clipping), and return its norm before clipping."""
    return torch.nn.utils.clip_grad_norm_(model.parameters(), clip_norm if clip_norm > 0 else float("inf"))
