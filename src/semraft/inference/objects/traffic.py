"""The traffic of a drive, from a detector that runs as seldom and on as few pixels as the scene allows.

The detector sees a key frame magnified around the horizon. The mask model sees only the large objects that
have no good carried mask, and between the key frames the near vehicles that have changed. A job knows
the next key frame, and carries the vehicles that arrive in it backward.
"""

from collections.abc import Iterable
from dataclasses import dataclass, field, replace
from functools import partial
from typing import NamedTuple

import numpy as np

from semraft.data.labels.synonyms import VEHICLES, common_class, is_car
from semraft.data.objects.detections import Detection, mask_detection, paint
from semraft.data.objects.files.matching import FrameKey
from semraft.inference.estimator.tracking.facts import Outlook
from semraft.inference.estimator.tracking.tracker import GOOD_OVERLAP, Tracker, find_cut_sides, touches_border
from semraft.inference.objects.pretrained.box_masks import masks_in_tiles
from semraft.inference.objects.sources import ModelSource, ObjectSource
from semraft.sample import Image, Mask
from semraft.sample.instances import Instances, bound, box_overlaps, match_greedily, number_parts

MAX_INTERVAL_S = 0.6
"""The time after which a key frame is due in any case."""
MAX_TURN_FRAC = 0.1
"""The key frames follow sooner after a turn has brought this fraction of the width into view."""
MAX_GROWTH = 1.35
"""An outline is out of date once the side of its box has grown or shrunk by this factor."""
MAX_NEAR_GROWTH = 1.15
"""The same for a near vehicle, whose outline shows every error."""
RENEWAL_S = 0.2
"""The masks of the near vehicles are renewed at most this often."""
MIN_NEAR_FRAC = 0.08
"""A vehicle is near if its box has this fraction of the frame's width."""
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
MIN_PART_FRAC = 0.1
"""A part of a vehicle's mask with less of the largest part's area lies on something else."""
MAX_VOTES = 3
"""The class of an object changes when other classes have outvoted it. Its lead is at most this."""
MIN_OVERLAP = 0.3
"""The intersection over union from which a detection shows a carried object."""
TRUSTED_SIGHTINGS = 2
"""An object that was detected in this many key frames in a row is carried through one that misses it."""
_ROUNDING_S = 1e-3


class Budget(NamedTuple):
    """What bounds the cost of the models in dense traffic."""

    interval_s: float
    """The time between key frames while the view changes quickly."""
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
    interval_s: float = 0.0
    """The time from the last key frame to the next."""
    renewal_s: float = RENEWAL_S
    """The value of `since_s` at which the masks of the near vehicles are checked next."""
    parked: frozenset[int] = frozenset()
    """The track ids of the stationary objects, whose outlines are not drawn."""
    turn_px: float = 0.0
    """The sum of the turns since the last key frame."""
    focus: tuple[float, float] | None = None
    """The latest known focus, which still holds while the camera is stationary."""
    outlines: dict[int, Outline] = field(default_factory=dict)
    """The outline of each track id."""
    votes: dict[int, int] = field(default_factory=dict)
    """By how many key frames the class of each track id leads the other classes."""

    @property
    def is_due(self) -> bool:
        """Whether the present frame is a key frame."""
        return self.since_s > self.interval_s - _ROUNDING_S

    def advanced(self, outlook: Outlook) -> KeyFrames:
        """Return the state at the second frame of a pair."""
        step_s = float(outlook.duration_s)
        return replace(
            self,
            since_s=self.since_s + step_s,
            turn_px=self.turn_px + outlook.turn_px,
            outlines={
                key: outline._replace(age_s=outline.age_s + step_s) for key, outline in self.outlines.items()
            },
        )


def follow_source(
    source: ObjectSource, tracker: Tracker, frame: FrameKey, image: Image, reduced: Image | None = None
) -> Instances:
    """Return the objects of the next frame or of its `reduced` copy. Only a key frame asks the source."""
    tracked = image if reduced is None else reduced
    is_key = tracker.gray.shape != tracked.shape[:2] or tracker.carried + 1 >= source.every
    is_key &= frame not in source.skipped
    return tracker.update(tracked, source.instances(frame, image) if is_key else None)


def follow_traffic(
    source: ModelSource,
    tracker: Tracker,
    keys: KeyFrames,
    image: Image,
    outlook: Outlook,
    budget: Budget = BUDGET,
    later: Iterable[tuple[Image, Outlook]] = (),
) -> tuple[Instances, KeyFrames]:
    """Return the objects of the next frame, and the next value of `keys`. This advances the tracker.

    `later` are the frames that follow, as far as they are known.
    """
    if tracker.gray.shape != image.shape[:2]:
        keys = KeyFrames()
    keys = replace(keys, focus=outlook.focus or keys.focus)
    foreseen = {track.number for track in tracker.tracks if track.foreseen.size}
    carried = _without_slivers(tracker.update(image, None))
    # The caller of a stream may have given some objects.
    keys = replace(keys, outlines=_describe_outlines(carried, {}) | keys.outlines)
    if not keys.is_due:
        if keys.since_s > keys.renewal_s - _ROUNDING_S:
            carried, keys = _renew_masks(source, tracker, keys, image, carried, budget.masks // 2)
        return carried, keys.advanced(outlook)
    reused_outlines: dict[int, Outline] = {}
    votes: dict[int, int] = {}
    if source.labeler.is_detector:
        detections = source.find_boxes(image, keys.focus, outlook.fixed)
        detections, reused_outlines = _keep_outlines(detections, carried, keys.outlines, foreseen)
        detections, votes = _vote_on_classes(detections, carried, keys.votes)
        instances = paint(_add_masks(source, image, detections, budget.masks), image.shape)
        source.record(instances)
    else:
        instances = source.find_objects(image, outlook.fixed)
    instances = tracker.assign(_without_slivers(instances), carried=reused_outlines)
    keys = KeyFrames(
        since_s=0.0,
        interval_s=budget.interval_s if _changes_quickly(keys, carried) else MAX_INTERVAL_S,
        focus=keys.focus,
        outlines=_describe_outlines(instances, keys.outlines) | reused_outlines,
        votes=votes,
    ).advanced(outlook)
    if source.labeler.is_detector:
        _foresee_arrivals(source, tracker, image, instances, keys, later)
    return instances, keys


def _foresee_arrivals(
    source: ModelSource,
    tracker: Tracker,
    image: Image,
    present: Instances,
    keys: KeyFrames,
    later: Iterable[tuple[Image, Outlook]],
) -> None:
    """Detect the next key frame, and let the tracker carry the near vehicles backward that come into view."""
    images = [image]
    for image, outlook in later:
        images.append(image)
        keys = replace(keys, focus=outlook.focus or keys.focus)
        if keys.is_due:
            break
        keys = keys.advanced(outlook)
    else:
        return
    width = image.shape[1]
    arrivals = []
    for detection in source.find_boxes(image, keys.focus, outlook.fixed):
        box = np.array(detection.box)
        partners = present.boxes[box_overlaps(box[None], present.boxes.astype(float))[0] > MIN_OVERLAP]
        is_entering = (
            touches_border(old, width)
            and (box[2] - box[0] > old[2] - old[0] or not touches_border(box, width))
            for old in partners
        )
        if _is_near(detection.name, box, width) and (not len(partners) or any(is_entering)):
            arrivals.append(detection)
    if arrivals:
        tracker.foresee(images, paint(_add_masks(source, image, arrivals, len(arrivals)), image.shape))


def _renew_masks(
    source: ModelSource, tracker: Tracker, keys: KeyFrames, image: Image, carried: Instances, max_masks: int
) -> tuple[Instances, KeyFrames]:
    """Give new masks to the near vehicles that have changed, may show more of themselves, or have none."""
    skipped = keys.parked | {track.number for track in tracker.tracks if track.foreseen.size}
    width = image.shape[1]
    stale = []
    for box, name, number in zip(carried.boxes, carried.classes or (), carried.numbers, strict=False):
        outline = keys.outlines[number]
        is_stale = outline.is_cut or not outline.is_mask or _growth(outline, box) > MAX_NEAR_GROWTH
        if is_stale and number not in skipped and _is_near(name, box, width):
            left, top, right, bottom = box.tolist()
            if outline.is_cut:
                left, right = (0, right) if left + right < width else (left, width)
            stale.append(Detection((left, top, right, bottom), name, track=number))
    keys = replace(keys, renewal_s=keys.since_s + RENEWAL_S)
    masked = _add_masks(source, image, stale, max_masks)
    masks = {vehicle.track: vehicle.outline() for vehicle in masked if callable(vehicle.outline)}
    if not masks:
        return carried, keys
    for number, mask in masks.items():  # The model may join a neighbor of the same color.
        mask &= (carried.ids == 0) | (carried.ids == carried.numbers.index(number) + 1)
    carried = _without_slivers(tracker.reshape(masks))
    outlines = keys.outlines | {
        number: outline._replace(sightings=keys.outlines[number].sightings)
        for number, outline in _describe_outlines(carried, {}).items()
        if number in masks
    }
    return carried, replace(keys, outlines=outlines)


def _without_slivers(objects: Instances) -> Instances:
    """Leave out what remains of an object behind another one or at the border."""
    return objects.select((objects.boxes[:, 2:] - objects.boxes[:, :2]).min(axis=1) >= MIN_VISIBLE_PX)


def _changes_quickly(keys: KeyFrames, carried: Instances) -> bool:
    """Return whether a drive begins, or the view has changed much since the last key frame."""
    width = carried.ids.shape[1]
    objects = zip(carried.boxes, carried.numbers, strict=True)
    has_changed = (
        _has_changed(keys.outlines[key], box, width) for box, key in objects if _is_large(box, width)
    )
    return not keys.interval_s or keys.turn_px > MAX_TURN_FRAC * width or any(has_changed)


def _is_near(name: str, box: np.ndarray, width: int) -> bool:
    return common_class(name) in VEHICLES and bool(box[2] - box[0] >= MIN_NEAR_FRAC * width)


def _is_large(box: np.ndarray, width: int) -> bool:
    return bool(box[3] - box[1] >= max(MIN_MASKED_PX, MIN_MASKED_FRAC * width))


def _side_px(box: np.ndarray) -> float:
    return float(np.prod(box[2:] - box[:2]) ** 0.5)


def _growth(outline: Outline, box: np.ndarray) -> float:
    """Return the factor by which an object has grown or shrunk since its outline was made."""
    return max(_side_px(box) / outline.side_px, outline.side_px / _side_px(box))


def _has_changed(outline: Outline, box: np.ndarray, width: int) -> bool:
    """Return whether a carried object has entered the view or changed its size. One that leaves has not."""
    if touches_border(box, width):
        return False
    return outline.is_cut or _growth(outline, box) > MAX_GROWTH


def _keep_outlines(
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
            is_trusted = outline.sightings >= TRUSTED_SIGHTINGS and not _has_changed(outline, box, width)
            is_gone = touches_border(box, width) or overlaps[at].max(initial=0) > MIN_OVERLAP / 3
            if is_trusted and not is_gone:
                detections.append(shape._replace(name=carried.classes[at] if carried.classes else ""))
                kept[number] = outline._replace(sightings=0)
            continue
        detection = detections[partners[at]]._replace(track=number)
        is_recent = outline.is_mask and outline.age_s < MAX_MASK_AGE_S and not outline.is_cut
        if _is_near(detection.name, box, width):
            is_recent &= _growth(outline, box) < MAX_NEAR_GROWTH
        if number in foreseen:  # Its mask was made in this frame.
            detection = detection._replace(outline=shape.outline)
        elif (
            is_recent and overlaps[at, partners[at]] > GOOD_OVERLAP and not _has_changed(outline, box, width)
        ):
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
    source: ModelSource, image: Image, detections: list[Detection], max_masks: int
) -> list[Detection]:
    """Give a mask to the largest detections that have none."""
    if (sam := source.labeler.sam) is None:
        return detections
    boxes = _boxes_of(detections)
    without_mask = [index for index, detection in enumerate(detections) if detection.outline is None]
    large = [index for index in without_mask if _is_large(boxes[index], image.shape[1])]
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


def _describe_outlines(instances: Instances, earlier: dict[int, Outline]) -> dict[int, Outline]:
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
