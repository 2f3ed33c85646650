"""The trial before a run's first step that finds the loss terms without a gradient."""

from collections.abc import Generator, Iterable
from contextlib import closing
from dataclasses import replace
from enum import IntEnum

import torch

from semraft.config import TermConfig
from semraft.data.loader import TrainingBatch, training_batches
from semraft.distributed import largest_over_processes
from semraft.losses.shares import gradients_of
from semraft.losses.terms import TERMS
from semraft.sample import FlowBatch
from semraft.storage.own_code import find_edits
from semraft.system.notices import warn
from semraft.training.checks.gradient_checks import trial_losses, trial_pass
from semraft.training.checks.weight_warnings import describe_frozen_terms
from semraft.training.micro_batches import split_batch
from semraft.training.read_fields import has_custom_terms
from semraft.training.session import Session, next_batch

MAX_PAIRS = 64
"""The number of pairs on which a term is tried, because many pairs lack a rare class."""


class Signal(IntEnum):
    """The most that a term has shown in the trial."""

    ZERO = 0
    VALUE = 1
    DETACHED_VALUE = 2
    """Further pairs would not give this term a gradient."""
    GRADIENT = 3


def find_dead_terms(session: Session) -> list[str]:
    """Warn of each weighted term that trains nothing, and list these terms. All processes must call this.

    The weights are not applied, so a term in its warm-up is tried like any other.
    """
    config = session.config
    terms = _select_doubtful_terms(session)
    signals = {term.name: Signal.ZERO for term in terms}
    pairs = 0
    with closing(_trial_batches(session)) as batches:
        while undecided := [name for name, signal in signals.items() if signal < Signal.DETACHED_VALUE]:
            if (batch := next(batches, None)) is None:
                break
            pairs += config.optim.batch
            for part in split_batch(batch, config.optim):
                for name, signal in _measure_signals(session, part, undecided).items():
                    signals[name] = max(signals[name], signal)
    problems = {term.name: _describe(term, signals[term.name], pairs) for term in terms}
    for problem in filter(None, problems.values()):
        if session.processes.is_main:
            warn(problem)
    return [name for name, problem in problems.items() if problem]


def _select_doubtful_terms(session: Session) -> list[TermConfig]:
    """Return the weighted terms, except for the published ones that read no labels and so always act."""
    config = session.config
    frozen = describe_frozen_terms(config, session.state.model)  # These have their own warnings.
    terms = [term for term in config.loss.terms if (term.weight or term.share) and term.name not in frozen]
    if terms and (session.state.has_other_code or has_custom_terms(config) or find_edits()):
        return terms
    return [term for term in terms if term.labels == "none" or TERMS[term.name].needed_fields(term)]


def _trial_batches(session: Session) -> Generator[FlowBatch]:
    """Yield the next batch, and then others up to MAX_PAIRS, which do not come from the run's loader."""
    assert isinstance(session.upcoming, TrainingBatch)
    yield session.upcoming.batch
    config, source, processes = session.config, session.fixed_pairs, session.processes
    device = session.state.has_failed.device
    first = session.state.step + 1
    optim = replace(config.optim, steps=first + (MAX_PAIRS - 1) // config.optim.batch, restarts=())
    data = replace(config.data, workers=0, damaged="skip")
    draws = source.datasets, source.weights, data, source.seed, optim, first
    with closing(training_batches(*draws, processes.rank, processes.count, device)) as batches:
        while True:
            loaded = next_batch(batches)
            # The run's own loader reports an error when it reaches that batch.
            has_ended = not isinstance(loaded, TrainingBatch)
            if largest_over_processes(torch.tensor(float(has_ended), device=device)):
                return
            assert isinstance(loaded, TrainingBatch)
            yield loaded.batch


def _measure_signals(session: Session, batch: FlowBatch, names: Iterable[str]) -> dict[str, Signal]:
    state = session.state
    signals = dict.fromkeys(names, Signal.ZERO)
    with trial_pass(state, batch, session.config):
        losses = trial_losses(state, batch, session.config)
        for name in signals:
            values = losses.values[TERMS[name].scalar]
            if not values.any():
                continue
            signals[name] = Signal.GRADIENT if values.requires_grad else Signal.DETACHED_VALUE
            if values.requires_grad and state.can_separate_terms:
                # The loss scale keeps a small gradient from vanishing in float16.
                gradients = gradients_of(state.scaler.scale(values.sum()), state.trained)
                if not any(gradient.any() for gradient in gradients if gradient is not None):
                    signals[name] = Signal.VALUE
    return {
        name: Signal(int(largest_over_processes(batch.flow.new_tensor(signal))))
        for name, signal in signals.items()
    }


def _describe(term: TermConfig, signal: Signal, pairs: int) -> str:
    problem = f"loss term {term.name!r} has no gradient on {pairs} training pairs"
    if signal in (Signal.VALUE, Signal.DETACHED_VALUE):
        advice = "compute it from outputs that are not frozen, without detach, argmax or NumPy"
        return f"{problem}, so it trains nothing: {advice}"
    # A network that selects the term's pixels may learn to select some.
    mask = TERMS[term.name].mask_of(term)
    is_predicted = term.labels == "decoder" or mask in ("forward-backward", "predicted")
    if signal is Signal.GRADIENT or pairs < MAX_PAIRS or is_predicted:
        return ""
    if term.labels == "none":
        return f"{problem}, where it was 0 with labels=none: it trains nothing, so it cannot be a control"
    return f"{problem}, where it was 0: unless its pixels are that rare, check its class ids and its mask"
