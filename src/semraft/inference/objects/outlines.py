"""The masks of detected objects, which are reused from earlier frames or predicted by the mask model."""

from functools import partial
from typing import NamedTuple

import numpy as np

from semraft.data.labels.synonyms import VEHICLES, common_class
from semraft.data.objects.detections import Detection, mask_detection
from semraft.inference.estimator.tracking.mask_track import find_cut_sides, touches_border
from semraft.inference.estimator.tracking.tracker import GOOD_OVERLAP
from semraft.inference.objects.pretrained.box_masks import masks_in_tiles
from semraft.inference.objects.sources import ModelSource
from semraft.sample import Image, Mask
from semraft.sample.instances import Instances, bound, box_overlaps, match_greedily, number_parts

MAX_GROWTH = 1.35
"""An outline is out of date once the side of its box has grown or shrunk by this factor."""
MAX_NEAR_GROWTH = 1.15
"""The same for a near vehicle, whose outline shows every error."""
MIN_NEAR_FRAC = 0.08
"""A vehicle is near if its box has this fraction of the frame's width."""
MIN_MASKED_PX = 20
"""A lower object fills its box, because a mask would hardly differ."""
MIN_MASKED_FRAC = 0.02
"""The same limit as a fraction of the frame's width."""
MAX_MASK_AGE_S = 1.5
"""A mask is carried for at most this time, because the object turns and is uncovered."""
MIN_FILLED_FRAC = 0.4
"""A mask that fills less of a vehicle's box is dropped, and the vehicle fills the box."""
MIN_SPANNED_FRAC = 0.7
"""The same holds for any mask that spans less of its box's height."""
MIN_PART_FRAC = 0.1
"""A part of a vehicle's mask with less of the largest part's area lies on something else."""
MIN_OVERLAP = 0.3
"""The intersection over union from which a detection shows a carried object."""
TRUSTED_SIGHTINGS = 2
"""An object that was detected in this many key frames in a row is carried through one that misses it."""


class Outline(NamedTuple):
    """The origin and the age of a carried object's outline."""

    side_px: float
    """The geometric mean of the sides of its box when it was made."""
    is_mask: bool
    is_cut: bool
    """Whether it touched the left or right border, so that more of the object may have come into view."""
    age_s: float = 0.0
    sightings: int = 1
    """The number of key frames in a row in which the object was detected."""


def is_near(name: str, box: np.ndarray, width: int) -> bool:
    """Return whether an object is a vehicle whose outline shows every error."""
    return common_class(name) in VEHICLES and bool(box[2] - box[0] >= MIN_NEAR_FRAC * width)


def is_large(box: np.ndarray, width: int) -> bool:
    """Return whether an object is high enough to get a mask."""
    return bool(box[3] - box[1] >= max(MIN_MASKED_PX, MIN_MASKED_FRAC * width))


def _side_px(box: np.ndarray) -> float:
    return float(np.prod(box[2:] - box[:2]) ** 0.5)


def measure_growth(outline: Outline, box: np.ndarray) -> float:
    """Return the factor by which an object has grown or shrunk since its outline was made."""
    return max(_side_px(box) / outline.side_px, outline.side_px / _side_px(box))


def has_changed(outline: Outline, box: np.ndarray, width: int) -> bool:
    """Return whether a carried object has entered the view or changed its size. One that leaves has not."""
    if touches_border(box, width):
        return False
    return outline.is_cut or measure_growth(outline, box) > MAX_GROWTH


def keep_outlines(
    detections: list[Detection], carried: Instances, outlines: dict[int, Outline], foreseen: set[int]
) -> tuple[list[Detection], dict[int, Outline]]:
    """Give the detections the ids of the carried objects, and those masks that are still good.

    Returns:
        The detections, followed by the trusted objects that they miss, and the outlines that are kept.
    """
    width = carried.ids.shape[1]
    overlaps = box_overlaps(carried.boxes.astype(float), _boxes_of(detections))
    partners = dict(match_greedily(overlaps, MIN_OVERLAP))
    detections = list(detections)
    kept = {}
    for at, (box, number) in enumerate(zip(carried.boxes, carried.numbers, strict=True)):
        outline = outlines[number]
        shape = mask_detection(carried.ids == at + 1)._replace(track=number)
        if at not in partners:
            is_trusted = outline.sightings >= TRUSTED_SIGHTINGS and not has_changed(outline, box, width)
            is_gone = touches_border(box, width) or overlaps[at].max(initial=0) > MIN_OVERLAP / 3
            if is_trusted and not is_gone:
                detections.append(shape._replace(name=carried.classes[at] if carried.classes else ""))
                kept[number] = outline._replace(sightings=0)
            continue
        detection = detections[partners[at]]._replace(track=number)
        is_recent = outline.is_mask and outline.age_s < MAX_MASK_AGE_S and not outline.is_cut
        if is_near(detection.name, box, width):
            is_recent &= measure_growth(outline, box) < MAX_NEAR_GROWTH
        if number in foreseen:  # Its mask was made in this frame.
            detection = detection._replace(outline=shape.outline)
        elif is_recent and overlaps[at, partners[at]] > GOOD_OVERLAP and not has_changed(outline, box, width):
            detection = shape._replace(
                name=detection.name, score=detection.score, may_be_car=detection.may_be_car
            )
            kept[number] = outline._replace(sightings=outline.sightings + 1)
        detections[partners[at]] = detection
    return detections, kept


def add_masks(
    source: ModelSource, image: Image, detections: list[Detection], max_masks: int
) -> list[Detection]:
    """Give a mask to the largest detections that have none."""
    if (sam := source.labeler.sam) is None:
        return detections
    boxes = _boxes_of(detections)
    without_mask = [index for index, detection in enumerate(detections) if detection.outline is None]
    large = [index for index in without_mask if is_large(boxes[index], image.shape[1])]
    chosen = sorted(large, key=lambda index: -_side_px(boxes[index]))[:max_masks]
    detections = list(detections)
    for index, mask in zip(chosen, masks_in_tiles(sam, image, boxes[chosen], source.precision), strict=True):
        is_vehicle = common_class(detections[index].name) in VEHICLES
        if is_vehicle:
            _fill_gaps(mask)
        # At dusk and behind rain, the model may outline only a lamp.
        # The box of a vehicle at the border is loose, and would cover much of the frame.
        leniency = 2 if touches_border(boxes[index], image.shape[1]) else 1
        is_filled = leniency * mask.sum() > MIN_FILLED_FRAC * _side_px(boxes[index]) ** 2
        is_spanned = leniency * mask.any(axis=1).sum() > MIN_SPANNED_FRAC * (
            boxes[index, 3] - boxes[index, 1]
        )
        if is_spanned and (is_filled or not is_vehicle):
            detections[index] = detections[index]._replace(outline=partial(np.asarray, mask))
    return detections


def _fill_gaps(mask: Mask) -> None:
    """Fill each column and row of a vehicle between its ends, in place. Dark paint and glass leave holes."""
    rows, columns = bound(mask)
    window = mask[rows, columns]
    parts = number_parts(window)
    areas = np.bincount(parts[window], minlength=1)
    window &= (areas > MIN_PART_FRAC * areas.max())[parts]
    # The side of a passing vehicle is highest where the border cuts it.
    window[:, [0, -1]] |= window.any(axis=1, keepdims=True) & find_cut_sides(
        window, columns.start, mask.shape[1]
    )
    for axis in (0, 1):
        from_end = np.flip(np.logical_or.accumulate(np.flip(window, axis), axis), axis)
        window[:] = np.logical_or.accumulate(window, axis) & from_end


def describe_outlines(instances: Instances, earlier: dict[int, Outline]) -> dict[int, Outline]:
    """Return the record of each object's outline, as if all were new."""
    outlines = {}
    for box, number in zip(instances.boxes, instances.numbers, strict=True):
        left, top, right, bottom = box
        outlines[number] = Outline(
            side_px=_side_px(box),
            is_mask=not instances.ids[top:bottom, left:right].all(),
            is_cut=touches_border(box, instances.ids.shape[1]),
            sightings=earlier[number].sightings + 1 if number in earlier else 1,
        )
    return outlines


def _boxes_of(detections: list[Detection]) -> np.ndarray:
    return np.array([detection.box for detection in detections], float).reshape(-1, 4)
