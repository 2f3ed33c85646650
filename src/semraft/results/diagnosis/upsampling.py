"""The rule that reads the state of a convex upsampling and its cause, for runs and checkpoints alike.

The nine logits of a pixel can rise together without changing their softmax, so no exact gradient pushes them
that way. docs/findings.md explains why a rounded softmax can. Saturated weights alone prove nothing about
the softmax, because large updates saturate them too, but those have not raised the mean logit in any trial.
"""

from dataclasses import dataclass

import numpy as np
from jaxtyping import Int64

from semraft.results.diagnosis.record import Values
from semraft.results.diagnosis.symptoms import first

TOP_LOGIT = "upsampling_top_logit"
MEAN_LOGIT = "upsampling_mean_logit"
TOP_WEIGHT = "upsampling_top_weight"

# The states.
RISING = "rising-logits"
SATURATED = "saturated-upsampling"
FLAT = "flat-upsampling"

# Their causes.
COLLAPSE = "upsampling-collapse"
"""The name of the rounded softmax as a cause."""
HIGH_RATE = "rate-too-high"
INITIAL_WEIGHTS = "initial-weights"
UNTRAINED_MASK = "untrained-mask"

REMEDY = "convert the mask to float32 before its softmax: mask.float().softmax(...)"

COLLAPSED_WEIGHT = 0.9
"""The top weight above which the weights are saturated. Bilinear weights have 0.56."""
SHARP_WEIGHT = 0.8
"""The top weight up to which rising logits do little harm, and at which a saturation has ended."""
FLAT_WEIGHT = 0.14
"""The top weight below which the weights are flat. Nine equal weights have 0.11."""
WEIGHT_NOISE = 0.05
"""The difference of top weights that the choice of batches explains."""
MIN_RISE = 1.2
MIN_RISE_FRAC = 0.5
"""In a runaway, the mean logit rises by MIN_RISE and by this fraction of the earlier top logit, because the
size of healthy logits differs between networks."""
MIN_COMMON_FRAC = 0.15
"""A mean logit below this fraction of the top logit is a side effect of logits that have spread apart."""
DRIFTED_LOGIT = 10
"""The mean logit that shows a runaway by itself. Training with an exact softmax keeps it below 1."""
EARLIER_FRAC = 2 / 3
"""A runaway is measured from this fraction of the steps so far, so that slow growth is none."""


@dataclass(frozen=True, kw_only=True, slots=True)
class UpsamplingCurve:
    """The figures of one network's upsampling at one or more ascending steps. Its state is the last one."""

    steps: Int64[np.ndarray, " N"]
    top_logit: Values
    mean_logit: Values
    top_weight: Values

    @property
    def is_saturated(self) -> bool:
        """Whether one neighbor gets nearly all the weight."""
        return bool(self.top_weight[-1] > COLLAPSED_WEIGHT)

    @property
    def is_sharp(self) -> bool:
        """Whether the weights are saturated, or close enough to raise the error."""
        return bool(self.top_weight[-1] > SHARP_WEIGHT)

    @property
    def is_flat(self) -> bool:
        """Whether all neighbors get nearly the same weight."""
        return bool(self.top_weight[-1] < FLAT_WEIGHT)

    @property
    def has_high_logits(self) -> bool:
        """Whether the nine logits lie above 0 together. A new mask head has logits near 0."""
        return bool(self.mean_logit[-1] > max(MIN_RISE, MIN_COMMON_FRAC * self.top_logit[-1]))


def find_saturation(curve: UpsamplingCurve) -> int | None:
    """Return the index from which the weights have been saturated, or None if they are not at the end."""
    if not curve.is_saturated:
        return None
    weight = curve.top_weight
    sharp_from = int(np.flatnonzero(weight <= SHARP_WEIGHT).max(initial=-1)) + 1
    if sharp_from == 0 and weight[-1] < weight[0] + WEIGHT_NOISE:
        return 0
    return sharp_from + int(np.argmax(weight[sharp_from:] > COLLAPSED_WEIGHT))


def find_rise(curve: UpsamplingCurve) -> int | None:
    """Return the index at which the mean logit ran away, or at which a slower rise saturated the weights."""
    if not curve.has_high_logits:
        return None
    # Logits that begin too large shrink in a healthy run, which lifts a negative mean toward 0.
    mean = np.maximum(curve.mean_logit, 0)
    earlier = np.maximum(np.searchsorted(curve.steps, EARLIER_FRAC * curve.steps, side="right") - 1, 0)
    is_fast = mean - mean[earlier] > np.maximum(MIN_RISE, MIN_RISE_FRAC * np.abs(curve.top_logit[earlier]))
    if (runaway := first(is_fast & (curve.steps > curve.steps[0]))) is not None:
        return runaway
    saturation = find_saturation(curve)
    return saturation if saturation is not None and mean[saturation] - mean[0] > MIN_RISE else None


def find_states(curve: UpsamplingCurve) -> list[str]:
    """Name the states at the end of a curve. A healthy upsampling has none."""
    has_risen = curve.mean_logit[-1] > DRIFTED_LOGIT or find_rise(curve) is not None
    holds = {RISING: has_risen, SATURATED: curve.is_saturated, FLAT: curve.is_flat}
    return [state for state in holds if holds[state]]


def find_causes(curve: UpsamplingCurve, may_round: bool) -> list[str]:
    """Name the possible causes of the states, as far as the curve itself shows them.

    Args:
        may_round: Whether the training can have computed the softmax in half precision.
    """
    if may_round and RISING in find_states(curve):
        return [COLLAPSE]
    if curve.is_saturated:
        return [HIGH_RATE]
    return [UNTRAINED_MASK] if curve.is_flat else []
