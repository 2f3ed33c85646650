"""Whether the levels of an image nest around cores, as scores do, or lie side by side, as ids do."""

from collections.abc import Collection
from typing import NamedTuple

import numpy as np

from semraft.data.objects.ids import number_values, split_into_parts
from semraft.data.objects.masks.levels import find_plateaus, is_interpolated, snap_to_plateaus
from semraft.sample.instances import Instances

MIN_RIM_FRAC = 0.3
"""A region is a rim if higher levels lie along this fraction of its outline."""
MIN_ENCLOSED_FRAC = 0.9
"""Cores are enclosed if this fraction of their outline borders on other levels than the background."""
MIN_FILL_FRAC = 0.3
"""An object fills this fraction of its box, however small it is. A blended value forms rings or specks."""
MAX_STRIDE = 32
"""A segmenter's output is at most this many times smaller than its input."""
MIN_8_BIT_PEAK = 192
"""The probabilities of an object in 8 bits reach this level."""
MAX_NOISE_LEVELS = 8
"""Lossy compression changes most 8-bit values by less than this."""


class Nesting(NamedTuple):
    """How the connected regions of equal value lie on a background of 0."""

    regions: int
    rims: int
    """The number of regions that cling to higher ones. The other regions are cores."""
    enclosed_frac: float
    """The fraction of the cores' outline that does not border on the background."""
    are_blocks: bool
    """Whether most regions are only one pixel thick in a smaller image that was enlarged."""

    @property
    def has_mostly_rims(self) -> bool:
        """Whether there are more rims than cores."""
        return 2 * self.rims > self.regions

    @property
    def is_clear(self) -> bool:
        """Whether the levels nest more than objects do by hiding each other."""
        return self.enclosed_frac > (0.5 if self.has_mostly_rims else MIN_ENCLOSED_FRAC)


def measure_nesting(image: np.ndarray) -> Nesting:
    """Compare each region of an image (H, W) without negative values with its neighbors."""
    regions, levels = split_into_parts(image)
    # The regions are numbered in the order of their levels.
    lower, higher = _values_at_edges(regions)
    upward_px = np.bincount(lower, minlength=len(levels) + 1)
    downward_px = np.bincount(higher, minlength=len(levels) + 1)
    is_rim = (upward_px >= MIN_RIM_FRAC * (upward_px + downward_px))[1:]
    may_be_enclosed = ~is_rim & (levels > levels[:1])
    beside_cores = lower[may_be_enclosed[higher - 1]]
    enclosed_frac = np.count_nonzero(beside_cores) / max(len(beside_cores), 1)
    are_blocks = len(levels) > 2 and bool(lower.any()) and _are_blocks(regions)
    return Nesting(len(levels), int(is_rim.sum()), float(enclosed_frac), are_blocks)


def _are_blocks(regions: np.ndarray) -> bool:
    edges = [np.flatnonzero(np.diff(lines).any(axis=0)) + 1 for lines in (regions, regions.T)]
    stride = np.gcd.reduce(np.concatenate(edges))
    if not 1 < stride <= MAX_STRIDE:
        return False
    boxes = Instances(regions).boxes
    return bool(np.median((boxes[:, 2:] - boxes[:, :2]).min(axis=1)) <= stride)


def has_void(values: np.ndarray, voids: tuple[int, ...] = (255,)) -> bool:
    """Return whether an image holds exact ids and a void value, which is not the peak of a soft mask."""
    if values.max() == 255 and are_small_ids(set(np.unique(values[values > 0]).tolist()) - {255}):
        # The faint rim of a saturated mask has such values too, but each of them is scattered around it.
        ids = number_values(np.where(values == 255, 0, values).astype(np.int64))[0]
        # If the mask was enlarged, single blocks of its rim fill their boxes as well.
        if np.mean(fills_box(ids)[ids[ids > 0] - 1]) > 0.5 and not measure_nesting(values).are_blocks:
            return True
    # A soft mask has its lower levels next to the background, whereas an outline keeps the ids away from it.
    lower, higher = _values_at_edges(values)
    outer = higher[lower == 0]
    labeled = values[values > 0]
    return any(2 * np.sum(outer == void) > len(outer) and np.mean(labeled == void) < 0.5 for void in voids)


def fills_box(ids: np.ndarray) -> np.ndarray:
    """Return whether each object of an image of the numbers 1 to N is compact."""
    boxes = Instances(ids).boxes
    return np.asarray(np.bincount(ids.ravel())[1:] >= MIN_FILL_FRAC * (boxes[:, 2:] - boxes[:, :2]).prod(1))


def are_small_ids(values: Collection[float]) -> bool:
    """Return whether some values count objects and end far below 255, unlike the gray levels 85 and 170."""
    top = max(values, default=255)
    return top < 200 and (top < 50 or len(values) > top / 4)


def holds_8_bit_scores(image: np.ndarray) -> bool:
    """Return whether the integers (H, W) are an averaged or pooled mask that was multiplied by 255."""
    if not MIN_8_BIT_PEAK <= image.max() <= 255 or image.min() < 0 or np.mean(image == 0) < 0.5:
        return False
    lower, higher = _values_at_edges(image)
    steps = (higher - lower)[lower > 0]
    if not len(steps) or np.median(steps) < MAX_NOISE_LEVELS:
        return False
    if is_interpolated(image):  # The thin ramps of interpolated ids nest too.
        image = snap_to_plateaus(image, find_plateaus(image)[0])
    nesting = measure_nesting(image)
    return nesting.has_mostly_rims and (nesting.is_clear or nesting.are_blocks)


def _values_at_edges(image: np.ndarray) -> tuple[np.ndarray, np.ndarray]:
    """Return the lower and the higher value of all neighboring pixels that differ."""
    pairs = []
    for pixels, neighbors in ((image[1:], image[:-1]), (image[:, 1:], image[:, :-1])):
        differs = pixels != neighbors
        pairs.append(np.stack([pixels[differs], neighbors[differs]]))
    values = np.hstack(pairs)
    return values.min(axis=0), values.max(axis=0)
