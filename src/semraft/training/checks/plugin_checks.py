"""Checks of plugins in training: a trial pass before the first step."""

from dataclasses import replace
from functools import partial

import torch

from semraft.config import RunConfig
from semraft.distributed import largest_over_processes
from semraft.evaluation.validate import Validation, network_predictor
from semraft.losses.auxiliary_term import PASSES
from semraft.losses.objective import objective
from semraft.losses.shares import gradients_of
from semraft.losses.terms import TERMS
from semraft.models.custom import CustomNetwork
from semraft.models.network import reference_tensor
from semraft.sample import FlowBatch, Prediction, join_predictions
from semraft.storage.records import DamagedFile
from semraft.storage.user_code import KINDS, CodeLocation, PluginError, report_errors
from semraft.system.notices import option, warn
from semraft.training.checks.gradient_checks import (
    EPSILON_ADVICE,
    describe_singular_loss,
    has_finite_gradient,
    trial_pass,
)
from semraft.training.micro_batches import add_losses, count_pixels, micro_batch_losses, split_batch
from semraft.training.state import TrainingState
from semraft.training.step import predict, select_loss_function
from semraft.training.trials import seeded_step

ROUNDING = 1e-4
"""The relative difference between two sums in float32 that still counts as rounding."""


def try_plugin_parts(state: TrainingState, batch: FlowBatch, config: RunConfig) -> None:
    """Run a forward and a backward pass that change nothing, if a user has written the network or a term.

    A mistake in a plugin is then reported before the run's folder is written.

    Raises:
        PluginError: A part of a plugin failed, or the trained flow or the loss has no finite gradient.
        ValueError: A loss term needs an output that the network does not return.
    """
    model = state.model
    has_only_data = all(part.startswith("dataset") for plugin in state.plugins for part in plugin["parts"])
    if has_only_data and not isinstance(model, CustomNetwork):
        return
    where = model.location if isinstance(model, CustomNetwork) else CodeLocation(state.plugins[0]["name"])
    parts = split_batch(batch, config.optim)
    with trial_pass(state, batch, config):
        _try_backward(state, parts[0], config, where)
        is_broken = torch.tensor(float(not has_finite_gradient(model)), device=batch.image1.device)
    if largest_over_processes(is_broken) and (culprit := describe_singular_loss(state, batch, config)):
        problem = f"the gradient of {culprit} is not finite on the batch of step {state.step + 1}"
        if not state.step:
            raise PluginError(f"{problem}: {EPSILON_ADVICE}")
        warn(f"{problem}: {EPSILON_ADVICE}")  # A resumed run may skip this step or be rolled back.
    if len(parts) > 1:
        with trial_pass(state, batch, config):
            _compare_micro_batches(state, batch, config)


def _try_backward(state: TrainingState, batch: FlowBatch, config: RunConfig, where: CodeLocation) -> None:
    """Run a backward pass, and find out whether the terms can be separated."""
    model = state.model
    prediction = predict(state, batch, config)
    require_outputs(prediction, model.arch, config)
    losses = select_loss_function(config)(prediction, batch, config.loss)
    total = losses.total
    is_custom = isinstance(model, CustomNetwork)
    if not config.model.has_frozen_flow and not prediction.flow.requires_grad:
        raise PluginError(f"{where}: the flow of network {model.arch!r} has no gradient: is it detached?")
    if not total.requires_grad:
        raise PluginError(
            f"{where}: the flow is frozen and no loss term has a gradient: compute the term from the outputs "
            "that its `heads` lists, without argmax or detach"
        )
    try:
        gradients_of(total, state.trained)
    except Exception:  # An error that has another cause recurs in the backward pass.
        state.can_separate_terms = False
    with report_errors(where, f"the backward pass of {'the network or ' * is_custom}a loss term"):
        torch.autograd.backward(total)
    if not state.can_separate_terms:
        problem = (
            f"{where}: the gradients of the loss terms cannot be computed separately; with "
            "torch.utils.checkpoint, pass use_reentrant=False"
        )
        if config.loss.has_surgery or any(chosen.share is not None for chosen in config.loss.terms):
            raise PluginError(f"{problem}, or use plain weights for the terms")
        warn(f"{problem}. The run records no statistics of these gradients")


def try_validation_pair(state: TrainingState, validation: Validation, config: RunConfig) -> None:
    """Run a plugin's network on one pair of each validation set, whose frames have other sizes than a crop.

    Raises:
        PluginError: The network failed.
    """
    if state.model.plugin is None:
        return
    assert config.precision != "auto"
    predict_sample = network_predictor(state.model, 1, config.precision)
    for split, (dataset, indices) in validation.items():
        try:
            sample = dataset[indices[0]]
        except IndexError, DamagedFile, OSError:  # The validation reports these.
            continue
        try:
            with seeded_step(config.seed, state.step, reference_tensor(state.model).device):
                predict_sample(sample)
        except PluginError as error:
            height, width = sample.valid.shape
            raise PluginError(
                f"{str(error).rstrip('.')}; this was a pair of {split} with {height} x {width} px: if the "
                "sides must be multiples of a number, give the network that number as `size_multiple`"
            ) from error


@torch.no_grad()
def _compare_micro_batches(state: TrainingState, batch: FlowBatch, config: RunConfig) -> None:
    """Warn of each term of a plugin whose values for the micro-batches do not add up to the batch's."""
    plugin_parts = {part for plugin in state.plugins for part in plugin["parts"]}
    terms = tuple(chosen for chosen in config.loss.terms if f"{KINDS['TERMS']} {chosen.name}" in plugin_parts)
    if not terms:
        return
    loss = replace(config.loss, terms=terms)
    parts = split_batch(batch, config.optim)
    predictions = [predict(state, part, config) for part in parts]
    evaluations = [partial(objective, *of_part, loss) for of_part in zip(predictions, parts, strict=True)]
    totals = count_pixels(evaluations)
    fractions = [len(part.ids) / len(batch.ids) for part in parts]
    added = add_losses(
        [micro_batch_losses(*of_part, totals) for of_part in zip(evaluations, fractions, strict=True)]
    )
    whole = objective(join_predictions(predictions), batch, loss)
    for chosen in terms:
        scalar = TERMS[chosen.name].scalar
        if not torch.allclose(added.values[scalar], whole.values[scalar], rtol=ROUNDING, equal_nan=True):
            warn(
                f"with {option('optim.micro_batch', config.optim.micro_batch)}, loss term {chosen.name!r} "
                "differs from its value for the whole batch: compute its mean with `refinement_means`"
            )


def require_outputs(prediction: Prediction, arch: str, config: RunConfig) -> None:
    """Raise a ValueError if a network's prediction lacks an output that a loss term reads."""
    for chosen in config.loss.terms:
        term = TERMS[chosen.name]
        features = ("features1", "features2") if term.acts_on == "features" else ()
        needed = [name for name in (*term.needed_heads(chosen), *features) if name not in PASSES]
        if missing := [name for name in needed if getattr(prediction, name) is None]:
            advice = f"set {option('loss.terms')} without it, or return a Prediction with these fields"
            if not features:
                advice = f"add the head with {option('model.heads')}, {advice}"
            raise ValueError(
                f"loss term {chosen.name!r} needs {' and '.join(missing)}, which network {arch!r} does not "
                f"return: {advice}"
            )
