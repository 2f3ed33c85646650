"""The check for a collapse of the convex upsampling, and for the runaway of its logits that precedes it.

The nine logits of a pixel can rise together without changing their softmax, so no exact gradient pushes them
that way. docs/divergence.md explains why a rounded softmax does.
"""

import numpy as np
from numpy.lib.stride_tricks import sliding_window_view

from semraft.results.diagnosis.invariants import Check
from semraft.results.diagnosis.record import Record, Values
from semraft.results.diagnosis.symptoms import MIN_LINES, first

COLLAPSE = "upsampling-collapse"
TOP_LOGIT = "upsampling_top_logit"
MEAN_LOGIT = "upsampling_mean_logit"
TOP_WEIGHT = "upsampling_top_weight"
REMEDY = "convert the mask to float32 before its softmax: mask.float().softmax(...)"

COLLAPSED_WEIGHT = 0.9
"""The mean of each pixel's largest weight above which the flow consists of blocks. Bilinear weights have
0.56."""
MIN_RISE = 1.2
MIN_RISE_FRAC = 0.5
"""In a runaway, the mean logit rises by MIN_RISE and by this fraction of the earlier top logit, because the
size of healthy logits differs between networks."""
EARLIER_FRAC = 2 / 3
"""A runaway is measured from this fraction of the steps so far, so that slow growth is none."""
LEVEL_LINES = 5
"""Number of log lines whose median is a level, because the logits vary between batches."""


def upsampling_collapse(record: Record) -> Check | None:
    """Check that the logits of the upsampling do not run away, and that its weights are not collapsed."""
    steps, top, mean, weight = _levels(record)
    if not len(steps):
        return None
    earlier = np.searchsorted(steps, EARLIER_FRAC * steps)
    runaway = first(mean - mean[earlier] > np.maximum(MIN_RISE, MIN_RISE_FRAC * np.abs(top[earlier])))
    collapse = first(weight > COLLAPSED_WEIGHT)
    if runaway is None and collapse is None:
        text = f"the upsampling's largest weight averages at most {weight.max():.2f}, without a runaway"
        return Check(text, is_conclusive=len(steps) >= MIN_LINES)
    if runaway is None and mean[collapse] < mean[0]:
        return None  # Large updates saturate the mask too, but a rounded softmax never lowers the logits.
    parts = []
    if runaway is not None:
        before = earlier[runaway]
        parts.append(
            f"the upsampling's mean logit ran away from {mean[before]:.1f} at step {steps[before]} to "
            f"{mean[-1]:.1f}"
        )
    if collapse is None:
        parts.append(f"its weights have not collapsed yet (the largest averages {weight[-1]:.2f})")
    else:
        parts.append(
            f"at step {steps[collapse]} one of nine neighbors gets over {COLLAPSED_WEIGHT:.0%} of the weight"
        )
    onset = min(at for at in (runaway, collapse) if at is not None)
    return Check(f"{', and '.join(parts)}; {REMEDY}", int(steps[onset]))


def has_collapsed(record: Record) -> bool:
    """Return whether the weights of the upsampling are collapsed at the end of a record."""
    *_, weight = _levels(record)
    return bool((weight[-1:] > COLLAPSED_WEIGHT).any())


def _levels(record: Record) -> tuple[np.ndarray, Values, Values, Values]:
    """Return the steps, and the levels of the top logit, the mean logit and the top weight that end there."""
    steps, *found = record.pulse.finite(TOP_LOGIT, MEAN_LOGIT, TOP_WEIGHT)
    if len(steps) < LEVEL_LINES:
        return steps[:0], np.empty(0), np.empty(0), np.empty(0)
    top, mean, weight = (np.median(sliding_window_view(values, LEVEL_LINES), axis=1) for values in found)
    return steps[LEVEL_LINES - 1 :], top, mean, weight
