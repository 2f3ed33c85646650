"""Recognize a run that has collapsed so early that its training error never had a better level.

Such a run is judged against its initial weights and against zero flow. Successful overfitting loses a
validation set too, but it fits its training pairs, and its training has no fault.
"""

import math
from collections.abc import Mapping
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


def find_collapse(
    errors: RunErrors,
    starts: Mapping[str, float],
    faults: Mapping[str, int],
    is_due: bool,
    is_pretrained: bool,
) -> Collapse | None:
    """Return a collapse if a validation set is lost, and two of three signs confirm it.

    The signs are that every set is lost, that the training error shows no fit, and that there is a fault.

    Args:
        starts: The error of the initial weights on the validation sets on which it is known.
        faults: The first step of each fault of the training that the diagnosis has found.
        is_due: Whether the run has had enough steps to beat zero flow from scratch.
        is_pretrained: Whether it has started from trained weights.
    """
    curves = errors.after_start()
    ratios = {split: curve.errors[-1] / curve.zero_flow for split, curve in curves.items()}
    if errors.training is None:
        lacks_fit = bool(ratios) and all(ratio > NEAR_ZERO_FLOW for ratio in ratios.values())
    else:
        lacks_fit = not _shows_fit(errors.training)
    # A young run from scratch is at zero flow with or without a fault, unless its updates prevent learning.
    blames_fault = bool(faults) and (is_due or is_pretrained or OVERSIZED in faults)
    if not curves:  # The run ended before its first validation.
        return Collapse(min(faults.values()), []) if blames_fault and lacks_fit else None
    lost = []
    for split, curve in curves.items():
        if blames_fault:
            # Runs of release 0.1.0 did not score zero flow, but this finding implies the comparison.
            fails_zero_flow = ratios[split] > NEAR_ZERO_FLOW or (
                math.isnan(ratios[split]) and OVERSIZED in faults
            )
        else:  # Where little moves, a sound run may stay well above zero flow.
            fails_zero_flow = is_due and NEAR_ZERO_FLOW < ratios[split] < 1 / NEAR_ZERO_FLOW
        start = starts.get(split, math.inf)
        if fails_zero_flow or curve.errors[-1] > max((1 + LARGE_RISE) * start, start + MIN_RISE_PX):
            lost.append(split)
    signs = (len(lost) == len(curves), lacks_fit, bool(faults))
    if not lost or sum(signs) < 2:
        return None
    return Collapse(min(_find_onset(curves[split], starts.get(split), faults) for split in lost), lost)


def _shows_fit(training: Curve) -> bool:
    """Return whether the training error beats zero flow, without ending far above its first values."""
    if math.isnan(training.zero_flow):  # Only a fall can show a fit then, which is a rise in reverse.
        return find_rise(training._replace(errors=training.errors[::-1])) is not None
    count = len(training.errors)
    is_noisy = training.is_of_batches and count >= MIN_NOISY
    first = np.median(training.errors[: MIN_BATCHES if is_noisy else 1])
    last = np.median(training.errors[-max(count // 4, MIN_BATCHES) if is_noisy else -1 :])
    return bool(last < min(NEAR_ZERO_FLOW * training.zero_flow, (1 + LARGE_RISE) * first))


def _find_onset(curve: Curve, start: float | None, faults: Mapping[str, int]) -> int:
    """Return the first step with a fault or a harmed validation that follows the last unharmed one."""
    best = curve.errors.min() if start is None else start
    limit = min((1 + CLEAR_RISE) * best, NEAR_ZERO_FLOW * curve.errors[-1])
    unharmed_step = int(curve.steps[curve.errors < limit].max(initial=0))
    harmed_step = int(curve.since(unharmed_step + 1).steps[0])
    return min([harmed_step, *(step for step in faults.values() if step > unharmed_step)])
