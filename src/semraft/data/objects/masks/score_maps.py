"""The meaning of an image of floats, which holds scores unless the user or the data shows that it has ids."""

from typing import Literal, NamedTuple

import cv2
import numpy as np

from semraft.data.objects.doubts import doubt
from semraft.data.objects.ids import number_values
from semraft.data.objects.masks.class_scores import is_gray
from semraft.data.objects.masks.levels import is_interpolated
from semraft.data.objects.masks.scaled_ids import MAX_ID, MAX_OVERSHOOT, ScaledIds, find_scaled_ids
from semraft.sample import Mask
from semraft.sample.instances import number_parts
from semraft.system.notices import warn

Meaning = Literal["unknown", "probabilities", "logits", "log-probabilities", "ids", "classes", "stated ids"]
"""What is known about the floats of a source. With "classes", the user has named classes or their table."""
MIN_GRAY_PEAK = 64
"""Values that reach this level are the gray levels of an image, and not logits."""
MAX_ROUNDING = 0.011
"""Probabilities are rounded to steps below this size."""
MIN_HOOD_FRAC = 1 / 3
"""A masked hood or sky takes this fraction of the frame's last or first row."""
_SCORES = "probabilities", "logits", "log-probabilities"
_LOG_HALF = np.log(0.5)


class ScoreMap(NamedTuple):
    """An interpreted image."""

    pixels: np.ndarray
    """A mask of bools, or else an image of labels."""
    proven: Meaning = "unknown"
    """What the image proves about the other images of its source."""
    notice: str = ""
    is_doubtful: bool = False
    """Whether the image may be a class map whose ids cannot be restored."""


def cut_score_map(array: np.ndarray, known: Meaning = "unknown") -> ScoreMap:
    """Interpret an image like `interpret_floats`, and report what is not certain."""
    score_map = interpret_floats(array, known)
    if score_map.is_doubtful:
        remedy = (
            "pass ids as integers, resized with nearest-neighbor interpolation, and scores as `array > 0.5`"
        )
        doubt("the fractions may be class ids that were scaled or interpolated", remedy)
    elif score_map.notice:
        warn(f"objects: {score_map.notice}")
    return score_map


def interpret_floats(array: np.ndarray, known: Meaning) -> ScoreMap:
    """Cut scores at a probability of 0.5, and restore scaled ids. Other arrays stay as they are."""
    if array.dtype.kind != "f" or not array.size or not (array < np.inf).all():
        return ScoreMap(array)
    scores = array[..., 0] if is_gray(array) else array
    if scores.ndim != 2:
        return ScoreMap(array)
    if (scores == np.rint(scores)).all() and not _are_rounded_logits(scores):
        return ScoreMap(array)
    scores = _without_fill_value(scores.astype(np.promote_types(scores.dtype, np.float32)))
    if known == "logits" and not (scores.min() >= 0 and np.mean(scores > 0) > 0.5):
        return ScoreMap(scores > 0)
    if scores.max() <= 0:
        return _cut_negative_scores(scores, known)

    scaled = find_scaled_ids(scores)
    if scaled is not None and _are_ids(scaled, known):
        return _from_ids(scaled, scores)
    if scores.max() >= MIN_GRAY_PEAK and np.median(scores) > -1:
        return ScoreMap(array)
    # Bicubic interpolation gives a class map a few negative values, but leaves most of its ids whole.
    is_class_map = np.mean((scores > 0) & (scores == np.rint(scores))) > 0.5
    if scores.min() < -MAX_OVERSHOOT and np.mean(scores < 0) > np.mean(scores == 0) and not is_class_map:
        return ScoreMap(scores > 0, "logits")
    if scores.min() < -MAX_OVERSHOOT or scores.max() >= 1 + MAX_OVERSHOOT:
        raise ValueError("the values may be ids or scores: pass ids as integers, and scores as `array > 0`")
    return _cut_probabilities(scores, scaled, known)


def _are_rounded_logits(values: np.ndarray) -> bool:
    """Return whether most whole numbers other than 0 lie below -1, which is the lowest usual id."""
    negative = values[values < -1]
    if len(negative) <= np.sum(values > 0):
        return False
    is_void_id = negative.min() == negative.max() and np.mean(values == 0) >= 0.5
    return not is_void_id


def _without_fill_value(scores: np.ndarray) -> np.ndarray:
    """Replace the one negative number with which a part of some probabilities was masked by 0."""
    is_negative = scores < 0
    if 0 < is_negative.mean() < 0.5 and 0 < scores.max() <= 1 and scores[is_negative].max() == scores.min():
        return np.where(is_negative, 0, scores)
    return scores


def _are_ids(scaled: ScaledIds, known: Meaning) -> bool:
    if known in _SCORES:
        return False
    if known == "stated ids" or scaled.is_proven:
        return True
    is_class_map = known == "classes" and bool(scaled.ids[0].all()) and bool(scaled.scale)
    return scaled.is_possible and (known == "ids" or is_class_map)


def _from_ids(scaled: ScaledIds, scores: np.ndarray) -> ScoreMap:
    levels = np.unique(scaled.ids[scaled.ids > 0])
    if levels.tolist() == [255] or (levels.tolist() == [1] and scores.max() > 0.5):
        return ScoreMap(scaled.ids > 0)  # Ids and scores mean the same in a mask with soft edges.
    notice = (
        "the fractions seem to be ids that were scaled, as by 255 or by their maximum: pass ids as integers. "
        "If they are probabilities, pass `array > 0.5`"
    )
    is_exact = (scaled.is_proven or scaled.scale == MAX_ID) and not is_interpolated(scores)
    proven: Meaning = "ids" if scaled.is_proven and len(levels) > 2 else "unknown"
    return ScoreMap(scaled.ids, proven, notice, _fills_frame(scaled.ids, scores) and not is_exact)


def _fills_frame(ids: np.ndarray, scores: np.ndarray) -> bool:
    """Return whether levels lie side by side as the classes of a scene do, without a background or slopes."""
    id_steps, steps = (np.abs(np.diff(image, axis=0)) for image in (ids, scores))
    is_edge = id_steps > 0
    if not is_edge.any() or (np.median(id_steps[is_edge]) <= 1 and np.median(steps[is_edge]) < MAX_ROUNDING):
        return False
    is_raised = ids > ids.min()
    has_white_background = np.mean(ids == ids.max()) > 0.6
    return bool(is_raised.mean() > 0.5 or is_raised[0].mean() > 0.9) and not has_white_background


def _cut_probabilities(scores: np.ndarray, scaled: ScaledIds | None, known: Meaning) -> ScoreMap:
    mask = scores > 0.5
    if scaled is None or not scaled.is_possible:
        return ScoreMap(mask, "probabilities" if mask.any() else "unknown")
    if (known in _SCORES and not scaled.is_proven) or not _loses_ids(mask, scaled.ids):
        return ScoreMap(mask)
    notice = "a cut at 0.5, as for probabilities, removes or merges flat regions: pass ids as integers"
    return ScoreMap(mask, notice=notice, is_doubtful=_fills_frame(scaled.ids, scores))


def _loses_ids(mask: Mask, ids: np.ndarray) -> bool:
    """Return whether a mask lacks most of an id above the background, or has fewer parts than ids."""
    numbers, _ = number_values(ids - ids.min())
    areas = np.bincount(numbers.ravel())
    kept = np.bincount(numbers[mask], minlength=len(areas))
    return bool((2 * kept < areas)[1:].any() or number_parts(mask).max() < numbers.max())


def _cut_negative_scores(scores: np.ndarray, known: Meaning) -> ScoreMap:
    """Cut log-probabilities, or the logits of a frame without objects. A zero may be certain or masked."""
    is_likely = (scores > _LOG_HALF) & ~_find_masked_border(scores)
    if known == "log-probabilities" or not is_likely.any():
        return ScoreMap(is_likely)
    likely = scores[is_likely]
    nothing = np.zeros_like(is_likely)
    if not likely.any() and len(np.unique(scores)) > 2:
        notice = "zeros among negative scores are taken for masked logits: for log-probabilities, pass `exp`"
        return ScoreMap(nothing, notice=notice)
    # Only log-probabilities crowd just below 0.
    if np.mean(likely > np.log(0.9)) > 0.5:
        return ScoreMap(is_likely, "log-probabilities")
    notice = "no score is positive, so as logits they hold no object: for log-probabilities, pass `exp`"
    return ScoreMap(nothing, notice=notice)


def _find_masked_border(scores: np.ndarray) -> Mask:
    """Return the regions of zeros that lie along the border of the frame, and begin without a slope."""
    parts = number_parts(scores == 0)
    masked = np.zeros(scores.shape, bool)
    rows, columns = parts[[0, -1]], parts.T[[0, -1]]
    for number in np.setdiff1d(np.append(rows, columns), 0):
        is_band = (rows == number).mean(axis=1).max() > MIN_HOOD_FRAC or (columns == number).all(axis=1).any()
        if is_band:
            part = parts == number
            around = cv2.dilate(part.view(np.uint8), np.ones((3, 3), np.uint8)) > part
            masked |= part & (np.median(scores[around]) < _LOG_HALF)
    return masked
