"""Detection of turns, which are the only parts of a drive in which the focal length is observable."""

import math
from typing import NamedTuple

import numpy as np

from semraft.inference.estimator.scene.correspondence.corners import Values, follow_both_ways
from semraft.inference.estimator.scene.correspondence.matching import Gray
from semraft.inference.lens.measuring.corner_tracks import find_corners

SCAN_PIXELS = 30_000
"""Frames are reduced to this size to find the turns."""
SCAN_CORNERS = 40
MIN_SWEEP = 0.25
"""In a turn, the distant scene passes through at least this fraction of the image's longer side."""
MIN_GAIN = 0.05
"""The margin by which a turn's sweep must exceed the sweep at the minimum turn rate."""
MAX_TURN_S = 15.0
"""A turn is cut to this duration."""


class Turn(NamedTuple):
    """A range of the scanned pairs, and how far the distant scene moves in it, in image sides."""

    start: int
    stop: int
    sweep: float


def measure_sweep(gray1: Gray, gray2: Gray) -> float:
    """Return the horizontal motion of the scene ahead in image sides, or NaN if tracking fails."""
    height, width = gray1.shape
    left, top = width // 4, height // 8
    ahead = gray1[top : 2 * height // 3, left : width - left]
    starts = find_corners(ahead, SCAN_CORNERS, 0.01, 6) + np.array([left, top], np.float32)
    ends, is_found = follow_both_ways(gray1, gray2, starts)
    if is_found.sum() < max(len(starts) / 8, 4):
        return math.nan
    return float(np.median((ends - starts)[is_found, 0]) / max(height, width))


def find_turns(sweeps: Values, step_s: float) -> list[Turn]:
    """Find the stretches in which the scene moves to one side, from the largest to the smallest.

    Args:
        sweeps: The result of `measure_sweep` for consecutive pairs.
        step_s: The duration of each of these pairs.
    """
    longest = max(round(MAX_TURN_S / step_s), 2)
    # A pair counts against a turn unless it turns faster than the gentlest turn does.
    drag = MIN_SWEEP / longest
    is_free = np.ones(len(sweeps), bool)
    sweeps = np.nan_to_num(sweeps)
    turns: list[Turn] = []
    while is_free.any():
        left, right = (np.where(is_free, sign * sweeps - drag, -1e3) for sign in (1, -1))
        gain, start, stop = max(_best_range(left, longest), _best_range(right, longest))
        if gain < MIN_GAIN:
            break
        is_free[start:stop] = False
        if (sweep := abs(float(sweeps[start:stop].sum()))) >= MIN_SWEEP:
            turns.append(Turn(start, stop, sweep))
    return turns


def _best_range(gains: Values, longest: int) -> tuple[float, int, int]:
    """Return the largest sum of at most `longest` consecutive values, and their range."""
    sums = np.r_[0, np.cumsum(gains)]
    earlier = np.lib.stride_tricks.sliding_window_view(np.r_[np.full(longest, np.inf), sums[:-1]], longest)
    stop = int((sums - earlier.min(axis=1)).argmax())
    start = stop - longest + int(earlier[stop].argmin())
    return float(sums[stop] - sums[start]), start, stop
