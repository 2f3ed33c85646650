"""Estimate where the trend of an error curve turns upward, from all of its values.

The model of the log errors is a trend that never rises (isotonic regression), followed by a ramp that may
level off. It is fitted for each possible beginning of the ramp. `benchmarks/results/onsets.py` tests it.
"""

from collections.abc import Sequence
from typing import NamedTuple

import numpy as np
from jaxtyping import Float64

type Values = Float64[np.ndarray, " N"]

MAX_MISFIT = 16
"""A beginning is ruled out if its squared residuals exceed the best fit's by this many noise variances."""
MIN_NOISE = 0.01
"""The relative noise that is added to the measured one, because a smooth curve also drifts."""
MIN_CORRELATION = 1 / 3
"""Consecutive values score similar weights, and a short curve cannot show how much they are correlated."""
MAX_CANDIDATES = 400
"""The number of beginnings that are tried. In a longer curve, the distant ones are further apart."""
RAMP_LENGTHS = np.array([1, 2, 4, 8, 16, np.inf])


class Onset(NamedTuple):
    """The beginning of a rise. A slow or noisy rise has validations between its two steps."""

    healthy_step: int
    """The last validation before the most likely beginning."""
    first_step: int
    """The first validation by which the rise has certainly begun."""
    is_significant: bool = True
    """Whether the noise cannot explain the rise."""


def fit_onset(steps: Sequence[int], errors: Sequence[float], clear_rise: float, rivals: int = 1) -> Onset:
    """Date the rise at the end of two or more errors.

    Args:
        clear_rise: The fraction by which an error that stays above the trend has risen, whatever the noise.
        rivals: The number of risen curves whose earliest onset dates a run. Each of them may be early by
            chance, so more curves need more evidence.

    Examples:
        >>> fit_onset(range(0, 800, 100), [4, 2.1, 9, 2.0, 2.1, 2.0, 2.9, 3.6], 0.25)
        Onset(healthy_step=500, first_step=600, is_significant=True)
    """
    logs = np.log(np.clip(errors, 1e-9, 1e9))  # Other code may log -1 for a score that it lacks.
    clear = np.log1p(clear_rise)
    smoothed, noise = _separate_noise(logs)
    noise_limit = np.sqrt(MAX_MISFIT) * noise
    # The highest curve that only falls and then rises. What lies far above it is a spike that has passed.
    floor = np.maximum(np.minimum.accumulate(smoothed), _lowest_from(smoothed))
    is_spike = smoothed > floor + max(clear, noise_limit)
    values = np.where(is_spike, floor + noise, smoothed)
    lasting_rise = _lowest_from(values) - values.min()
    # The later course of a rise has any shape, so the fit ends one value after the rise has become clear.
    end = min(len(values), int(np.searchsorted(lasting_rise, clear, side="right")) + 2)
    begins = end + 1 - np.unique(np.geomspace(1, end, MAX_CANDIDATES).round().astype(int))[::-1]
    misfits, levels = np.array([_fit_ramp(values[:end], begin) for begin in begins]).T
    best = misfits[:-1].argmin()  # The last candidate has no ramp.
    begin = begins[best]
    excess = values[begin:] - levels[best]

    latest = begins[misfits <= misfits[best] + MAX_MISFIT * np.sqrt(rivals) * noise**2][-1]
    first = min(latest, begin + np.searchsorted(_lowest_from(excess), clear), end - 1)
    # A rise that speeds up begins before the ramp that fits it best.
    healthy = min(begin, np.searchsorted(lasting_rise, max(clear / 2, noise_limit))) - 1
    # Raw values stray further from the floor than smoothed ones, so only a higher spike is left out.
    before = np.where(logs > floor + max(clear, 2 * noise_limit), values, logs)[:begin]
    return Onset(steps[healthy], steps[first], _exceeds_scatter(before, logs[begin:], noise))


def _exceeds_scatter(before: Values, after: Values, noise: float) -> bool:
    """Return whether the later values of a rise lie above the healthy level by more than chance explains."""
    from scipy.optimize import isotonic_regression

    # The first values fall fast, and the first ones of a rise are still low.
    settled, risen = before[len(before) // 3 :], after[len(after) // 2 :]
    trend = isotonic_regression(settled, increasing=False).x
    # The residuals also show slow waves, which the differences of neighbors in `noise` miss.
    residuals = settled - trend
    freedom = max(len(settled) - len(np.unique(trend)), 1)
    variance = max(noise**2, residuals @ residuals / freedom)
    correlation = max(MIN_CORRELATION, residuals[1:] @ residuals[:-1] / (variance * len(settled)))
    # The trend's end is low by luck, because the onset was chosen where the curve turns upward.
    rise = np.median(risen) - np.median(trend[len(trend) // 2 :])
    independent = max(len(risen) * (1 - correlation) / (1 + correlation), 1)
    return bool(rise > np.sqrt(MAX_MISFIT * variance * (1 / independent + 1 / len(settled))))


def _separate_noise(logs: Values) -> tuple[Values, float]:
    """Return the running median of three values, and a robust standard deviation of the noise."""
    # A trend hardly changes the second differences, but the fast start makes one large, and the onset two.
    bends = np.sort(np.abs(np.diff(logs, 2)))[:-3]
    if not bends.size:  # So few values cannot distinguish the trend from the noise.
        return logs, MIN_NOISE
    padded = np.pad(logs, 1, mode="edge")
    measured = np.median(bends) / (0.6745 * np.sqrt(6))  # This is exact for normal noise.
    return np.median([padded[:-2], logs, padded[2:]], axis=0), float(np.hypot(measured, MIN_NOISE))


def _lowest_from(values: Values) -> Values:
    return np.minimum.accumulate(values[::-1])[::-1]


def _fit_ramp(values: Values, begin: int) -> tuple[float, float]:
    """Return the squared residuals of the best ramp from the index `begin` on, and the level before it."""
    from scipy.optimize import isotonic_regression  # Its import is slow, and most curves have no rise.

    trend = isotonic_regression(values[:begin], increasing=False).x
    excess = values[begin:] - trend[-1]
    ramps = np.minimum(np.arange(1, len(excess) + 1), RAMP_LENGTHS[:, None])
    explained = np.maximum(ramps @ excess, 0) ** 2 / np.maximum((ramps**2).sum(axis=1), 1)
    return ((values[:begin] - trend) ** 2).sum() + (excess**2).sum() - explained.max(), trend[-1]
