"""Trial passes that find the losses whose gradient is not finite, or unfit for a share."""

from collections.abc import Iterator
from contextlib import contextmanager
from dataclasses import replace

import torch
from torch import nn

from semraft.config import RunConfig
from semraft.losses.auxiliary_term import PASSES
from semraft.losses.objective import Objective
from semraft.losses.shares import FLOW, gradients_of, never_acting, require_shared_parameters
from semraft.losses.terms import TERMS
from semraft.ops.kernels.backends import cudnn_benchmark
from semraft.sample import FlowBatch
from semraft.system.notices import option
from semraft.training.micro_batches import explain_out_of_memory, split_batch
from semraft.training.state import TrainingState
from semraft.training.step import StepResult, predict, select_loss_function
from semraft.training.trials import keeping_buffers, seeded_step

EPSILON_ADVICE = "add an epsilon inside each root, power, logarithm and divisor, also at masked pixels"


@contextmanager
def trial_pass(state: TrainingState, batch: FlowBatch, config: RunConfig) -> Iterator[None]:
    """Let a `with` block run the network as the next step would, and restore its buffers afterwards."""
    model = state.model.train()
    device = batch.image1.device
    model.zero_grad(set_to_none=True)
    try:
        with (
            cudnn_benchmark(),  # The steps would keep the algorithms that cuDNN selects here.
            explain_out_of_memory(config, device),
            seeded_step(config.seed, state.step, device),
            keeping_buffers(model),
        ):
            yield
    finally:
        model.zero_grad(set_to_none=True)


def has_finite_gradient(model: nn.Module) -> bool:
    """Return whether the gradients that the parameters hold are finite."""
    return all(
        parameter.grad.isfinite().all() for parameter in model.parameters() if parameter.grad is not None
    )


def describe_singular_loss(state: TrainingState, batch: FlowBatch, config: RunConfig) -> str:
    """Name the terms whose gradient on a batch is not finite at any scale, or return an empty string.

    If the flow loss has such a gradient, the network is named. All processes must call this together.
    """
    scalars = [FLOW, *(TERMS[chosen.name].scalar for chosen in config.loss.terms)]
    singular = set()
    has_overflow = False
    # Each loss gets its own graph, because a plugin's may allow only one backward pass.
    for scalar in scalars:
        with trial_pass(state, batch, config):
            for part in split_batch(batch, config.optim):
                values = trial_losses(state, part, config).values.get(scalar)
                if values is not None and values.requires_grad:
                    has_overflow |= scalar == FLOW and not values.isfinite().all()
                    # Times zero, a large derivative cannot overflow, whereas an infinite one becomes NaN.
                    torch.autograd.backward(0 * values.sum())
            if not has_finite_gradient(state.model):
                singular.add(scalar)
    if has_overflow or not singular:
        return ""
    if FLOW in singular:
        return f"network {state.model.arch!r}"
    names = [repr(chosen.name) for chosen in config.loss.terms if TERMS[chosen.name].scalar in singular]
    return f"loss term {' and '.join(names)}"


def describe_failed_step(
    state: TrainingState, result: StepResult, batch: FlowBatch, config: RunConfig
) -> str:
    """Explain a step whose loss or gradient is not finite. All processes must call this together."""
    logged = result.row.logged
    non_finite_losses = [name for name in result.losses.values if not logged[name].isfinite().all()]
    quantity = "gradient"
    has_only_head_rate = config.model.has_frozen_flow and config.optim.head_lr
    rate = option("optim.head_lr" if has_only_head_rate else "optim.learning_rate")
    advice = f"the last checkpoint is intact; start a new run with a lower {rate}"
    if result.step == config.start_step + 1:
        advice = f"are still the initial ones; check them, the loss terms and {option('precision')}"
    if state.has_other_code and (culprit := describe_singular_loss(state, batch, config)):
        quantity = f"gradient of {culprit}"
        advice = f"the last checkpoint is intact; {EPSILON_ADVICE}"
    if non_finite_losses:
        quantity = f"loss {' and '.join(non_finite_losses)}"
    if result.row.pulse["total_loss"].isfinite() and not logged["total_loss"].isfinite():
        quantity = "loss of another process"
    place = f"step {result.step}, samples {', '.join(batch.ids)}"
    return f"{quantity} not finite at {place}: the weights were not updated and {advice}"


def try_shares(state: TrainingState, batch: FlowBatch, config: RunConfig) -> None:
    """Raise a ValueError if a new run has a term with a `share` that trains no parameter of the flow loss."""
    idle = never_acting(config.loss, config.optim.steps)
    shares = [chosen for chosen in config.loss.terms if chosen.share is not None and chosen.name not in idle]
    # Only a head can have parameters that the flow loss does not depend on.
    doubtful = [chosen.name for chosen in shares if not PASSES.issuperset(TERMS[chosen.name].heads)]
    if state.step > config.start_step or not doubtful or config.model.has_frozen_flow:
        return
    trained = state.trained
    with trial_pass(state, batch, config):
        values = trial_losses(state, split_batch(batch, config.optim)[0], config).values
        of_flow = gradients_of(values[FLOW].sum(), trained)
        for name in doubtful:
            require_shared_parameters(name, of_flow, gradients_of(values[TERMS[name].scalar].sum(), trained))


def trial_losses(state: TrainingState, batch: FlowBatch, config: RunConfig) -> Objective:
    """Compute the losses of a batch inside `trial_pass`."""
    unwrapped = replace(state, network=state.model)  # A trial exchanges no gradients.
    return select_loss_function(config)(predict(unwrapped, batch, config), batch, config.loss)
