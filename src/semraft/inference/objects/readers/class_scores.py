"""A segmenter's scores for each class, which have the same shape as a stack of instance masks."""

import numpy as np

from semraft.data.labels.label_sizes import MIN_LABEL_WIDTH

MIN_CLAIMED_FRAC = 0.95
"""Class scores assign at least this fraction of the pixels, whereas instance masks leave a background."""
SUM_TOLERANCE = 0.02
"""Probabilities in half precision add up to 1 only roughly."""
MAX_COLOR_CHANNELS = 4


def as_stack(array: np.ndarray) -> np.ndarray | None:
    """Return an array (K, H, W) or (H, W, K) with its K layers first, or None if it has another form."""
    if array.ndim != 3 or min(array.shape) < 2 or array.shape[2] <= MAX_COLOR_CHANNELS:
        return None
    if array.dtype.kind not in "biuf":
        return None
    # There may be more classes than rows, but neighboring pixels differ less than neighboring classes.
    some = np.nan_to_num(array[:, ::8]).astype(np.float64)
    along_first, along_last = (np.abs(np.diff(some, axis=axis)).mean() for axis in (0, 2))
    has_layers_last = len(array) >= MIN_LABEL_WIDTH and along_last > along_first
    return np.moveaxis(array, 2, 0) if has_layers_last else array


def mask_threshold(stack: np.ndarray) -> float:
    """Return the value above which a mask is set: 0 for logits, and otherwise the middle of the range."""
    if stack.min(initial=0) < 0:
        return 0
    return 127 if stack.max(initial=0) == 255 else 0.5


def assigns_every_pixel(stack: np.ndarray) -> bool:
    """Return whether logits, probabilities, log-probabilities or masks (K, H, W) leave no background."""
    some = stack[:, ::4, ::4].astype(np.float32)
    probabilities = np.exp(some) if some.max() <= 0 else some
    is_distribution = np.abs(probabilities.sum(axis=0) - 1) < SUM_TOLERANCE
    is_set = some.max(axis=0) > mask_threshold(some)
    return bool(np.mean(is_distribution | is_set) >= MIN_CLAIMED_FRAC)
