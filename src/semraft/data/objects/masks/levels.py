"""The flat levels of a label image, which survive scaling and interpolation."""

import cv2
import numpy as np

from semraft.sample import Mask

MIN_RAMP_FRAC = 0.15
"""An image was interpolated if this fraction of its contrast lies in steps that continue another step."""
MIN_PLATEAU_FRAC = 0.05
"""At least this fraction of the pixels of interpolated objects is still flat."""
MIN_TERRACE_FRAC = 0.01
"""On a quantized slope, more than this fraction of the steps is small and joins two flat levels."""
MAX_UNDECIDED_FRAC = 0.05
"""The lower half of the range holds at most this fraction of the sum of a confident segmenter's scores."""
MAX_SCALED_IDS = 64
"""An image of fractions holds scores if it has more flat levels than this."""
MIN_LEVEL = 1e-5
"""No id is smaller, even after a division by 65535."""
RESOLUTION = 4096
"""Values are compared in this many steps up to the largest one, which hides rounding errors."""
_SQUARE = np.ones((3, 3), np.uint8)


def is_interpolated(image: np.ndarray) -> bool:
    """Return whether many edges of an image (H, W) have intermediate values."""
    in_ramps = contrast = 0.0
    stride = 1 + min(image.shape) // 128
    for lines in (image[::stride], image.T[::stride]):
        steps = np.diff(lines.astype(np.float32))
        before, after = steps[:, :-1], steps[:, 1:]
        # Rounding errors next to an edge are not a step.
        in_ramps += np.abs(before + after)[before * after > 1e-3 * (before + after) ** 2].sum()
        contrast += np.abs(steps).sum()
    return bool(in_ramps > MIN_RAMP_FRAC * contrast)


def has_blended_corners(ids: np.ndarray) -> bool:
    """Return whether specks of 1 lie between 0 and 2, which is all that rounding may leave of their blend."""
    if not 2 <= ids.max() <= 3:  # Larger ids leave ramps.
        return False
    zeros, ones, twos = (
        cv2.boxFilter((ids == value).astype(np.uint8, order="C"), -1, (5, 5), normalize=False)
        for value in range(3)
    )
    return bool(np.sum((ids == 1) & (ones <= 3) & (twos > ones) & (zeros > twos)) >= 2)


def _to_steps(image: np.ndarray) -> np.ndarray:
    wide = image.astype(np.float32, order="C")
    return np.asarray(np.rint(wide * (RESOLUTION / max(np.abs(wide).max(), MIN_LEVEL))))


def find_plateaus(image: np.ndarray) -> tuple[Mask, np.ndarray]:
    """Return the flat pixels of an image (H, W) above its background, and their distinct values in order.

    The background is the lowest flat value. A smooth map has no plateaus, even if it is quantized.
    """
    steps = _to_steps(image)
    is_flat = cv2.morphologyEx(steps, cv2.MORPH_GRADIENT, _SQUARE) == 0
    levels = np.unique(steps[is_flat])
    nothing = np.zeros_like(is_flat), levels[:0]
    if len(levels) < 2 or np.abs(image).max() < MIN_LEVEL:
        return nothing
    is_raised = steps > levels[0]
    if is_flat[is_raised].mean() < MIN_PLATEAU_FRAC or _are_terraces(steps, levels):
        return nothing
    plateaus = is_flat & is_raised
    return plateaus, _group_levels(image[plateaus], steps[plateaus])[0]


def _are_terraces(steps: np.ndarray, levels: np.ndarray) -> bool:
    """Return whether flat levels lead into each other in small steps, as on a slope that was quantized."""
    heights = np.abs(np.diff(steps))
    is_level = np.isin(steps, levels)
    is_terrace = is_level[:, 1:] & is_level[:, :-1] & (heights > 0) & (heights < RESOLUTION / MAX_SCALED_IDS)
    if is_terrace.sum() <= MIN_TERRACE_FRAC * np.count_nonzero(heights):
        return False
    if is_interpolated(steps):
        return len(np.unique(steps)) > MAX_SCALED_IDS
    # Enlarged probabilities form flat blocks, but they are finer than 8-bit ids and mostly near 0 or 1.
    is_decided = steps[steps < RESOLUTION / 2].sum() < MAX_UNDECIDED_FRAC * steps.sum()
    return bool(is_decided and heights[is_terrace].min() < RESOLUTION // 256)


def snap_to_plateaus(image: np.ndarray, plateaus: Mask) -> np.ndarray:
    """Undo the interpolation of flat levels on a background of 0, given the result of `find_plateaus`."""
    from scipy import ndimage

    flat = np.zeros(image.shape, np.float32)
    if not plateaus.any():
        return flat
    levels, ranks = _group_levels(image[plateaus], _to_steps(image)[plateaus])
    if len(levels) == 1:  # This saves the slow search for the nearest plateau.
        return np.where(image > levels[0] / 2, np.float32(levels[0]), flat)
    flat[plateaus] = levels[ranks]
    nearest = ndimage.distance_transform_edt(~plateaus, return_distances=False, return_indices=True)
    filled = flat[*nearest]
    return np.where(image > filled / 2, filled, 0)


def _group_levels(values: np.ndarray, steps: np.ndarray) -> tuple[np.ndarray, np.ndarray]:
    """Return the median of the values at each step, and the index of each value's median."""
    _, ranks, counts = np.unique(steps, return_inverse=True, return_counts=True)
    return np.sort(values)[counts.cumsum() - (counts + 1) // 2].astype(np.float64), ranks
