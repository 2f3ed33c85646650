"""One training step: the forward pass, the losses, the backward pass, the clipping and the weight update.

`examples/train_v1.py` has the same step without micro-batches, several processes and monitoring.
"""

import random
from collections.abc import Callable, Iterator, Sequence
from contextlib import contextmanager, nullcontext
from dataclasses import replace
from functools import partial

import numpy as np
import torch
from jaxtyping import Bool
from torch import Tensor
from torch.profiler import record_function

from semraft.config import RunConfig
from semraft.distributed import StopReason, largest_over_processes, process_count
from semraft.losses.gradient_surgery import StepGradients
from semraft.losses.objective import Objective, objective
from semraft.losses.pixel_counts import Counts
from semraft.models.memory import FrozenRunningStats
from semraft.models.network import get_class_list
from semraft.ops.classes import CLASSES
from semraft.ops.kernels.conv2d import autocast, exact_float32, one_size
from semraft.sample import FlowBatch, Prediction, join_predictions
from semraft.training.auxiliary_passes import add_passes
from semraft.training.gradient_sums import GradientSums, clip_gradients
from semraft.training.head_training import needs_flow, needs_frame2, supervised_heads
from semraft.training.micro_batches import (
    LossFunction,
    add_losses,
    blank_prediction,
    count_pixels,
    counts_need_network,
    exchanging_gradients,
    explaining_full_memory,
    part_of_losses,
    split_batch,
)
from semraft.training.optim import average_decay, move_average
from semraft.training.state import TrainingState
from semraft.training.step_result import StepResult

_STEPS = 5  # Separates this random stream from the streams of the loader and the auxiliary passes.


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
    device = batch.image1.device
    compute_losses = loss_function or loss_function_of(config)
    parts = split_batch(batch, config.optim)
    sums = GradientSums(state, config, weights, separate_terms and state.can_separate_terms)
    # Only a plugin may draw from the global generators. Seeding them makes its dropout resume exactly.
    seeded = seeded_step(config.seed, state.step, device) if state.plugins else nullcontext()

    # This is a function, so that the graph of one micro-batch is freed before the next one is built.
    def forward_and_backward(part: FlowBatch, pixel_counts: Counts | None) -> tuple[Prediction, Objective]:
        with exchanging_gradients(state.network, is_last=part is parts[-1]):
            # 1. Run the forward pass.
            prediction = predict(state, part, config)

            # 2. Compute the losses, weighted by this micro-batch's fraction of the batch.
            losses_of = partial(compute_losses, prediction, part, config.loss, weights)
            losses = part_of_losses(losses_of, len(part.ids) / len(batch.ids), pixel_counts)

            # 3. Run the backward pass.
            with exact_float32(device):
                sums.add_shares(losses)
                sums.backward(losses)
        return prediction.detached(), losses.detached()

    with explaining_full_memory(config, device), seeded:
        pixel_counts = _total_counts(sums, parts, compute_losses) if len(parts) > 1 else None
        state.optimizer.zero_grad(set_to_none=True)
        outputs = [forward_and_backward(part, pixel_counts) for part in parts]
        prediction = join_predictions([prediction for prediction, _ in outputs])
        losses = add_losses([losses for _, losses in outputs])
        del outputs  # The joined prediction is a copy, and the update needs the memory.

    # 4. Clip the gradient of the whole batch.
    with exact_float32(device):
        measured = sums.finish_shares()
        sums.combine_terms()
        norm = clip_gradients(state, config.optim.clip_norm)
    gradients = sums.components(norm)

    # 5. Update the weights, if the loss and the gradient are finite in every process.
    ending = agreed_ending(own_ending(), is_finite(losses, gradients, state))
    result = StepResult(
        step=state.step + 1,
        prediction=prediction,
        losses=losses,
        weights=weights,
        log_variances=state.term_weights.known_log_variances(),
        measured=measured,
        gradients=gradients,
        ending=ending,
    )
    if ending is not StopReason.NOT_FINITE:
        update_weights(state, result, config)
    return result


def loss_function_of(config: RunConfig) -> Callable[..., Objective]:
    """Return the function that computes a run's losses. With frozen flow it omits the flow loss."""
    return partial(objective, with_flow_loss=False) if config.model.has_frozen_flow else objective


def _total_counts(sums: GradientSums, parts: Sequence[FlowBatch], loss_function: LossFunction) -> Counts:
    """Count the pixels of every loss in all micro-batches, with a forward pass only if a mask needs one."""
    config = sums.config
    needs_network = counts_need_network(config.loss)
    unwrapped = replace(sums.state, network=sums.state.model)  # This pass exchanges no gradients.
    num_classes = len(get_class_list(unwrapped.model) or CLASSES)

    def evaluate(part: FlowBatch) -> Objective:
        prediction = (
            predict(unwrapped, part, config) if needs_network else blank_prediction(part, num_classes)
        )
        return loss_function(prediction, part, config.loss, sums.weights)

    with FrozenRunningStats(unwrapped.model):
        return count_pixels(partial(evaluate, part) for part in parts)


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
    if state.has_auxiliary_passes:
        add_passes(prediction, state.model, batch, config, state.step + 1)
    return prediction


def update_weights(state: TrainingState, result: StepResult, config: RunConfig) -> None:
    """Update the weights with the current gradients."""
    state.term_weights.learn(result.losses, result.weights, config.loss)
    with record_function("optimiser"):
        for group in state.optimizer.param_groups:
            group["lr"] = config.optim.rate_at(state.step) * group.get("rate_factor", 1)
        state.step += 1  # From here on, `go_back` cannot restore the previous step.
        state.scaler.step(state.optimizer)
        state.scaler.update()
        if state.average is not None:
            decay = average_decay(state.step, config.optim, given=bool(config.model.weights))
            move_average(state.average, state.model, decay)
    if untrained := state.model.untrained_heads:
        trained = supervised_heads(config, result.weights)
        state.model.untrained_heads = tuple(head for head in untrained if head not in trained)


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
