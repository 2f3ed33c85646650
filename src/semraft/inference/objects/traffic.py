"""The traffic of a drive, from a detector that runs as seldom and on as few pixels as the scene allows.

A key frame is due after a time, or sooner if the carried objects are out of date. The detector sees it
magnified around the horizon. The mask model sees only the large objects that have no good carried mask.
"""

from dataclasses import dataclass, field, replace
from functools import partial
from typing import NamedTuple

import numpy as np

from semraft.data.labels.synonyms import VEHICLES, common_class, is_car
from semraft.data.objects.detections import Detection, mask_detection, paint
from semraft.data.objects.files.matching import FrameKey
from semraft.inference.estimator.tracking.facts import Outlook
from semraft.inference.estimator.tracking.tracker import Tracker
from semraft.inference.objects.pretrained.box_masks import masks_in_tiles
from semraft.inference.objects.pretrained.loading import Pretrained
from semraft.inference.objects.sources import ModelSource, ObjectSource
from semraft.sample import Image
from semraft.sample.instances import Instances, box_overlaps, match_greedily

MAX_INTERVAL_S = 0.6
"""The time after which a key frame is due in any case."""
MIN_INTERVAL_S = 0.2
"""The least time between two key frames."""
MAX_TURN_FRAC = 0.1
"""A key frame is needed once a turn has brought this fraction of the width into view."""
MAX_GROWTH = 1.35
"""An outline is out of date once the side of its box has grown or shrunk by this factor."""
MIN_VISIBLE_PX = 5
"""An object of which a lower or narrower part is visible is left out."""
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
MAX_VOTES = 3
"""The class of an object changes when other classes have outvoted it. Its lead is at most this."""
MIN_OVERLAP = 0.3
"""The intersection over union from which a detection shows a carried object."""
GOOD_OVERLAP = 0.6
"""The intersection over union from which a detection confirms a carried mask."""
TRUSTED_SIGHTINGS = 2
"""An object that was detected in this many key frames in a row is carried through one that misses it."""
_ROUNDING_S = 1e-3


class Budget(NamedTuple):
    """What bounds the cost of the models in dense traffic."""

    interval_s: float
    """The mean time between key frames stays above this."""
    masks: int
    """The number of masks that a key frame computes at most. The largest objects come first."""


BUDGET = Budget(interval_s=0.4, masks=8)
FAST_BUDGET = Budget(interval_s=0.6, masks=4)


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


@dataclass(frozen=True)
class KeyFrames:
    """What the choice of key frames and masks remembers."""

    since_s: float = MAX_INTERVAL_S
    """The time since the last key frame."""
    saved_s: float = 2 * MAX_INTERVAL_S
    """Time accrues here, up to two intervals of the budget, and each key frame spends one."""
    turn_px: float = 0.0
    """The sum of the turns since the last key frame."""
    focus: tuple[float, float] | None = None
    """The latest known focus, which still holds while the camera is stationary."""
    outlines: dict[int, Outline] = field(default_factory=dict)
    """The outline of each track id."""
    votes: dict[int, int] = field(default_factory=dict)
    """By how many key frames the class of each track id leads the other classes."""

    def advanced(self, outlook: Outlook) -> KeyFrames:
        """Return the state at the second frame of a pair."""
        step_s = float(outlook.duration_s)
        return replace(
            self,
            since_s=self.since_s + step_s,
            saved_s=self.saved_s + step_s,
            turn_px=self.turn_px + outlook.turn_px,
            outlines={
                key: outline._replace(age_s=outline.age_s + step_s) for key, outline in self.outlines.items()
            },
        )


def follow_source(source: ObjectSource, tracker: Tracker, frame: FrameKey, image: Image) -> Instances:
    """Return the objects of the next frame, and ask the source for them only if it is a key frame."""
    is_key = tracker.gray.shape != image.shape[:2] or tracker.carried + 1 >= source.every
    is_key &= frame not in source.skipped
    return tracker.update(image, source.instances(frame, image) if is_key else None)


def follow_traffic(
    source: ModelSource,
    tracker: Tracker,
    keys: KeyFrames,
    image: Image,
    outlook: Outlook,
    budget: Budget = BUDGET,
) -> tuple[Instances, KeyFrames]:
    """Return the objects of the next frame, and the next value of `keys`. This advances the tracker."""
    if tracker.gray.shape != image.shape[:2]:
        keys = KeyFrames()
    keys = replace(keys, focus=outlook.focus or keys.focus, saved_s=min(keys.saved_s, 2 * budget.interval_s))
    carried = _without_slivers(tracker.update(image, None))
    # The caller of a stream may have given some objects.
    keys = replace(keys, outlines=_describe_outlines(carried, {}) | keys.outlines)
    if not _is_due(keys, carried, budget):
        return carried, keys.advanced(outlook)
    reused_outlines: dict[int, Outline] = {}
    votes: dict[int, int] = {}
    if source.labeler.is_detector:
        detections = source.find_boxes(image, keys.focus, outlook.fixed)
        detections, reused_outlines = _keep_outlines(detections, carried, keys.outlines)
        detections, votes = _vote_on_classes(detections, carried, keys.votes)
        if source.labeler.sam is not None:
            detections = _add_masks(detections, image, source.labeler.sam, source.precision, budget.masks)
        instances = paint(detections, image.shape)
        source.record(instances)
    else:
        instances = source.find_objects(image, outlook.fixed)
    instances = tracker.assign(_without_slivers(instances), carried=reused_outlines)
    keys = KeyFrames(
        since_s=0.0,
        saved_s=max(keys.saved_s - budget.interval_s, 0.0),
        focus=keys.focus,
        outlines=_describe_outlines(instances, keys.outlines) | reused_outlines,
        votes=votes,
    )
    return instances, keys.advanced(outlook)


def _without_slivers(objects: Instances) -> Instances:
    """Leave out what remains of an object behind another one or at the border."""
    return objects.select((objects.boxes[:, 2:] - objects.boxes[:, :2]).min(axis=1) >= MIN_VISIBLE_PX)


def _is_due(keys: KeyFrames, carried: Instances, budget: Budget) -> bool:
    """Return whether the time has come for a key frame, or one is needed and can be afforded."""
    if keys.since_s > MAX_INTERVAL_S - _ROUNDING_S:
        return True
    if keys.since_s < MIN_INTERVAL_S - _ROUNDING_S or keys.saved_s < budget.interval_s - _ROUNDING_S:
        return False
    width = carried.ids.shape[1]
    if keys.turn_px > MAX_TURN_FRAC * width:
        return True
    objects = zip(carried.boxes, carried.numbers, strict=True)
    large = [(keys.outlines[key], box) for box, key in objects if _is_large(box, width)]
    return any(_has_changed(outline, box, width) for outline, box in large)


def _is_large(box: np.ndarray, width: int) -> bool:
    return bool(box[3] - box[1] >= max(MIN_MASKED_PX, MIN_MASKED_FRAC * width))


def _touches_border(box: np.ndarray, width: int) -> bool:
    return bool(min(box[0], width - box[2]) < 0.01 * width)


def _side_px(box: np.ndarray) -> float:
    return float(np.prod(box[2:] - box[:2]) ** 0.5)


def _has_changed(outline: Outline, box: np.ndarray, width: int) -> bool:
    """Return whether a carried object has entered the view or changed its size. One that leaves has not."""
    if _touches_border(box, width):
        return False
    return outline.is_cut or bool(abs(np.log(_side_px(box) / outline.side_px)) > np.log(MAX_GROWTH))


def _keep_outlines(
    detections: list[Detection], carried: Instances, outlines: dict[int, Outline]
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
            is_trusted = outline.sightings >= TRUSTED_SIGHTINGS and not _has_changed(outline, box, width)
            is_gone = _touches_border(box, width) or overlaps[at].max(initial=0) > MIN_OVERLAP / 3
            if is_trusted and not is_gone:
                detections.append(shape._replace(name=carried.classes[at] if carried.classes else ""))
                kept[number] = outline._replace(sightings=0)
            continue
        detection = detections[partners[at]]._replace(track=number)
        is_recent = outline.is_mask and outline.age_s < MAX_MASK_AGE_S and not outline.is_cut
        if is_recent and overlaps[at, partners[at]] > GOOD_OVERLAP and not _has_changed(outline, box, width):
            detection = shape._replace(
                name=detection.name, score=detection.score, may_be_car=detection.may_be_car
            )
            kept[number] = outline._replace(sightings=outline.sightings + 1)
        detections[partners[at]] = detection
    return detections, kept


def _vote_on_classes(
    detections: list[Detection], carried: Instances, earlier: dict[int, int]
) -> tuple[list[Detection], dict[int, int]]:
    """Keep a car from becoming a truck for one key frame, which would double its distance."""
    names = dict(zip(carried.numbers, carried.classes or (), strict=False))
    voted = []
    votes = {}
    for detection in detections:
        if detection.track in names:
            agrees = common_class(detection.name) == common_class(names[detection.track])
            lead = earlier.get(detection.track, 0) + (1 if agrees else -1)
            votes[detection.track] = int(np.clip(lead, 0, MAX_VOTES))
            if lead >= 0:
                detection = detection._replace(
                    name=names[detection.track], may_be_car=detection.may_be_car or is_car(detection.name)
                )
        voted.append(detection)
    return voted, votes


def _add_masks(
    detections: list[Detection], image: Image, sam: Pretrained, precision: str, max_masks: int
) -> list[Detection]:
    """Give a mask to the largest detections that have none."""
    boxes = _boxes_of(detections)
    without_mask = [index for index, detection in enumerate(detections) if detection.outline is None]
    large = [index for index in without_mask if _is_large(boxes[index], image.shape[1])]
    chosen = sorted(large, key=lambda index: -_side_px(boxes[index]))[:max_masks]
    detections = list(detections)
    for index, mask in zip(chosen, masks_in_tiles(sam, image, boxes[chosen], precision), strict=True):
        # At dusk and behind rain, the model may outline only a lamp.
        is_filled = mask.sum() > MIN_FILLED_FRAC * _side_px(boxes[index]) ** 2
        is_spanned = mask.any(axis=1).sum() > MIN_SPANNED_FRAC * (boxes[index, 3] - boxes[index, 1])
        if is_spanned and (is_filled or common_class(detections[index].name) not in VEHICLES):
            detections[index] = detections[index]._replace(outline=partial(np.asarray, mask))
    return detections


def _describe_outlines(instances: Instances, earlier: dict[int, Outline]) -> dict[int, Outline]:
    """Return the record of each object's outline, as if all were new."""
    outlines = {}
    for box, number in zip(instances.boxes, instances.numbers, strict=True):
        left, top, right, bottom = box
        outlines[number] = Outline(
            side_px=_side_px(box),
            is_mask=not instances.ids[top:bottom, left:right].all(),
            is_cut=_touches_border(box, instances.ids.shape[1]),
            sightings=earlier[number].sightings + 1 if number in earlier else 1,
        )
    return outlines


def _boxes_of(detections: list[Detection]) -> np.ndarray:
    return np.array([detection.box for detection in detections], float).reshape(-1, 4)
