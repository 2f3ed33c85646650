"""A segmenter's scores, which have the same shapes as label images and stacks of instance masks."""

from typing import NamedTuple

import numpy as np

from semraft.data.labels.label_sizes import MIN_LABEL_WIDTH

MIN_CLAIMED_FRAC = 0.95
"""Class scores assign at least this fraction of the pixels, whereas instance masks leave a background."""
SUM_TOLERANCE = 0.02
"""Probabilities in half precision add up to 1 only roughly."""
MAX_COLOR_CHANNELS = 4
MAX_OVERSHOOT = 0.5
"""Interpolation takes probabilities at most this far below 0 or above 1."""
MAX_SCALED_IDS = 64
"""An 8-bit image that was divided by 255 holds probabilities if it has more levels than this."""


class Scores(NamedTuple):
    """The best layer of each pixel of a stack, and the evidence on whether the layers are classes."""

    classes: np.ndarray
    layers: int
    is_complete: bool
    """Whether the layers leave no background."""
    are_logits: bool
    """The offset of logits is arbitrary, so even the best class may be negative."""
    is_binary: bool
    is_mostly_empty: bool


def reduce_stack(stack: np.ndarray) -> Scores:
    """Reduce scores or masks (K, H, W) to the best layer of each pixel."""
    return Scores(
        classes=stack.argmax(axis=0),
        layers=len(stack),
        is_complete=assigns_every_pixel(stack),
        are_logits=bool(stack.min() < 0),
        is_binary=bool(np.isin(stack[:, ::4, ::4], (0, 1, 255)).all()),
        is_mostly_empty=bool(np.mean(stack.max(axis=(1, 2)) <= 0) > 0.5),
    )


def without_batch_axes(array: np.ndarray) -> np.ndarray:
    """Remove the leading axes of length 1 from an image or a stack."""
    while array.ndim > 2 and len(array) == 1:
        array = array[0]
    return array


def cut_score_map(array: np.ndarray) -> np.ndarray:
    """Cut a map of probabilities at 0.5 and a map of logits at 0. Return any other array as it is."""
    if array.dtype.kind != "f" or not np.isfinite(array).all():
        return array
    scores = array[..., 0] if _is_gray(array) else array
    if scores.ndim != 2 or (scores == np.rint(scores)).all():
        return array
    if scores.min() < -MAX_OVERSHOOT:
        return scores > 0
    return array if scores.max() >= 1 + MAX_OVERSHOOT or _are_scaled_ids(scores) else scores > 0.5


def _is_gray(array: np.ndarray) -> bool:
    return array.shape[2:] in ((1,), (3,)) and bool((array == array[..., :1]).all())


def _is_8_bit_level(values: np.ndarray) -> np.ndarray:
    """Return whether each value is a level of an 8-bit image, which `ToTensor` may have divided by 255."""
    levels = values.astype(np.float64) * (255 if values.max() < 1 + MAX_OVERSHOOT else 1)
    return np.isclose(levels, np.rint(levels), rtol=1e-6, atol=0)


def _are_scaled_ids(image: np.ndarray) -> bool:
    values = np.unique(image)
    are_round = np.allclose(values, values.round(1))  # A probability of 0.2 equals 51 / 255 by chance.
    return len(values) <= MAX_SCALED_IDS and bool(_is_8_bit_level(values).all()) and not are_round


def _are_colors(array: np.ndarray) -> bool:
    """Return whether an array (H, W, C) with up to four channels is an image, and not scores."""
    some = array[::4, ::4]
    is_opaque = array.shape[2] == MAX_COLOR_CHANNELS and (some[..., -1] == 1).all()
    if is_opaque or (_is_gray(some) and _is_gray(array)):
        return True
    if array.dtype == bool or (np.abs(some.sum(axis=2) - 1) < SUM_TOLERANCE).all():
        return False
    if array.dtype.kind != "f" or np.isnan(array).any():
        return True
    return bool(some.min() >= -MAX_OVERSHOOT and _is_8_bit_level(some).all(axis=2).mean() > 0.5)


def as_stack(array: np.ndarray) -> np.ndarray | None:
    """Return an array (K, H, W) or (H, W, K) with its K layers first, or None if it has another form."""
    if array.ndim != 3 or min(array.shape) < 2 or array.dtype.kind not in "biuf":
        return None
    if array.shape[2] <= MAX_COLOR_CHANNELS:
        return None if _are_colors(array) else np.moveaxis(array, 2, 0)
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
