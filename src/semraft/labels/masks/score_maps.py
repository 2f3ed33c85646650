"""The meaning of an image of floats, which holds scores unless the user or the data shows that it has ids."""

from typing import Literal, NamedTuple

import cv2
import numpy as np

from semraft.labels.checks import check_edges
from semraft.labels.instances import number_parts, number_values
from semraft.labels.masks.class_scores import is_gray
from semraft.labels.masks.scaled_ids import MAX_OVERSHOOT, ScaledIds, find_scaled_ids
from semraft.sample import Mask
from semraft.system.notices import warn

Meaning = Literal["unknown", "probabilities", "logits", "log-probabilities", "ids", "classes", "stated ids"]
"""What is known about the floats of a source. With "classes", the user has named classes or their table."""
MIN_GRAY_PEAK = 64
"""Values that reach this level are the gray levels of an image, and not logits."""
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


def cut_score_map(array: np.ndarray, known: Meaning = "unknown") -> ScoreMap:
    """Interpret an image like `interpret_floats`, and warn if it is ambiguous."""
    score_map = interpret_floats(array, known)
    if score_map.notice:
        warn(f"objects: {score_map.notice}")
        if score_map.pixels.max() > 1:  # Blends do no harm to a mask.
            check_edges(array)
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
    if scores.min() < -MAX_OVERSHOOT and np.mean(scores < 0) > np.mean(scores == 0):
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
    is_class_map = known == "classes" and bool(scaled.ids[0].all()) and scaled.has_scale
    return scaled.is_possible and (known == "ids" or is_class_map)


def _from_ids(scaled: ScaledIds, scores: np.ndarray) -> ScoreMap:
    levels = np.unique(scaled.ids[scaled.ids > 0])
    if levels.tolist() == [255] or (levels.tolist() == [1] and scores.max() > 0.5):
        return ScoreMap(scaled.ids > 0)  # Ids and scores mean the same in a mask with soft edges.
    notice = (
        "the fractions seem to be ids that were scaled, as by 255 or by their maximum: pass ids as integers. "
        "If they are probabilities, pass `array > 0.5`"
    )
    return ScoreMap(scaled.ids, "ids" if scaled.is_proven and len(levels) > 2 else "unknown", notice)


def _cut_probabilities(scores: np.ndarray, scaled: ScaledIds | None, known: Meaning) -> ScoreMap:
    mask = scores > 0.5
    if scaled is None or not scaled.is_possible:
        return ScoreMap(mask, "probabilities" if mask.any() else "unknown")
    if (known in _SCORES and not scaled.is_proven) or not _loses_ids(mask, scaled.ids):
        return ScoreMap(mask)
    notice = "a cut at 0.5, as for probabilities, removes or merges flat regions: pass ids as integers"
    return ScoreMap(mask, notice=notice)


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
