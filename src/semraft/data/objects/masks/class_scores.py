"""A segmenter's scores, which have the same shapes as label images and stacks of instance masks."""

import numpy as np

from semraft.data.labels.label_sizes import MIN_LABEL_WIDTH
from semraft.data.objects.checks import check_loss
from semraft.data.objects.masks.levels import find_plateaus
from semraft.data.objects.masks.scaled_ids import MAX_OVERSHOOT, find_scale
from semraft.system.notices import warn

MIN_CLAIMED_FRAC = 0.95
"""Class scores assign at least this fraction of the pixels, whereas instance masks leave a background."""
SUM_TOLERANCE = 0.02
"""Probabilities in half precision add up to 1 only roughly."""
MIN_ZERO_FRAC = 0.05
"""A background or a road with the id 0 covers at least this fraction of a label image."""
MIN_FILLED_ROWS_FRAC = 0.5
"""A mask for the hood or the sky leaves more than this fraction of the rows untouched."""
MAX_COLOR_CHANNELS = 4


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


def is_gray(array: np.ndarray) -> bool:
    """Return whether an array is an image (H, W, C) whose channels are equal."""
    return array.shape[2:] in ((1,), (3,)) and bool((array == array[..., :1]).all())


def _is_8_bit_level(values: np.ndarray) -> np.ndarray:
    """Return whether each value is a level of an 8-bit image, which `ToTensor` may have divided by 255."""
    levels = values.astype(np.float64) * (255 if values.max() < 1 + MAX_OVERSHOOT else 1)
    return np.isclose(levels, np.rint(levels), rtol=1e-6, atol=0)


def _are_colors(array: np.ndarray) -> bool:
    """Return whether an array (H, W, C) with up to four channels is an image, and not scores."""
    some = array[::4, ::4]
    is_opaque = array.shape[2] == MAX_COLOR_CHANNELS and (some[..., -1] == 1).all()
    if is_opaque or (is_gray(some) and is_gray(array)):
        return True
    sums = some.sum(axis=2)[~_find_masked(np.moveaxis(some, 2, 0))]
    if array.dtype == bool or (np.abs(sums - 1) < SUM_TOLERANCE).all():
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
    lowest = stack.min(initial=0)
    if lowest < -MAX_OVERSHOOT or (lowest < 0 and np.mean(stack < 0) > 0.5):
        return 0
    return 127 if stack.max(initial=0) == 255 else 0.5


def cut_masks(stack: np.ndarray) -> list[np.ndarray]:
    """Convert masks (N, H, W) to bools. A mask that was scaled like an image is cut at half of its level."""
    if stack.dtype == bool:
        return list(stack)
    cut = mask_threshold(stack)
    masks = list(stack > cut)
    levels = _find_flat_levels(stack, cut)
    lowest = min(levels.values(), default=1)
    are_divided = lowest < 0.5 and stack.max() < 0.5 and find_scale(np.unique([*levels.values()]))
    if lowest <= 0.5 and not are_divided:
        warn(f"objects: a mask of {lowest:.2g} is left out as improbable: to keep it, pass `masks > 0`")
    if are_divided:  # A small mask has no flat level, but it was divided like the others.
        levels = dict.fromkeys(range(len(stack)), lowest) | levels
    for at, level in levels.items():
        if are_divided or level >= 1:
            masks[at] = stack[at] > level / 2
    held = sum(bool(layer.min() == 0 and layer.max() > 0.5 / 255) for layer in stack)
    kept = sum(bool(mask.any()) for mask in masks)
    check_loss("objects", held, kept, f"their masks stay below {cut}: pass them as bools")
    return masks


def _find_flat_levels(stack: np.ndarray, cut: float) -> dict[int, float]:
    """Return the level of each layer that has a single flat level on 0, unless `cut` is near half of it."""
    flat_levels = {}
    for index, layer in enumerate(stack):
        if not 1.5 * cut < layer.max() < 2.5 * cut and np.mean(layer == 0) > MIN_ZERO_FRAC:
            levels = find_plateaus(layer)[1]
            if len(levels) == 1 and levels[0] > 0:
                flat_levels[index] = float(levels[0])
    return flat_levels


def assigns_every_pixel(stack: np.ndarray) -> bool:
    """Return whether logits, probabilities, log-probabilities or masks (K, H, W) leave no background."""
    some = stack[:, ::4, ::4].astype(np.float32)
    probabilities = np.exp(some) if some.max() <= 0 else some
    is_distribution = np.abs(probabilities.sum(axis=0) - 1) < SUM_TOLERANCE
    is_set = some.max(axis=0) > mask_threshold(some)
    return bool(np.mean((is_distribution | is_set)[~_find_masked(some)]) >= MIN_CLAIMED_FRAC)


def _find_masked(stack: np.ndarray) -> np.ndarray:
    """Return the pixels at which all scores were set to 0, as opposed to the background of masks."""
    is_blank = ~stack.any(axis=0)
    # Unlike objects, classes fill many rows from side to side.
    fills_rows = np.mean(is_blank.mean(axis=1) < 1 - MIN_CLAIMED_FRAC) > MIN_FILLED_ROWS_FRAC
    return np.asarray(is_blank & fills_rows)
