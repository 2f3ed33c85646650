"""One training step: the forward pass, the losses, the backward pass and the weight update."""

import random
import time
from collections.abc import Callable, Iterator, Mapping
from contextlib import contextmanager, nullcontext

import numpy as np
import torch
from jaxtyping import Bool, Float
from torch import Tensor, nn
from torch.profiler import record_function

from semraft import runtime
from semraft.config import LossConfig, RunConfig
from semraft.distributed import StopReason, TrainingFailed, largest_over_processes, process_count
from semraft.kernels.conv2d import autocast, exact_float32, one_size
from semraft.losses.gradient_surgery import (
    Gradients,
    StepGradients,
    batch_gradients,
    combine,
    flow_gradient,
    term_gradients,
)
from semraft.losses.objective import Objective, is_measured, objective
from semraft.losses.reduction import refinement_sum
from semraft.losses.shares import NoGradient, measure_shares
from semraft.models.network import FlowNetwork
from semraft.sample import FlowBatch, Prediction
from semraft.training.auxiliary_passes import add_passes
from semraft.training.optim import average_decay, move_average
from semraft.training.state import TrainingState
from semraft.training.step_result import StepResult

LossFunction = Callable[[Prediction, FlowBatch, LossConfig, Mapping[str, float]], Objective]
_STEPS = 5  # Separates this random stream from the streams of the loader and the auxiliary passes.


class NoShare(TrainingFailed):
    """Raised when the gradient-norm ratio (`share`) of a loss term cannot be measured."""


@one_size()
def training_step(
    state: TrainingState,
    batch: FlowBatch,
    config: RunConfig,
    separate_terms: bool = False,
    own_ending: Callable[[], StopReason] = lambda: StopReason.NONE,
    loss_function: LossFunction | None = None,
) -> StepResult:
    """Train on one batch. No weights are updated if the loss or gradient of any process is not finite.

    Args:
        state: The state of the run, which is updated in place.
        batch: This process's part of the batch.
        config: The run's configuration, with every `auto` resolved.
        separate_terms: Also compute the gradient of each term, with one backward pass per term.
        own_ending: Called just before the update. Returns this process's reason to stop, if any.
        loss_function: A replacement for `objective`.
    """
    weights = state.term_weights.at(state.step + 1, config)
    # Only a plugin may draw from the global generators. Seeding them makes its dropout resume exactly.
    with seeded_step(config.seed, state.step, batch.image1.device) if state.plugins else nullcontext():
        prediction = predict(state, batch, config)
        losses = (loss_function or objective)(prediction, batch, config.loss, weights)
    with exact_float32(batch.image1.device):
        measured = measure_due_shares(losses, state, config)
        gradients = backward(losses, weights, state, config, separate_terms and state.can_separate_terms)
    ending = agreed_ending(own_ending(), is_finite(losses, gradients, state))
    result = StepResult(
        step=state.step + 1,
        prediction=prediction.detached(),
        losses=losses.detached(),
        weights=weights,
        log_variances=state.term_weights.known_log_variances(),
        measured=measured,
        gradients=gradients,
        ending=ending,
    )
    if ending is not StopReason.NOT_FINITE:
        move_weights(state, result, config)
    return result


@contextmanager
def seeded_step(seed: int, step: int, device: torch.device) -> Iterator[None]:
    """Seed the global generators of PyTorch, NumPy and Python from (seed, step, rank), then restore them."""
    rank = torch.distributed.get_rank() if process_count() > 1 else 0
    number = int(np.random.SeedSequence([seed, step, rank, _STEPS]).generate_state(1)[0])
    gpus = [device] if device.type == "cuda" else []
    # A plugin may draw from NumPy's legacy generator, and its run must still resume exactly.
    python_state, numpy_state = random.getstate(), np.random.get_state()  # noqa: NPY002
    with torch.random.fork_rng(devices=gpus):
        torch.default_generator.manual_seed(number)
        for gpu in gpus:
            with torch.cuda.device(gpu):
                torch.cuda.manual_seed(number)
        random.seed(number)
        np.random.seed(number)  # noqa: NPY002
        try:
            yield
        finally:
            random.setstate(python_state)
            np.random.set_state(numpy_state)  # noqa: NPY002


def predict(state: TrainingState, batch: FlowBatch, config: RunConfig) -> Prediction:
    """Run the network on a batch in the run's precision, including the extra passes that loss terms need."""
    assert config.precision != "auto"
    precise = autocast(batch.image1.device, config.precision)
    with record_function("network forward"), precise:
        prediction: Prediction = state.network(
            batch.image1, batch.image2, config.num_updates, labels1=batch.labels1, labels2=batch.labels2
        )
    if state.has_auxiliary_passes:
        add_passes(prediction, state.model, batch, config, state.step + 1)
    return prediction


def measure_due_shares(losses: Objective, state: TrainingState, config: RunConfig) -> dict[str, float]:
    """Measure the gradient-norm ratios of the terms that are scheduled for this step (see `measure_shares`).

    Raises:
        NoShare: A term has no gradient to measure.
    """
    if not any(is_measured(chosen, state.step + 1) for chosen in config.loss.terms):
        return {}  # Avoid `get_scale`, which synchronizes with the device.
    trained = [parameter for parameter in state.model.parameters() if parameter.requires_grad]
    try:
        return measure_shares(
            state.term_weights, losses, trained, config.loss, state.step + 1, state.scaler.get_scale()
        )
    except NoGradient as error:
        raise NoShare(str(error)) from error


def backward(
    losses: Objective,
    weights: dict[str, float],
    state: TrainingState,
    config: RunConfig,
    separate_terms: bool,
) -> StepGradients:
    """Compute and clip the gradients of all trainable parameters, and return the per-loss components."""
    trained = [parameter for parameter in state.model.parameters() if parameter.requires_grad]
    scale, device = state.scaler.scale, losses.total.device
    is_plain, started = not config.loss.has_surgery, _now(device) if separate_terms else 0.0
    flow: Gradients = ()
    terms: dict[str, Gradients] = {}
    kept_frac: dict[str, Float[Tensor, ""]] = {}
    loss_scale, separation_s = None, 0.0
    if separate_terms or not is_plain:
        with record_function("terms apart"):
            terms = term_gradients(losses, weights, trained, config.loss, scale)
    if separate_terms:
        loss_scale, separation_s = scale(torch.ones((), device=device)), _now(device) - started
    state.optimizer.zero_grad(set_to_none=True)
    if is_plain:
        with record_function("network backward"):
            torch.autograd.backward(scale(losses.total + zero_gradient_for_idle_heads(state.model)))
        if separate_terms:
            flow = flow_gradient([parameter.grad for parameter in trained], terms)
    else:
        with record_function("network backward"):
            flow_loss = refinement_sum(losses.values["flow_loss"], config.loss.gamma)
            flow = batch_gradients(scale(flow_loss), trained)
        total, kept_frac = combine(flow, terms, config.loss)
        for parameter, gradient in zip(trained, total, strict=True):
            parameter.grad = None if gradient is None else _with_strides_of(parameter, gradient)
        for parameter in state.model.optional_parameters():
            parameter.grad = torch.zeros_like(parameter) if parameter.grad is None else parameter.grad
    with record_function("optimiser"):
        state.scaler.unscale_(state.optimizer)
        norm = clip(state.model, config.optim.clip_norm)
    return StepGradients(
        flow=flow,
        terms=terms,
        kept_frac=kept_frac,
        loss_scale=loss_scale,
        separation_s=separation_s if is_plain else 0.0,
        norm=norm,
    )


def _with_strides_of(parameter: Tensor, gradient: Tensor) -> Tensor:
    """Give a gradient the strides of its parameter, which CUDA's fused AdamW requires.

    `backward()` does this itself, but `torch.autograd.grad` returns the layout of the convolution.
    """
    return (
        gradient if gradient.stride() == parameter.stride() else torch.empty_like(parameter).copy_(gradient)
    )


def zero_gradient_for_idle_heads(model: FlowNetwork) -> Float[Tensor, ""]:
    """Return a zero-valued loss that depends on every trainable head, so that each head gets a gradient.

    A head whose terms have weight 0 would otherwise have no gradient, and distributed training would wait for
    it. A single process needs this too: AdamW skips a parameter without a gradient but decays one with a zero
    gradient, so the result would depend on the number of processes.
    """
    heads = [0 * parameter.sum() for parameter in model.optional_parameters()]
    return torch.stack(heads).sum() if heads else torch.zeros(())


def clip(model: nn.Module, clip_norm: float) -> Float[Tensor, ""]:
    """Clip the gradient to `clip_norm` (0 disables clipping), and return its norm before clipping."""
    return torch.nn.utils.clip_grad_norm_(model.parameters(), clip_norm if clip_norm > 0 else float("inf"))


def move_weights(state: TrainingState, result: StepResult, config: RunConfig) -> None:
    """Update the weights with the current gradients."""
    state.term_weights.learn(result.losses, result.weights, config.loss)
    with record_function("optimiser"):
        for group in state.optimizer.param_groups:
            group["lr"] = config.optim.rate_at(state.step)
        state.step += 1  # From here on, `go_back` cannot restore the previous step.
        state.scaler.step(state.optimizer)
        state.scaler.update()
        if state.average is not None:
            decay = average_decay(state.step, config.optim, given=bool(config.model.weights))
            move_average(state.average, state.model, decay)


def is_finite(losses: Objective, gradients: StepGradients, state: TrainingState) -> Bool[Tensor, ""]:
    """Check that the loss and the gradient are finite. A gradient scaler checks the gradient itself."""
    total = losses.total if state.scaler.is_enabled() else losses.total + gradients.norm
    return total.isfinite()


def agreed_ending(own: StopReason, finite: Bool[Tensor, ""]) -> StopReason:
    """Return the most severe stop reason of all processes. Each reports `own`, or NOT_FINITE.

    One number is exchanged and read, which synchronizes with the device.
    """
    gravest = torch.where(finite, float(own), float(StopReason.NOT_FINITE))
    return StopReason(int(largest_over_processes(gravest)))


def _now(device: torch.device) -> float:
    """Wait for the device, and return the time in seconds."""
    runtime.synchronize(device)
    return time.perf_counter()
