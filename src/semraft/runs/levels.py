"""The first, the best and the last level of one curve, and whether its noise explains their difference.

A level is the median of some consecutive values, so it is itself a logged value. The functions take the
logarithms of the errors, in which the noise is relative.
"""

import math
from typing import NamedTuple

import numpy as np
from jaxtyping import Float64, Int64

type Values = Float64[np.ndarray, " N"]

MIN_NOISE = 0.01
"""The relative noise that is added to the measured one, because a smooth curve also drifts."""
FEW_VALUES, USUAL_NOISE = 5, 0.04
"""So few values cannot show their noise, and a usual one is assumed. More values leave less doubt."""
LEVEL_NOISE = 0.02
"""A level takes as many values as it needs for this relative noise, if the curve has enough of them."""
MIN_DEVIATIONS = 5.5
"""The number of standard deviations of a level that a rise must exceed."""
WIDTHS = (1, 3, 5, 9, 19, 39, 79, 159, 319, 639)
MAX_BEND = 7
"""A second difference beyond this multiple of the median one is no noise."""
MIN_SPIKE = 0.4
"""The least height of a spike above the floor, as a log ratio."""
MAX_SINGLE_VALUES = 50
"""The levels of a curve with at most this many values are single ones, unless only medians show its rise."""


class Levels(NamedTuple):
    """The indices of a curve's levels, each of which is the median of `width` consecutive values."""

    first: int
    best: int
    last: int
    width: int
    has_risen: bool
    """Whether the last level lies further above the best one than the noise explains."""


def find_levels(logs: Values) -> Levels:
    """Measure a curve. Single values show a sudden rise at its end, and wide medians a small one.

    Examples:
        >>> find_levels(np.log([4, 2.2, 2.1, 2.0, 2.1, 2.0, 2.9, 3.6]))
        Levels(first=0, best=3, last=7, width=1, has_risen=True)
    """
    is_long = len(logs) > MAX_SINGLE_VALUES
    widths = [width for width in WIDTHS if width <= max(min(len(logs) / 2, 2.5 * len(logs) ** 0.5), 1)]
    tried: list[Levels] = []
    noise = 0.0
    ceiling = math.inf
    for width in widths:
        at = find_medians(logs, width)
        levels = logs[at]
        if levels[-1] > ceiling:  # A wider median would hide that the curve has come back.
            break
        gain = math.sqrt((width + 0.5) / 1.5)  # A median has a little more noise than a mean.
        if width == 1 or len(levels) > 2 * FEW_VALUES:  # Medians also show whether neighbors are correlated.
            assumed = USUAL_NOISE * math.sqrt(_doubt(logs))
            noise = max(noise, math.hypot(gain * measure_noise(levels), assumed))
        spread = noise / gain
        is_widest = (spread <= LEVEL_NOISE and width > 3) or width == widths[-1]
        limit = MIN_DEVIATIONS * spread
        if is_long and not is_widest:  # Single batches have outliers.
            limit = max(limit, (levels - find_floor(levels)).max())
        # Among many levels, one is low by luck.
        lowest = (remove_outliers(levels) if len(levels) > 2 * FEW_VALUES else levels).min()
        has_risen = bool(levels[-1] - lowest > limit)
        tried.append(Levels(int(at[0]), int(at[levels.argmin()]), int(at[-1]), width, has_risen))
        if is_widest:
            break
        ceiling = levels[-1] + MIN_DEVIATIONS * spread
    return max(reversed(tried) if is_long else tried, key=lambda levels: levels.has_risen)


def measure_noise(logs: Values) -> float:
    """Estimate the standard deviation of the noise with a margin. A rise may reduce it."""
    usual = logs[logs - find_floor(logs) <= max(_limit_bends(logs), MIN_SPIKE)]
    before = usual[: np.flatnonzero(usual <= (usual.min() + usual[-1]) / 2)[-1] + 1]
    # A short curve has large bends without any noise. It then stays on its floor, or has spikes.
    limit = min(2 * _rms(before - find_floor(before)), USUAL_NOISE * (len(logs) / FEW_VALUES) ** 2 / 2)
    scatter = min(max(_measure_bends(usual), _measure_bends(before)), limit)
    return (1 + _doubt(logs)) * math.hypot(scatter, MIN_NOISE)


def remove_outliers(values: Values) -> Values:
    """Return the running median of three values."""
    padded = np.pad(values, 1, mode="edge")
    return np.asarray(np.median([padded[:-2], values, padded[2:]], axis=0))


def find_floor(values: Values) -> Values:
    """Return the highest curve below the values that only falls and then rises. It lacks their spikes."""
    return np.asarray(np.maximum(np.minimum.accumulate(values), lowest_from(values)))


def lowest_from(values: Values) -> Values:
    """Return the minimum from each index to the end."""
    return np.minimum.accumulate(values[::-1])[::-1]


def _doubt(logs: Values) -> float:
    return min(FEW_VALUES / len(logs), 1)


def _measure_bends(logs: Values) -> float:
    """Estimate the noise from the second differences, which a trend hardly changes."""
    bends = np.abs(np.diff(logs, 2))
    return _rms(bends[bends <= _limit_bends(logs)]) / math.sqrt(6) if len(logs) > FEW_VALUES else 0


def _limit_bends(logs: Values) -> float:
    # The fast start makes one second difference large, and the onset two.
    bends = np.sort(np.abs(np.diff(logs, 2)))[:-3]
    return MAX_BEND * float(np.median(bends)) if bends.size else math.inf


def _rms(values: Values) -> float:
    return math.sqrt(np.mean(values**2))


def find_medians(logs: Values, width: int) -> Int64[np.ndarray, " M"]:
    """Return the index of the median of each window. They are laid out from the end, and one at the start."""
    starts = np.unique([0, *range(len(logs) - width, 0, -width)])
    return np.asarray(starts + logs[starts[:, None] + np.arange(width)].argsort(axis=1)[:, width // 2])
