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
from semraft.ops.classes import CLASSES
from semraft.ops.kernels.backends import autocast, cudnn_benchmark, exact_float32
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
    explain_out_of_memory,
    micro_batch_losses,
    split_batch,
    sync_gradients,
)
from semraft.training.optim import average_decay, move_average
from semraft.training.state import TrainingState
from semraft.training.step_result import StepResult

_STEP_STREAM_ID = 5  # Separates this random stream from the streams of the loader and the auxiliary passes.


@cudnn_benchmark()
def training_step(
    state: TrainingState,
    batch: FlowBatch,
    config: RunConfig,
    separate_terms: bool = False,
    local_stop_reason: Callable[[], StopReason] = lambda: StopReason.NONE,
    loss_function: LossFunction | None = None,
) -> StepResult:
    """Train on one batch. No weights are updated if the loss or gradient of any process is not finite.

    Args:
        state: The state of the run, which is updated in place.
        batch: This process's part of the batch.
        config: The run's configuration, with every `auto` resolved.
        separate_terms: Also compute the gradient of each term, with one backward pass per term.
        local_stop_reason: Called just before the update. It returns this process's reason to stop, if any.
        loss_function: A replacement for `objective`.
    """
    term_weights = state.term_weights.at(state.step + 1, config)
    device = batch.image1.device
    compute_losses = loss_function or select_loss_function(config)
    micro_batches = split_batch(batch, config.optim)
    sums = GradientSums(state, config, term_weights, separate_terms and state.can_separate_terms)
    # Only other code may draw from the global generators. Seeding them makes its dropout resume exactly.
    generators = seeded_step(config.seed, state.step, device) if state.has_other_code else nullcontext()

    # This is a function, so that the graph of one micro-batch is freed before the next one is built.
    def forward_and_backward(
        micro_batch: FlowBatch, pixel_counts: Counts | None
    ) -> tuple[Prediction, Objective]:
        with sync_gradients(state.network, is_last=micro_batch is micro_batches[-1]):
            # 1. Run the forward pass.
            prediction = predict(state, micro_batch, config)

            # 2. Compute the losses, weighted by this micro-batch's fraction of the batch.
            evaluate_losses = partial(compute_losses, prediction, micro_batch, config.loss, term_weights)
            losses = micro_batch_losses(evaluate_losses, len(micro_batch.ids) / len(batch.ids), pixel_counts)

            # 3. Run the backward pass.
            with exact_float32(device):
                sums.add_calibration_gradients(losses)
                sums.backward(losses)
        return prediction.detached(), losses.detached()

    with explain_out_of_memory(config, device), generators:
        pixel_counts = (
            _count_batch_pixels(sums, micro_batches, compute_losses) if len(micro_batches) > 1 else None
        )
        state.optimizer.zero_grad(set_to_none=True)
        outputs = [forward_and_backward(micro_batch, pixel_counts) for micro_batch in micro_batches]
        prediction = join_predictions([prediction for prediction, _ in outputs])
        losses = add_losses([losses for _, losses in outputs])
        del outputs  # The joined prediction is a copy, and the update needs the memory.

    # 4. Clip the gradient of the whole batch.
    with exact_float32(device):
        calibrated_weights = sums.calibrate_term_weights()
        sums.combine_terms()
        gradient_norm = clip_gradients(state, config.optim.clip_norm)
    gradients = sums.components(gradient_norm)

    # 5. Update the weights, if the loss and the gradient are finite in every process.
    stop_reason = agree_on_stop_reason(local_stop_reason(), is_finite(losses, gradients, state))
    result = StepResult(
        step=state.step + 1,
        prediction=prediction,
        losses=losses,
        weights=term_weights,
        log_variances=state.term_weights.known_log_variances(),
        measured=calibrated_weights,
        gradients=gradients,
        ending=stop_reason,
    )
    if stop_reason is not StopReason.NOT_FINITE:
        update_weights(state, result, config)
    return result


def select_loss_function(config: RunConfig) -> Callable[..., Objective]:
    """Return the function that computes a run's losses. With frozen flow it omits the flow loss."""
    return partial(objective, with_flow_loss=False) if config.model.has_frozen_flow else objective


def _count_batch_pixels(
    sums: GradientSums, micro_batches: Sequence[FlowBatch], loss_function: LossFunction
) -> Counts:
    """Count the pixels of every loss in all micro-batches, with a forward pass only if a mask needs one."""
    config = sums.config
    needs_network = counts_need_network(config.loss)
    state = replace(sums.state, network=sums.state.model)  # This pass exchanges no gradients.
    num_classes = len(state.model.class_list or CLASSES)

    def evaluate(micro_batch: FlowBatch) -> Objective:
        prediction = (
            predict(state, micro_batch, config)
            if needs_network
            else blank_prediction(micro_batch, num_classes)
        )
        return loss_function(prediction, micro_batch, config.loss, sums.weights)

    with FrozenRunningStats(state.model):
        return count_pixels(partial(evaluate, micro_batch) for micro_batch in micro_batches)


@contextmanager
def seeded_step(seed: int, step: int, device: torch.device) -> Iterator[None]:
    """Seed the global generators of PyTorch, NumPy and Python from (seed, step, rank), then restore them."""
    rank = torch.distributed.get_rank() if process_count() > 1 else 0
    step_seed = int(np.random.SeedSequence([seed, step, rank, _STEP_STREAM_ID]).generate_state(1)[0])
    gpus = [device] if device.type == "cuda" else []
    # A plugin may draw from NumPy's legacy generator, and its run must still resume exactly.
    python_state, numpy_state = random.getstate(), np.random.get_state()  # noqa: NPY002
    with torch.random.fork_rng(devices=gpus):
        torch.default_generator.manual_seed(step_seed)
        for gpu in gpus:
            with torch.cuda.device(gpu):
                torch.cuda.manual_seed(step_seed)
        random.seed(step_seed)
        np.random.seed(step_seed)  # noqa: NPY002
        try:
            yield
        finally:
            random.setstate(python_state)
            np.random.set_state(numpy_state)  # noqa: NPY002


def predict(state: TrainingState, batch: FlowBatch, config: RunConfig) -> Prediction:
    """Run the network on a batch in the run's precision, including the extra passes that loss terms need."""
    assert config.precision != "auto"
    mixed_precision = autocast(batch.image1.device, config.precision)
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


def agree_on_stop_reason(local_reason: StopReason, finite: Bool[Tensor, ""]) -> StopReason:
    """Return the most severe stop reason of all processes. Each reports `local_reason`, or NOT_FINITE.

    One number is exchanged and read, which synchronizes with the device.
    """
    severity = torch.where(finite, float(local_reason), float(StopReason.NOT_FINITE))
    return StopReason(int(largest_over_processes(severity)))
