"""A segmenter's scores, which have the same shapes as label images and stacks of instance masks."""

import numpy as np

from semraft.data.labels.label_levels import MAX_SCALED_IDS, find_plateaus, restore_ids
from semraft.data.labels.label_sizes import MIN_LABEL_WIDTH
from semraft.inference.objects.checks import check_edges, check_loss
from semraft.notices import warn

MIN_CLAIMED_FRAC = 0.95
"""Class scores assign at least this fraction of the pixels, whereas instance masks leave a background."""
SUM_TOLERANCE = 0.02
"""Probabilities in half precision add up to 1 only roughly."""
MIN_ZERO_FRAC = 0.05
"""A background or a road with the id 0 covers at least this fraction of a label image."""
MAX_COLOR_CHANNELS = 4
MAX_OVERSHOOT = 0.5
"""Interpolation takes probabilities at most this far below 0 or above 1."""


class Scores:
    """The best layer of each pixel of a stack (K, H, W), and the evidence that the layers are classes."""

    def __init__(self, stack: np.ndarray) -> None:
        self.classes = stack.argmax(axis=0)
        self.layers = len(stack)
        self.is_complete = assigns_every_pixel(stack)
        """Whether the layers leave no background."""
        self.are_logits = bool(stack.min() < 0)
        """The offset of logits is arbitrary, so even the best class may be negative."""
        self.is_binary = bool(np.isin(stack[:, ::4, ::4], (0, 1, 255)).all())
        self.is_mostly_empty = bool(np.mean(stack.max(axis=(1, 2)) <= 0) > 0.5)


def without_batch_axes(array: np.ndarray) -> np.ndarray:
    """Remove the leading axes of length 1 from an image or a stack."""
    while array.ndim > 2 and len(array) == 1:
        array = array[0]
    return array


def cut_score_map(array: np.ndarray) -> np.ndarray:
    """Cut probabilities at 0.5 and logits at 0, and restore scaled labels. Other arrays stay as they are."""
    if array.dtype.kind != "f" or not np.isfinite(array).all():
        return array
    scores = array[..., 0] if _is_gray(array) else array
    if scores.ndim != 2 or (scores == np.rint(scores)).all() or _are_scaled_ids(scores):
        return array
    if scores.max() <= 0 and np.sum(scores > np.log(0.9)) > np.sum(scores > np.log(0.5)) / 2:
        return np.asarray(scores > np.log(0.5))  # Only log-probabilities crowd just below 0.
    plateaus, levels = find_plateaus(scores)
    has_zero = np.mean(scores == 0) > MIN_ZERO_FRAC and bool((levels > 0).all())
    if has_zero and len(levels) == 1:
        return np.asarray(scores > (0.5 if 0.75 < levels[0] <= 1 else levels[0] / 2))
    if has_zero and 1 < len(levels) <= MAX_SCALED_IDS:
        check_edges(scores)
        if scores.max() <= 1 and scores[0].all():
            warn("objects: the classes seem to be divided by a maximum, which is guessed: pass integers")
        return restore_ids(scores, plateaus)
    cut = 0 if scores.min() < -MAX_OVERSHOOT else 0.5
    if cut and scores.max() >= 1 + MAX_OVERSHOOT:
        return array
    if (levels <= cut).any() and (has_zero or len(levels) <= MAX_SCALED_IDS):
        warn(f"objects: a cut at {cut}, as for scores, removes flat regions: pass ids as integers")
    return scores > cut


def _is_gray(array: np.ndarray) -> bool:
    return array.shape[2:] in ((1,), (3,)) and bool((array == array[..., :1]).all())


def _is_8_bit_level(values: np.ndarray, rtol: float = 1e-6) -> np.ndarray:
    """Return whether each value is a level of an 8-bit image, which `ToTensor` may have divided by 255."""
    levels = values.astype(np.float64) * (255 if values.max() < 1 + MAX_OVERSHOOT else 1)
    return np.isclose(levels, np.rint(levels), rtol=rtol, atol=0)


def _are_scaled_ids(image: np.ndarray) -> bool:
    values = np.unique(image)
    are_round = np.allclose(values, values.round(1))  # A probability of 0.2 equals 51 / 255 by chance.
    is_8_bit = values[0] >= 0 and values[-1] <= 1 and _is_8_bit_level(values, 2**-11).all()  # As in float16.
    return len(values) <= MAX_SCALED_IDS and bool(is_8_bit) and not are_round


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
    overshoot = MAX_OVERSHOOT * (255 if np.mean(some == 0) > 0.5 else 1)
    return bool(some.min() >= -overshoot and _is_8_bit_level(some).all(axis=2).mean() > 0.5)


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


def cut_masks(stack: np.ndarray) -> list[np.ndarray]:
    """Convert masks (N, H, W) to bools. A mask with one flat level on 0 is cut at half of that level."""
    cut = mask_threshold(stack)
    masks = list(stack > cut)
    for at, layer in enumerate(stack):
        is_scaled = stack.dtype != bool and not 1.5 * cut < layer.max() < 2.5 * cut
        if is_scaled and np.mean(layer == 0) > MIN_ZERO_FRAC and len(level := find_plateaus(layer)[1]) == 1:
            masks[at] = layer > level[0] / 2
    held = sum(bool(layer.min() == 0 and layer.max() > 0.5 / 255) for layer in stack)
    kept = sum(bool(mask.any()) for mask in masks)
    check_loss("objects", held, kept, f"their masks stay below {cut}: pass them as bools")
    return masks


def assigns_every_pixel(stack: np.ndarray) -> bool:
    """Return whether logits, probabilities, log-probabilities or masks (K, H, W) leave no background."""
    some = stack[:, ::4, ::4].astype(np.float32)
    probabilities = np.exp(some) if some.max() <= 0 else some
    is_distribution = np.abs(probabilities.sum(axis=0) - 1) < SUM_TOLERANCE
    is_set = some.max(axis=0) > mask_threshold(some)
    return bool(np.mean(is_distribution | is_set) >= MIN_CLAIMED_FRAC)
