"""One training step: the forward pass, the losses, the backward pass, the clipping and the weight update.

`run_step` is the step itself. It reads nothing from the device, so a GPU can replay it as one graph.
`examples/train_v1.py` has the same step without micro-batches, several processes and statistics.
"""

from collections.abc import Callable, Mapping
from contextlib import nullcontext
from dataclasses import dataclass, replace
from functools import partial

import torch
from jaxtyping import Bool, Float
from torch import Tensor
from torch.profiler import record_function

from semraft.config import RunConfig
from semraft.losses.gradient_surgery import add_gradients, batch_gradients, combine
from semraft.losses.objective import Objective, objective, weighted
from semraft.losses.pixel_counts import Counts
from semraft.losses.schedules import is_measured
from semraft.losses.shares import FLOW, Gradients, loss_of, update_shares
from semraft.models.memory import FrozenRunningStats
from semraft.ops.classes import CLASSES
from semraft.ops.kernels.backends import autocast, cudnn_benchmark, exact_float32
from semraft.sample import FlowBatch, Prediction, View, join_predictions
from semraft.training.adamw import with_strides_of
from semraft.training.auxiliary_passes import add_passes, draw_step_view
from semraft.training.fast_step import FastStep
from semraft.training.head_training import learning_heads, needs_flow, needs_frame2
from semraft.training.micro_batches import (
    LossFunction,
    add_losses,
    blank_prediction,
    count_pixels,
    counts_need_network,
    explain_out_of_memory,
    micro_batch_losses,
    split_batch,
    sync_gradients,
)
from semraft.training.optim import move_average, set_rate
from semraft.training.plan import following_plan
from semraft.training.row import Row, StepOutputs, logged_statistics, pass_statistics, update_statistics
from semraft.training.scalars import StepScalars, step_scalars
from semraft.training.state import TrainingState
from semraft.training.step_trial import Passes
from semraft.training.trials import keeping_buffers, seeded_step


@dataclass(frozen=True, kw_only=True, slots=True)
class StepResult:
    """The result of `training_step`. The next step may overwrite the tensors of `StepOutputs`."""

    step: int
    """The number of the step, counted from 1."""
    prediction: Prediction
    losses: Objective
    row: Row
    measured: dict[str, float]
    """The weight of each loss term whose `share` measurement finished at this step."""
    gradients: dict[str, Gradients]
    """The weighted gradient of the flow loss and of each term, if they were asked for."""


@cudnn_benchmark()
def training_step(
    state: TrainingState,
    batch: FlowBatch,
    config: RunConfig,
    separate_terms: bool = False,
    fast_step: FastStep | None = None,
    loss_function: LossFunction | None = None,
) -> StepResult:
    """Train on one batch: compute the scalars of the step, run the probes that are due, and run the step.

    Args:
        state: The state of the run, which is updated in place.
        batch: This process's part of the batch.
        config: The run's configuration, with every `auto` resolved.
        separate_terms: Also compute the gradient of each loss, with one backward pass for each.
        fast_step: The form in which the step runs. Default: the eager one.
        loss_function: A replacement for `objective`.

    Raises:
        NoGradient: The `share` of a term cannot be measured.
    """
    step = state.step + 1
    compute_losses = loss_function or select_loss_function(config)
    weights = state.term_weights.at(step, config)
    scalars = step_scalars(config, step, weights, batch)
    eager = Passes(
        step=partial(run_step, state, config=config, compute_losses=compute_losses),
        probe=partial(probe_each_loss, state, config=config, compute_losses=compute_losses),
    )
    measured = {}
    with explain_out_of_memory(config, batch.flow.device):
        gradients = eager.probe(batch, scalars) if separate_terms else {}
        if due := [chosen.name for chosen in config.loss.terms if is_measured(chosen, step)]:
            factors = dict.fromkeys([FLOW, *due], 1.0)
            unweighted = probe_gradients(state, batch, scalars, config, compute_losses, factors)
            measured = update_shares(state.term_weights, unweighted, config.loss, step)
        outputs = fast_step.run(eager, state, batch, scalars) if fast_step else eager.step(batch, scalars)
    state.step = step
    set_rate(state.optimizer, config.optim.rate_at(step - 1))  # A checkpoint stores the rate as a number.
    if untrained := state.model.untrained_heads:
        trained = learning_heads(config, state.model, weights)
        state.model.untrained_heads = tuple(head for head in untrained if head not in trained)
    return StepResult(step=step, measured=measured, gradients=gradients, **outputs._asdict())


def run_step(
    state: TrainingState,
    batch: FlowBatch,
    scalars: StepScalars,
    config: RunConfig,
    compute_losses: LossFunction,
) -> StepOutputs:
    """Update the weights with one batch, unless its loss or gradient, or an earlier one, is not finite."""
    # 1. Run the forward pass, compute the losses and run the backward pass.
    state.optimizer.zero_grad()
    weights = state.term_weights.effective(scalars.weights, config.loss)
    factors: Mapping[str, float | Tensor] = {FLOW: 1.0, **weights} if config.loss.has_surgery else {}
    prediction, losses, gradients = run_passes(state, batch, scalars, config, compute_losses, factors)

    # 2. Limit the terms' gradients if the run has surgery, and clip their sum.
    with exact_float32(batch.flow.device):
        kept_frac = apply_surgery(state, gradients, config) if gradients else {}
        gradient_norm = clip_gradients(state, config.optim.clip_norm)
    logged = logged_statistics(state, losses, gradient_norm, kept_frac, config.loss)

    # 3. Update the weights. In float16, a gradient that has overflowed only lowers the loss scale.
    has_overflowed = ~logged["gradient_norm"].isfinite()
    state.has_failed |= ~logged["total_loss"].isfinite()
    if not state.scaler.is_enabled():
        state.has_failed |= has_overflowed
    state.term_weights.learn(logged, weights, config.loss)
    update_weights(state, scalars, is_skipped=state.has_failed | has_overflowed)
    state.term_weights.follow(logged, config.loss, state.has_failed)

    # 4. Describe the step.
    pulse = pass_statistics(prediction, losses, weights, batch, config)
    pulse |= update_statistics(state, gradient_norm)
    return StepOutputs(prediction, losses, Row(state.has_failed.clone(), logged, pulse))


def run_passes(
    state: TrainingState,
    batch: FlowBatch,
    scalars: StepScalars,
    config: RunConfig,
    compute_losses: LossFunction,
    factors: Mapping[str, float | Tensor],
) -> tuple[Prediction, Objective, dict[str, Gradients]]:
    """Pass each micro-batch forward and backward. The gradients include the loss scale.

    Without `factors`, the gradient of the total loss is added to the parameters' `grad`. Otherwise, each loss
    that they name is multiplied by its factor, and its gradient is returned.
    """
    device = batch.flow.device
    view = scalars.view_of(batch)
    weights = state.term_weights.effective(scalars.weights, config.loss)
    micro_batches = split_batch(batch, config.optim)
    gradients: dict[str, Gradients] = dict.fromkeys(factors, ())

    def evaluate_losses(prediction: Prediction, part: FlowBatch) -> Objective:
        return compute_losses(prediction, part, config.loss, weights)

    # This is a function, so that the graph of one micro-batch is freed before the next one is built.
    def forward_and_backward(part: FlowBatch, pixel_counts: Counts | None) -> tuple[Prediction, Objective]:
        with sync_gradients(state.network, is_last=part is micro_batches[-1]):
            prediction = predict(state, part, config, view)
            batch_frac = len(part.ids) / len(batch.ids)
            losses = micro_batch_losses(partial(evaluate_losses, prediction, part), batch_frac, pixel_counts)
            with exact_float32(device), record_function("network backward"):
                for name, factor in factors.items():
                    loss = state.scaler.scale(weighted(factor, loss_of(name, losses, config.loss)))
                    with nullcontext() if name == FLOW else record_function("terms apart"):
                        gradients[name] = add_gradients(gradients[name], batch_gradients(loss, state.trained))
                if not factors:
                    torch.autograd.backward(state.scaler.scale(losses.total + _zero_for_idle_heads(state)))
        return prediction.detached(), losses.detached()

    # Only other code may draw from the global generators. Seeding them makes its dropout resume exactly.
    with seeded_step(config.seed, state.step, device) if state.has_other_code else nullcontext():
        pixel_counts = None
        if len(micro_batches) > 1:
            pixel_counts = _count_batch_pixels(state, micro_batches, config, view, evaluate_losses)
        predictions, losses = zip(
            *(forward_and_backward(part, pixel_counts) for part in micro_batches), strict=True
        )
    return join_predictions(predictions), add_losses(losses), gradients


def predict(
    state: TrainingState, batch: FlowBatch, config: RunConfig, view: View | None = None
) -> Prediction:
    """Run the network on a batch in the run's precision, including the extra passes that loss terms need."""
    assert config.precision != "auto"
    mixed_precision = autocast(batch.image1.device, config.precision)
    with following_plan(state.model, state.plan):
        with record_function("network forward"), mixed_precision:
            if needs_flow(config):
                prediction: Prediction = state.network(
                    batch.image1,
                    batch.image2,
                    config.num_updates,
                    labels1=batch.labels1,
                    labels2=batch.labels2,
                    keep="last" if config.model.has_frozen_flow else "all",
                )
            else:
                image2 = batch.image2 if needs_frame2(config, batch) else batch.image1
                prediction = state.network(batch.image1, image2, with_flow=False)
        view = view or draw_step_view(config, state.step + 1, batch)
        add_passes(prediction, state.model, batch, config, view)
    return prediction


def select_loss_function(config: RunConfig) -> Callable[..., Objective]:
    """Return the function that computes a run's losses. With frozen flow it omits the flow loss."""
    return partial(objective, with_flow_loss=False) if config.model.has_frozen_flow else objective


def apply_surgery(
    state: TrainingState, gradients: Mapping[str, Gradients], config: RunConfig
) -> dict[str, Float[Tensor, ""]]:
    """Put the limited sum of the losses' gradients into `grad`, and return what remains of each term."""
    terms = {name: of_term for name, of_term in gradients.items() if name != FLOW}
    total, kept_frac = combine(gradients[FLOW], terms, config.loss)
    for parameter, gradient in zip(state.trained, total, strict=True):
        parameter.grad = None if gradient is None else with_strides_of(parameter, gradient)
    for parameter in state.model.optional_parameters():
        parameter.grad = torch.zeros_like(parameter) if parameter.grad is None else parameter.grad
    return kept_frac


def clip_gradients(state: TrainingState, clip_norm: float) -> Float[Tensor, ""]:
    """Remove the loss scale, and clip the gradient unless `clip_norm` is 0. Return its norm before that."""
    with record_function("optimiser"):
        state.scaler.unscale_(state.optimizer)  # type: ignore[arg-type]  # It reads only the groups.
        return torch.nn.utils.clip_grad_norm_(state.trained, clip_norm or float("inf"))


def update_weights(state: TrainingState, scalars: StepScalars, is_skipped: Bool[Tensor, ""]) -> None:
    """Update the weights, the loss scale and the moving average."""
    state.whole = None  # From here on, `go_back` cannot restore the previous step.
    with record_function("optimiser"):
        set_rate(state.optimizer, scalars.rate)
        state.optimizer.step(is_skipped)
        state.scaler.update()
        if state.average is not None:
            move_average(state.average, state.model, torch.where(state.has_failed, 1, scalars.decay))


def probe_each_loss(
    state: TrainingState,
    batch: FlowBatch,
    scalars: StepScalars,
    config: RunConfig,
    compute_losses: LossFunction,
) -> dict[str, Gradients]:
    """Compute the weighted gradient of each loss by itself, if the run's plugins allow that."""
    of_flow = {} if config.model.has_frozen_flow else {FLOW: 1.0}
    factors = of_flow | state.term_weights.effective(scalars.weights, config.loss)
    if not (factors and state.can_separate_terms):
        return {}
    return probe_gradients(state, batch, scalars, config, compute_losses, factors)


def probe_gradients(
    state: TrainingState,
    batch: FlowBatch,
    scalars: StepScalars,
    config: RunConfig,
    compute_losses: LossFunction,
    factors: Mapping[str, float | Tensor],
) -> dict[str, Gradients]:
    """Compute the gradients of some losses, each times its factor, in passes that change no state."""
    unwrapped = replace(state, network=state.model)  # `batch_gradients` averages over the processes itself.
    with keeping_buffers(state.model):
        *_, gradients = run_passes(unwrapped, batch, scalars, config, compute_losses, factors)
    loss_scale = state.scaler.get_scale()
    return {
        name: [None if gradient is None else gradient / loss_scale for gradient in of_loss]
        for name, of_loss in gradients.items()
    }


def _count_batch_pixels(
    state: TrainingState,
    micro_batches: list[FlowBatch],
    config: RunConfig,
    view: View,
    evaluate: Callable[[Prediction, FlowBatch], Objective],
) -> Counts:
    """Count the pixels of every loss in all micro-batches, with a forward pass only if a mask needs one."""
    unwrapped = replace(state, network=state.model)  # This pass exchanges no gradients.

    def losses_of(part: FlowBatch) -> Objective:
        if counts_need_network(config.loss):
            return evaluate(predict(unwrapped, part, config, view), part)
        return evaluate(blank_prediction(part, len(state.model.class_list or CLASSES)), part)

    with FrozenRunningStats(state.model):
        return count_pixels(partial(losses_of, part) for part in micro_batches)


def _zero_for_idle_heads(state: TrainingState) -> Float[Tensor, ""]:
    """Return a loss of 0 that depends on every trainable head, so that each head gets a gradient.

    A head whose terms have weight 0 would otherwise have no gradient, and distributed training would wait for
    it. A single process needs this too: AdamW skips a parameter without a gradient but decays one with a zero
    gradient, so the result would depend on the number of processes.
    """
    heads = [0 * parameter.sum() for parameter in state.model.optional_parameters()]
    return torch.stack(heads).sum() if heads else torch.zeros(())
