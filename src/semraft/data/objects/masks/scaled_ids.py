"""The exception to the rule that fractions are scores: ids that were divided, as by `ToTensor`."""

from typing import NamedTuple

import cv2
import numpy as np

from semraft.data.objects.masks.levels import MAX_SCALED_IDS, find_plateaus, is_interpolated, snap_to_plateaus
from semraft.data.objects.masks.nesting import has_void, measure_nesting

MAX_OVERSHOOT = 0.5
"""Interpolation takes probabilities at most this far below 0 or above 1."""
MAX_ID = 255
FULL_RANGES = 255, 65535
"""The divisors that convert images of 8 and 16 bits to floats."""
MIN_USED_FRAC = 0.75
"""Ids count the objects if this fraction of the numbers up to the largest one is in use."""
MAX_RIMS_PER_ID = 1.4
"""An object behind another one forms one rim, whereas a level of a mean forms one on each side."""
MAX_VOTES = 6
"""A divisor up to this number may also be the number of masks in a mean."""
MIN_ROUND_SCORE = 0.05
"""From this value on, a number with two decimals is likely to be a rounded score."""
_SQUARE = np.ones((3, 3), np.uint8)


class ScaledIds(NamedTuple):
    """The ids that an image of fractions may stand for."""

    ids: np.ndarray
    scale: float | None
    """The divisor. If it is not known, the ids are the ranks of the levels."""
    is_proven: bool
    """Whether scores would not look like this image."""
    is_possible: bool
    """Whether ids may look like this image."""


def find_scaled_ids(image: np.ndarray) -> ScaledIds | None:
    """Return the ids behind an image (H, W), or None if it does not consist of flat levels from 0 up."""
    flat = _without_blends(image)
    if flat is None:
        return None
    levels = np.unique(flat[flat > 0])
    scale = find_scale(levels)
    if scale == MAX_ID and image.min() > 0:  # The lowest class of a scene is not a background.
        flat = image.clip(0, 1)
    ids = np.rint(scale * flat) if scale else np.searchsorted(levels, flat, side="right").astype(np.float32)
    if np.mean(ids[0] == 0) < 0.1:
        is_proven = bool(scale and np.mean(ids == ids.max()) > 0.5)  # The background is white.
        is_possible = len(levels) <= MAX_SCALED_IDS
    else:
        is_proven, is_possible = _judge_layout(ids, levels, scale)
        is_possible |= bool(np.mean(ids > 0) > 0.5)  # Scores leave most of a frame at their lowest level.
        if flat is not image and len(levels) > 1 and np.isclose(levels[-1], 1):
            is_proven &= not _may_be_soft_mask(image, flat, float(levels[0]))
    return ScaledIds(ids, scale, is_proven, is_proven or is_possible)


def _judge_layout(ids: np.ndarray, levels: np.ndarray, scale: float | None) -> tuple[bool, bool]:
    """Return whether regions on a background of 0 must be objects, and whether they may be."""
    nesting = measure_nesting(ids)
    if scale in FULL_RANGES or levels[-1] >= 1 + MAX_OVERSHOOT:
        # Few scores have such values, so it takes more than a row of cars to outweigh them.
        is_nested = nesting.are_blocks or (nesting.is_clear and len(levels) > 2)
        return not is_nested or has_void(ids), len(levels) <= MAX_SCALED_IDS
    are_counted = len(levels) >= MIN_USED_FRAC * ids.max() and np.isclose(levels[-1], 1)
    max_rims = MAX_RIMS_PER_ID * (len(levels) - 1) if are_counted else 0
    wide = np.unique(ids[cv2.morphologyEx(ids.astype(np.float32), cv2.MORPH_GRADIENT, _SQUARE) == 0])
    are_slivers = 2 * int(np.count_nonzero(wide)) <= len(levels)
    is_nested = nesting.rims > max_rims or nesting.is_clear or nesting.are_blocks or are_slivers
    must_be_scores = nesting.are_blocks or (nesting.is_clear and nesting.rims > 1)
    return bool(scale) and not is_nested, not must_be_scores


def find_scale(levels: np.ndarray) -> float | None:
    """Return the factor that turns sorted positive levels into ids, or None if none fits beyond chance."""
    if _are_whole(levels, 1):
        return 1
    is_normalized = np.isclose(levels[-1], 1)
    are_round = levels[0] >= MIN_ROUND_SCORE and _are_whole(levels, 100)
    if is_normalized:
        scale = next((top for top in range(2, MAX_ID + 1) if _are_whole(levels, top)), None)
        if scale is None or len(levels) >= MIN_USED_FRAC * scale:
            return scale
        return None if are_round or scale <= MAX_VOTES else scale
    are_votes = any(_are_whole(levels, count) for count in range(2, MAX_VOTES + 1))
    for scale in () if are_round or are_votes else FULL_RANGES:
        if scale * float(levels[-1]) <= MAX_ID and _are_whole(levels, scale):
            return scale
    are_consecutive = np.allclose(levels / levels[0], np.arange(1, len(levels) + 1), rtol=1e-3)
    return 1 / float(levels[0]) if are_consecutive and len(levels) > (2 if are_round else 1) else None


def _are_whole(levels: np.ndarray, scale: float) -> bool:
    """Return whether levels times a factor are whole numbers, within the precision of the levels."""
    with np.errstate(over="ignore"):
        has_half_precision = (levels == levels.astype(np.float16)).all()
    ids = scale * levels.astype(np.float64)
    return bool(np.allclose(ids, np.rint(ids), rtol=2**-11 if has_half_precision else 1e-5, atol=0))


def _without_blends(image: np.ndarray) -> np.ndarray | None:
    """Return an image with only its flat levels, or None if it has too many levels or negative ones."""
    values = np.unique(image)
    if values[-1] <= 0 or values[0] < -MAX_OVERSHOOT * values[-1]:
        return None
    has_few_values = values[0] >= 0 and len(values) <= MAX_ID + 1
    if not has_few_values or is_interpolated(image):
        plateaus, levels = find_plateaus(image)
        if 0 < len(levels) <= MAX_SCALED_IDS and levels[0] > 0:
            # The rims of a mean lie on the same grid as its flat levels, and must stay visible.
            scale = find_scale(levels)
            if not (has_few_values and scale and _are_whole(values, scale)):
                return snap_to_plateaus(image, plateaus)
    return image if has_few_values else None


def _may_be_soft_mask(image: np.ndarray, flat: np.ndarray, lowest: float) -> bool:
    """Return whether the lowest flat level of a blended image is explained without ids."""
    # Pooling lowers the level of a small object, and leaves a rim beside a larger one.
    if lowest > 0.5 or measure_nesting(flat).rims == len(np.unique(flat)) - 2:
        return True
    # Interpolation blends all objects, whereas a mean leaves the mistake of one mask sharp.
    is_near = cv2.dilate((flat == lowest).astype(np.uint8), _SQUARE) > 0
    return bool(np.allclose(flat[is_near], image[is_near]))
