"""Estimate where the trends of a run's error curves turn upward, from all of their values together.

The model of one curve's log errors is a trend that never rises (isotonic regression), followed by a ramp that
may level off. It is fitted for each possible beginning of the ramp. The misfits are in units of the curve's
own noise, so that their sum follows the precise curves. `benchmarks/results/onsets.py` tests the method.
"""

import math
from collections.abc import Iterator, Sequence
from typing import NamedTuple

import numpy as np
from jaxtyping import Float64

from semraft.runs.levels import (
    FEW_VALUES,
    MAX_SINGLE_VALUES,
    Values,
    find_floor,
    lowest_from,
    measure_noise,
    remove_outliers,
)

MAX_MISFIT = 16
"""A beginning is ruled out if its squared residuals exceed the best fit's by this many noise variances."""
SURE_RISE = math.log(1.25)
"""The distance from the trend that makes a spike or a sure rise, unless the noise is large."""
MAX_CANDIDATES = 200
"""The number of beginnings that are tried. In a longer curve, the distant ones are further apart."""


class Onset(NamedTuple):
    """The beginning of a rise. A slow or noisy rise has logged steps between its two steps."""

    healthy_step: int
    """The last logged step before the most likely beginning."""
    first_step: int
    """The first logged step by which the rise has certainly begun."""


def fit_onsets(curves: Sequence[tuple[Sequence[int], Values]]) -> list[Onset]:
    """Date the rises at the ends of some curves, which have two or more steps and log errors each.

    The curves share one beginning, apart from those that clearly begin later.

    Examples:
        >>> fit_onsets([(range(0, 800, 100), np.log([4, 2.1, 9, 2.0, 2.1, 2.0, 2.9, 3.6]))])
        [Onset(healthy_step=500, first_step=600)]
    """
    if not curves:
        return []
    fits = [(np.asarray(steps), *_fit_beginnings(logs)) for steps, logs in curves]
    # A time is a step of any curve, after which the rise may begin.
    times = np.unique(np.concatenate([steps[begins - 1] for steps, begins, _ in fits]))
    begun = np.array([np.searchsorted(steps, times, side="right") for steps, *_ in fits]).clip(1)
    misfits = np.array(
        [
            np.where(indices < len(steps), np.interp(indices, begins, of_begins), np.inf)
            for indices, (steps, begins, of_begins) in zip(begun, fits, strict=True)
        ]
    )
    dates = list(_find_dates(misfits))
    onsets = []
    for (steps, *_), indices, of_curve in zip(fits, begun, misfits, strict=True):
        _, best, latest = min((of_curve[best], best, latest) for best, latest in dates)
        # The later rise of another curve must not postpone one that this curve shows clearly.
        latest = int(np.flatnonzero(of_curve[: latest + 1] <= of_curve[best] + MAX_MISFIT)[-1])
        onsets.append(Onset(int(steps[indices[best] - 1]), int(steps[min(indices[latest], len(steps) - 1)])))
    return onsets


def _find_dates(misfits: Float64[np.ndarray, "curves times"]) -> Iterator[tuple[int, int]]:
    """Yield the most likely and the latest time of each beginning that some of the curves share."""
    while len(misfits):
        # The price of a beginning of its own keeps one noisy curve from leaving the others behind.
        if_later = np.array([lowest_from(of_curve) for of_curve in misfits]) + MAX_MISFIT
        total = np.minimum(misfits, if_later).sum(axis=0)
        best = int(total.argmin())
        yield best, int(np.flatnonzero(total <= total[best] + MAX_MISFIT)[-1])
        misfits = misfits[misfits[:, best] > if_later[:, best]]


def _fit_beginnings(logs: Values) -> tuple[np.ndarray, Values]:
    """Return some indices, and how much worse than the best one a ramp fits that begins there."""
    noise = measure_noise(logs)
    # In a short curve, a running median would move the rise.
    smoothed = remove_outliers(logs) if len(logs) > 2 * FEW_VALUES else logs
    floor = find_floor(smoothed)
    # A spike has passed if the curve comes back to its healthy level.
    has_passed = lowest_from(smoothed) < np.minimum.accumulate(smoothed) + max(SURE_RISE / 2, noise)
    values = np.where(has_passed & (smoothed > floor + max(SURE_RISE, 4 * noise)), floor + noise, smoothed)
    # The later course of a rise has any shape and size, so the fit ends one value after the rise is sure.
    sure = max(SURE_RISE, (4 if len(logs) > MAX_SINGLE_VALUES else 8) * noise)
    lowest = values.argmin()
    end = min(len(values), int(np.searchsorted(lowest_from(values), values[lowest] + sure, "right")) + 2)
    values[lowest:] = np.minimum(values[lowest:], values[lowest] + 2 * sure)
    begins = end + 1 - np.unique(np.geomspace(1, end, MAX_CANDIDATES).round().astype(int))[::-1]
    misfits = np.array([_fit_ramp(values[:end], begin) for begin in begins])
    return begins, (misfits - misfits.min()) / noise**2


def _fit_ramp(values: Values, begin: int) -> float:
    """Return the squared residuals of the best ramp from the index `begin` on."""
    from scipy.optimize import isotonic_regression  # Its import is slow, and most curves have no rise.

    trend = isotonic_regression(values[:begin], increasing=False).x
    excess = values[begin:] - trend[-1]
    # The ramp of length k is min(1, 2, 3, ...; k), so its products with the excess are cumulative sums.
    products = np.cumsum(np.cumsum(excess[::-1])[::-1])
    lengths = np.arange(1.0, len(excess) + 1)
    norms = np.cumsum(lengths**2) + (len(excess) - lengths) * lengths**2
    explained = (np.maximum(products, 0) ** 2 / norms).max(initial=0)
    return float(((values[:begin] - trend) ** 2).sum() + (excess**2).sum() - explained)
