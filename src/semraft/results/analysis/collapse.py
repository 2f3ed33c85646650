"""Recognize a run that has collapsed so early that its training error never had a better level.

Such a run is judged against its initial weights and against zero flow. Successful overfitting loses a
validation set too, but it fits its training pairs, and its training has no fault.
"""

import math
from collections.abc import Collection, Mapping
from typing import NamedTuple

import numpy as np

from semraft.results.diagnosis.divergence import MIN_BATCHES, MIN_NOISY, Curve, RunErrors, find_rise
from semraft.results.diagnosis.rises import CLEAR_RISE, LARGE_RISE, MIN_RISE_PX

NEAR_ZERO_FLOW = 1 / (1 + CLEAR_RISE)
"""From this fraction of zero flow's error on, an error is not clearly better."""
OVERSIZED = "oversized-updates"


class Collapse(NamedTuple):
    """The first step of a collapse, and the validation sets that are lost."""

    first_step: int
    splits: list[str]


class Circumstances(NamedTuple):
    """What is known about a run beside its errors."""

    starts: Mapping[str, float]
    """The error of the initial weights on the validation sets on which it is known."""
    faults: Mapping[str, int]
    """The first step of each fault of the training that the diagnosis has found."""
    symptoms: Collection[str]
    """The names of all symptoms in the diagnosis."""
    is_due: bool
    """Whether the run has had enough steps to beat zero flow from scratch."""
    is_pretrained: bool


def find_collapse(errors: RunErrors, run: Circumstances) -> Collapse | None:
    """Return a collapse if a validation set is lost, and two of three signs confirm it.

    The signs are that every set is lost, that the training error shows no fit, and that there is a fault.
    """
    curves = errors.after_start()
    ratios = {split: _relative_to_zero_flow(curve, errors.training, run) for split, curve in curves.items()}
    if errors.training is None:
        lacks_fit = bool(ratios) and all(ratio > NEAR_ZERO_FLOW for ratio in ratios.values())
    else:
        lacks_fit = not _shows_fit(errors.training)
    # A young run from scratch is at zero flow with or without a fault, unless its updates prevent learning.
    blames_fault = bool(run.faults) and (run.is_due or run.is_pretrained or OVERSIZED in run.faults)
    if not curves:  # The run ended before its first validation.
        return Collapse(min(run.faults.values()), []) if blames_fault and lacks_fit else None
    lost = []
    for split, curve in curves.items():
        error = curve.errors[-1]
        start = run.starts.get(split, math.inf)
        has_risen = error > max((1 + LARGE_RISE) * start, start + MIN_RISE_PX)
        # Where little moves, a sound run may stay above zero flow, or as close to it as its trained start.
        keeps_start = run.is_pretrained and split in run.starts and error < (1 + CLEAR_RISE) * start
        is_stuck = run.is_due and ratios[split] < 1 / NEAR_ZERO_FLOW and not keeps_start
        if has_risen or (ratios[split] > NEAR_ZERO_FLOW and (blames_fault or is_stuck)):
            lost.append(split)
    if not lost:
        return None
    first_step = min(_find_onset(curves[split], run.starts.get(split), run.faults) for split in lost)
    if errors.training is not None and first_step > min(curves[split].steps[0] for split in lost):
        # A training error that has not changed cannot explain a harm that began after a good validation.
        first, last = _levels(errors.training)
        lacks_fit = lacks_fit and last > (1 + CLEAR_RISE) * first
    signs = (len(lost) == len(curves), lacks_fit, bool(run.faults))
    return Collapse(first_step, lost) if sum(signs) >= 2 else None


def _relative_to_zero_flow(curve: Curve, training: Curve | None, run: Circumstances) -> float:
    """Divide the last error by zero flow's. Release 0.1.0 did not score that, so other signs stand in."""
    if not math.isnan(curve.zero_flow):
        return float(curve.errors[-1]) / curve.zero_flow
    if OVERSIZED in run.symptoms or "no-better-than-zero-flow" in run.symptoms:
        return 1.0
    return math.nan if training is None else _levels(training)[1] / training.zero_flow


def _shows_fit(training: Curve) -> bool:
    """Return whether the training error beats zero flow, without ending far above its first values."""
    if math.isnan(training.zero_flow):  # Only a fall can show a fit then, which is a rise in reverse.
        return find_rise(training._replace(errors=training.errors[::-1])) is not None
    first, last = _levels(training)
    return last < min(NEAR_ZERO_FLOW * training.zero_flow, (1 + LARGE_RISE) * first)


def _levels(training: Curve) -> tuple[float, float]:
    """Return the first and the last level. Only the very first batches can precede a collapse."""
    errors = training.errors
    if not training.is_of_batches or len(errors) < MIN_NOISY:
        return float(errors[0]), float(errors[-1])
    last_count = max(len(errors) // 4, MIN_BATCHES)
    return float(np.median(errors[:MIN_BATCHES])), float(np.median(errors[-last_count:]))


def _find_onset(curve: Curve, start: float | None, faults: Mapping[str, int]) -> int:
    """Return the first step with a fault or a harmed validation that follows the last unharmed one."""
    best = curve.errors.min() if start is None else start
    limit = min((1 + CLEAR_RISE) * best, NEAR_ZERO_FLOW * curve.errors[-1])
    unharmed_step = int(curve.steps[curve.errors < limit].max(initial=0))
    harmed_step = int(curve.since(unharmed_step + 1).steps[0])
    return min([harmed_step, *(step for step in faults.values() if step > unharmed_step)])
