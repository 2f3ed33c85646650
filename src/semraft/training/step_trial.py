"""The trial of a fast step, which compares its losses, its gradients and its update with the eager step's."""

from collections.abc import Callable, Iterator
from contextlib import contextmanager
from typing import NamedTuple

import torch
from torch import Tensor, nn

from semraft.losses.shares import Gradients
from semraft.sample import FlowBatch
from semraft.training.capture import Step
from semraft.training.optim import set_rate
from semraft.training.scalars import StepScalars
from semraft.training.state import TrainingState
from semraft.training.trials import keeping_buffers, keeping_values

VALUE_TOLERANCE = 0.02
GRADIENT_TOLERANCE = 0.2
TERM_GRADIENT_TOLERANCE = 0.7
"""The relative differences from the eager step that count as rounding.

The gradient of a term such as V1 consists of the signs of tiny differences, which rounding changes. A missing
gradient differs by 1, and a gradient with the wrong sign by 2.
"""
MAX_OVERFLOWS = 16
"""The number of times that a trial in float16 may halve its loss scale."""


class Passes(NamedTuple):
    """The two ways in which a run passes a batch through its network."""

    step: Step
    probe: Callable[[FlowBatch, StepScalars], dict[str, Gradients]]
    """Returns the gradient of each loss by itself. No other pass of a run needs as much memory."""


class Trial(NamedTuple):
    """The results of a step and its probe. Each gradient and each change is one vector."""

    logged: dict[str, Tensor]
    loss_gradients: dict[str, Tensor]
    gradients: dict[str, Tensor]
    """The clipped gradient of each part of the network."""
    changes: dict[str, Tensor]
    """The update of the weights, and of their average if the run has one."""


def run_trial(passes: Passes, state: TrainingState, batch: FlowBatch, scalars: StepScalars) -> Trial:
    """Run a probe and a whole step, and undo them. They are repeated at lower scales while they overflow."""
    scaler = state.scaler.state_dict()
    for halvings in range(MAX_OVERFLOWS if state.scaler.is_enabled() else 1):
        with undoing_steps(state):
            if halvings:
                state.scaler.load_state_dict(scaler | {"scale": scaler["scale"] / 2**halvings})
            trial = _run_once(passes, state, batch, scalars)
        gradients = trial.logged["gradient_norm"], *trial.loss_gradients.values()
        if all(gradient.isfinite().all() for gradient in gradients):
            break
    return trial


def _run_once(passes: Passes, state: TrainingState, batch: FlowBatch, scalars: StepScalars) -> Trial:
    probed = passes.probe(batch, scalars)
    loss_gradients = {name: _as_vector(state.trained, of_loss) for name, of_loss in probed.items()}
    before = _weight_vectors(state)
    logged = {name: value.clone() for name, value in passes.step(batch, scalars).row.logged.items()}
    changes = {name: after - before[name] for name, after in _weight_vectors(state).items()}
    parts: dict[str, list[nn.Parameter]] = {}
    for name, weight in state.model.named_parameters():
        if weight.requires_grad:
            parts.setdefault(name.partition(".")[0], []).append(weight)
    gradients = {name: _as_vector(part, [weight.grad for weight in part]) for name, part in parts.items()}
    return Trial(logged, loss_gradients, gradients, changes)


def _as_vector(weights: list[nn.Parameter], gradients: Gradients) -> Tensor:
    pairs = zip(weights, gradients, strict=True)
    parts = [torch.zeros_like(weight) if gradient is None else gradient for weight, gradient in pairs]
    return torch.cat([part.flatten() for part in parts])


def _weight_vectors(state: TrainingState) -> dict[str, Tensor]:
    """Return the trained weights and their average, in the order of `Trial.gradients`."""
    names = [name for name, weight in state.model.named_parameters() if weight.requires_grad]
    return {
        part: torch.cat([model.get_parameter(name).detach().flatten() for name in names])
        for part, model in (("weights", state.model), ("average", state.average))
        if model is not None
    }


def describe_difference(fast: Trial, eager: Trial) -> str:
    """Name the first result in which two trials differ by more than rounding, or return an empty string."""
    for name, difference, tolerance in relative_differences(fast, eager):
        if not difference <= tolerance:
            return f"its {name} differs from the eager step's by {difference:.1%}"
    return ""


def relative_differences(fast: Trial, eager: Trial) -> Iterator[tuple[str, float, float]]:
    """Yield the name of each result, its difference relative to the eager one, and the tolerance."""
    # Each loss comes before the sums that contain it, so that a message names the cause.
    for name, expected in reversed(eager.logged.items()):
        is_loss = name != "gradient_norm" and not name.endswith("_kept_frac")
        tolerance = VALUE_TOLERANCE if is_loss else GRADIENT_TOLERANCE
        yield name, _relative_difference(fast.logged[name], expected), tolerance
    for name, expected in eager.loss_gradients.items():
        difference = _relative_difference(fast.loss_gradients[name], expected)
        yield f"gradient of {name}", difference, TERM_GRADIENT_TOLERANCE
    for name, expected in eager.gradients.items():
        yield f"gradient in {name}", _relative_difference(fast.gradients[name], expected), GRADIENT_TOLERANCE
    # AdamW moves a weight even if its gradient is only rounding noise, so each change counts by its effect.
    gradient = torch.cat(list(eager.gradients.values()))
    for name, expected in eager.changes.items():
        difference = _relative_difference(gradient * fast.changes[name], gradient * expected)
        yield f"update of the {name}", difference, GRADIENT_TOLERANCE


def _relative_difference(found: Tensor, expected: Tensor) -> float:
    return float((found - expected).norm() / expected.norm().clamp(min=torch.finfo(expected.dtype).tiny))


@contextmanager
def undoing_steps(state: TrainingState) -> Iterator[None]:
    """Undo the steps of a `with` block. The tensors stay the same objects, because a graph refers to them."""
    whole, rate = state.whole, state.optimizer.param_groups[0]["lr"]
    scaler = state.scaler.state_dict()
    stepped = set(state.optimizer.state)
    moments = [tensor for of_weight in state.optimizer.state.values() for tensor in of_weight.values()]
    try:
        with keeping_buffers(state.model), keeping_values([*state.learned_tensors(), *moments]):
            yield
    finally:
        for weight in state.optimizer.state.keys() - stepped:
            for tensor in state.optimizer.state[weight].values():
                tensor.zero_()
        state.scaler.load_state_dict(scaler)
        if state.scaler.is_enabled():  # Its state lacks the stage in which an error may have left it.
            state.scaler._per_optimizer_states.clear()
        set_rate(state.optimizer, rate)
        state.whole = whole
