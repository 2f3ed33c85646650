"""The time to collision of an object, from its flow and from the growth of its label.

Both measure the rate of approach, which is the fraction of its depth that the object loses in one pair. The
flow needs only one pair, but reflections on a car mislead it. A label grows steadily over many frames unless
the detector jitters. Each measurement is weighted by the inverse of its variance.
"""

from dataclasses import dataclass

import numpy as np

FLOW_NOISE_PX, SIZE_NOISE_PX = 0.5, 0.1
"""The errors that are expected of the flow's growth over an object's height, and of a label's size."""
FLOW_MEMORY = 0.3
"""The weight that the rate from the flow keeps from one pair to the next."""
HISTORY_FRAMES = 16
MIN_HEIGHT_PX = 16
"""A lower object gets no time, because an error of one pixel in its label would look like an approach."""
MIN_GROWTH_PX = 0.1
"""An object approaches if its height grows by at least this many pixels. Less is within the noise."""


@dataclass(frozen=True)
class Approach:
    """What the pairs so far tell about one object."""

    rate: float = 0.0
    """The rate that the flow predicts for the next pair at a constant speed."""
    weight: float = 0.0
    sizes: tuple[float, ...] = ()
    """The standard deviation of the label's rows in each of the latest frames, or 0 where it is unknown."""


def update_approach(
    before: Approach, down: np.ndarray, mask: np.ndarray, step: int, is_whole: bool
) -> tuple[Approach, float | None]:
    """Add a pair, and return the time to collision in frames if the object approaches.

    Args:
        before: The result of the preceding pair.
        down: The vertical flow in the object's box, at every `step`-th pixel.
        mask: The object's pixels within its box.
        step: The spacing of `down`.
        is_whole: Whether the mask is a label that shows the whole object.
    """
    growth, own_weight = _growth(down, mask[::step, ::step]) / step, (len(mask) / FLOW_NOISE_PX) ** 2
    weight = before.weight + own_weight
    rate = (before.weight * before.rate + own_weight * growth / max(1 + growth, 0.2)) / weight
    size = float(np.sqrt(np.nonzero(mask)[0].var() + 1 / 12)) if is_whole else 0.0
    sizes = (*before.sizes, size)[-HISTORY_FRAMES:]
    size_rate, size_weight = _fit_sizes(np.array(sizes))
    both = (weight * rate + size_weight * size_rate) / (weight + size_weight)
    frames = 1 / both if len(mask) >= MIN_HEIGHT_PX and both * len(mask) >= MIN_GROWTH_PX else None
    return Approach(rate / max(1 - rate, 0.2), FLOW_MEMORY * weight, sizes), frames


def _growth(down: np.ndarray, inside: np.ndarray) -> float:
    """Return the median slope of the vertical flow along the columns, which is depth1 / depth2 - 1.

    The depth of an upright surface is constant along a column. Along a row, the slope would also depend on
    the angle from which a vehicle's side is seen.
    """
    rows = max(int(np.median(inside.sum(axis=0)[inside.any(axis=0)])) // 2, 1)
    both = inside[rows:] & inside[:-rows]
    return float(np.median((down[rows:] - down[:-rows])[both])) / rows if both.any() else 0.0


def _fit_sizes(sizes: np.ndarray) -> tuple[float, float]:
    """Fit a line to the depths that the sizes imply. Return the present rate and its weight."""
    times, sizes = np.arange(1 - len(sizes), 1)[sizes > 0], sizes[sizes > 0]
    if len(sizes) < 2:
        return 0.0, 0.0
    depths = sizes[-1] / sizes
    slope, now = np.polyfit(times, depths, 1)
    # The misses reveal a detector that jitters, and an object that becomes hidden.
    misses = np.square(depths - slope * times - now).sum() + (SIZE_NOISE_PX / sizes[-1]) ** 2
    weight = len(times) * times.var() * (len(times) - 1) / misses
    return float(-slope / max(now, -slope, 0.05)), float(weight)
