"""The batches and the step of a run with injected faults or with the bugs of the original study's code."""

from collections.abc import Mapping
from contextlib import ExitStack
from dataclasses import replace
from functools import partial

import torch
from torch import Tensor

from semraft.config import LossConfig, RunConfig, TermConfig
from semraft.config.architectures import ARCHITECTURES
from semraft.losses.objective import Objective
from semraft.models.raft import RAFT
from semraft.models.sea_raft import SeaRAFT
from semraft.sample import FlowBatch, Prediction
from semraft.system.notices import option, warn
from semraft.training.fast_step import FastStep
from semraft.training.faults.as_it_was import objective_as_it_was, resize_as_it_was
from semraft.training.faults.fault_config import (
    HALF_SOFTMAX,
    OF_UPSAMPLING,
    UNSCALED_MASK,
    FaultConfig,
    fault_of,
)
from semraft.training.faults.faulty_batches import faulty_batches
from semraft.training.faults.half_softmax import (
    require_convex_upsampling,
    upsample_with_half_softmax,
    upsampling_with,
)
from semraft.training.faults.unscaled_mask import require_mask_head, without_factor
from semraft.training.micro_batches import LossFunction
from semraft.training.request import RunRequest
from semraft.training.state import TrainingState
from semraft.training.step import StepResult, select_loss_function, training_step

TIMES_THE_RATE = 30
V1_WEIGHTS = {"v1-weight": 20.0, "v1-constant": 5.0}
OF_WHOLE_BATCH = {"broadcast-flow-mask", "v1-broadcast-mask", "v1-mean-all"}
"""The alterations whose losses cannot be computed from micro-batches."""


def with_alterations(request: RunRequest) -> RunRequest:
    """Return a request whose batches and step have the alterations in `config.altered`.

    Raises:
        ValueError: An alteration is unknown or cannot be applied to this run.
    """
    config, resume = request.config, request.resume
    altered, fault = frozenset(config.altered), fault_of(config.altered)
    learnt = config.model.conditioning == "truth" or "segmentation" in {t.name for t in config.loss.terms}
    if "grey-labels" in altered and learnt:
        raise ValueError(
            f"{option('altered', 'grey-labels')} creates invalid classes: use a run that does not learn "
            "classes"
        )
    if fault.kind == "half-overflow" and config.model.arch not in ("auto", *ARCHITECTURES):
        raise ValueError(
            f"{option('altered', 'half-overflow')} needs a RAFT, but the network is {config.model.arch}"
        )
    if "broadcast-flow-mask" in altered and config.loss.flow == "laplace-mixture":
        raise ValueError(
            f"{option('altered', 'broadcast-flow-mask')} alters the L1 loss: pass {option('loss.flow', 'l1')}"
        )
    if config.optim.micro_batch and (of_batch := sorted(altered & OF_WHOLE_BATCH)):
        raise ValueError(
            f"{option('altered', of_batch[0])} is defined on the whole batch: remove "
            f"{option('optim.micro_batch')}"
        )
    if HALF_SOFTMAX in altered and not resume:  # The initial weights of a begun run may be gone.
        require_convex_upsampling(config.model)
    if UNSCALED_MASK in altered and not resume:
        require_mask_head(config.model)
    if fault.step > config.optim.steps:
        warn(
            f"the fault {fault.kind} starts at step {fault.step}, but the run ends at step "
            f"{config.optim.steps}. Give an earlier step with {option('altered', f'{fault.kind}@STEP')}."
        )
    open_batches = partial(faulty_batches, fault, resized=partial(resize_as_it_was, altered))
    return replace(request, open_batches=open_batches, step=partial(altered_step, altered, fault))


def draw_seed(config: RunConfig) -> int:
    """Return the seed for the sample order and the augmentation."""
    return 0 if "fixed-draws" in config.altered else config.seed


def altered_step(
    altered: frozenset[str],
    fault: FaultConfig,
    state: TrainingState,
    batch: FlowBatch,
    config: RunConfig,
    separate_terms: bool = False,
    fast_step: FastStep | None = None,
) -> StepResult:
    """Run `training_step` with the run's alterations."""
    losses = partial(objective_as_it_was, altered) if altered.difference(OF_UPSAMPLING) else None
    if fault.kind == "normalization" and state.step + 1 >= fault.step:
        losses = partial(_over_all_pixels, losses or select_loss_function(config))
    config = inject(fault, config, state)
    with ExitStack() as held:
        if HALF_SOFTMAX in altered:
            held.enter_context(upsampling_with(state.model, upsample_with_half_softmax))
        if UNSCALED_MASK in altered:
            held.enter_context(without_factor(state))
        return training_step(state, batch, config, separate_terms, fast_step, losses)


def inject(fault: FaultConfig, config: RunConfig, state: TrainingState) -> RunConfig:
    """Inject a fault into the next step, and return the configuration for that step.

    A fault that the configuration cannot express modifies the model or optimizer in `state` when it starts.
    """
    step, loss, optim = state.step + 1, config.loss, config.optim
    if step < fault.step:
        return config
    if fault.kind == "learning-rate":
        optim = replace(optim, learning_rate=TIMES_THE_RATE * optim.learning_rate)
    elif fault.kind == "no-clipping":
        optim = replace(optim, clip_norm=0.0)
    elif fault.kind in V1_WEIGHTS:
        heavy = TermConfig(name="semantic-v1", weight=V1_WEIGHTS[fault.kind])
        loss = replace(loss, terms=tuple(heavy if term.name == heavy.name else term for term in loss.terms))
    elif fault.kind == "optimizer-restart" and step == fault.step:
        state.optimizer.state.clear()
    elif fault.kind == "batch-norm" and state.model.batch_norm_is_frozen:
        state.model.batch_norm_is_frozen = False
        state.model.train()
    elif fault.kind == "half-overflow" and step == fault.step and isinstance(state.model, RAFT | SeaRAFT):
        state.model._altered_correlation = _through_half
    return replace(config, loss=loss, optim=optim)


def _over_all_pixels(
    compute_losses: LossFunction,
    prediction: Prediction,
    batch: FlowBatch,
    config: LossConfig,
    weights: Mapping[str, Tensor],
) -> Objective:
    """Average the flow loss over all pixels. The step's statistics keep the configured mean."""
    return compute_losses(prediction, batch, replace(config, normalize="all"), weights)


def _through_half(correlation: Tensor) -> Tensor:
    """Scale the correlations until the largest values overflow, and round them to float16."""
    factor = 2 * torch.finfo(torch.float16).max / correlation.detach().abs().amax().clamp(min=1e-6)
    return (correlation * factor).half().to(correlation.dtype)
