"""The traffic of a drive, from a detector that runs as seldom and on as few pixels as the scene allows.

The detector sees a key frame magnified around the horizon. The mask model sees only the large objects that
have no good carried mask, and between the key frames the near vehicles that have changed. A job knows
the next key frame, and carries the vehicles that arrive in it backward.
"""

from collections.abc import Iterable
from dataclasses import dataclass, field, replace
from typing import NamedTuple

import numpy as np

from semraft.data.labels.synonyms import common_class, is_car
from semraft.data.objects.detections import Detection, paint
from semraft.data.objects.files.matching import FrameKey
from semraft.inference.estimator.tracking.facts import Outlook
from semraft.inference.estimator.tracking.mask_track import touches_border
from semraft.inference.estimator.tracking.tracker import Tracker
from semraft.inference.objects.outlines import (
    MAX_NEAR_GROWTH,
    MIN_OVERLAP,
    Outline,
    add_masks,
    describe_outlines,
    has_changed,
    is_large,
    is_near,
    keep_outlines,
    measure_growth,
)
from semraft.inference.objects.sources import ModelSource, ObjectSource
from semraft.sample import Image
from semraft.sample.instances import Instances, box_overlaps

MAX_INTERVAL_S = 0.6
"""The time after which a key frame is due in any case."""
MAX_TURN_FRAC = 0.1
"""The key frames follow sooner after a turn has brought this fraction of the width into view."""
RENEWAL_S = 0.2
"""The masks of the near vehicles are renewed at most this often."""
MIN_VISIBLE_PX = 5
"""An object of which a lower or narrower part is visible is left out."""
MAX_VOTES = 3
"""The class of an object changes when other classes have outvoted it. Its lead is at most this."""
_ROUNDING_S = 1e-3


class Budget(NamedTuple):
    """What bounds the cost of the models in dense traffic."""

    interval_s: float
    """The time between key frames while the view changes quickly."""
    masks: int
    """The number of masks that a key frame computes at most. The largest objects come first."""


BUDGET = Budget(interval_s=0.4, masks=8)
FAST_BUDGET = Budget(interval_s=0.6, masks=4)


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
    keys = replace(keys, outlines=describe_outlines(carried, {}) | keys.outlines)
    if not keys.is_due:
        if keys.since_s > keys.renewal_s - _ROUNDING_S:
            carried, keys = _renew_masks(source, tracker, keys, image, carried, budget.masks // 2)
        return carried, keys.advanced(outlook)
    reused_outlines: dict[int, Outline] = {}
    votes: dict[int, int] = {}
    if source.labeler.is_detector:
        detections = source.find_boxes(image, keys.focus, outlook.fixed)
        detections, reused_outlines = keep_outlines(detections, carried, keys.outlines, foreseen)
        detections, votes = _vote_on_classes(detections, carried, keys.votes)
        instances = paint(add_masks(source, image, detections, budget.masks), image.shape)
        source.record(instances)
    else:
        instances = source.find_objects(image, outlook.fixed)
    instances = tracker.assign(_without_slivers(instances), carried=reused_outlines)
    keys = KeyFrames(
        since_s=0.0,
        interval_s=budget.interval_s if _changes_quickly(keys, carried) else MAX_INTERVAL_S,
        focus=keys.focus,
        outlines=describe_outlines(instances, keys.outlines) | reused_outlines,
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
        if is_near(detection.name, box, width) and (not len(partners) or any(is_entering)):
            arrivals.append(detection)
    if arrivals:
        tracker.foresee(images, paint(add_masks(source, image, arrivals, len(arrivals)), image.shape))


def _renew_masks(
    source: ModelSource, tracker: Tracker, keys: KeyFrames, image: Image, carried: Instances, max_masks: int
) -> tuple[Instances, KeyFrames]:
    """Give new masks to the near vehicles that have changed, may show more of themselves, or have none."""
    skipped = keys.parked | {track.number for track in tracker.tracks if track.foreseen.size}
    width = image.shape[1]
    stale = []
    for box, name, number in zip(carried.boxes, carried.classes or (), carried.numbers, strict=False):
        outline = keys.outlines[number]
        is_stale = outline.is_cut or not outline.is_mask or measure_growth(outline, box) > MAX_NEAR_GROWTH
        if is_stale and number not in skipped and is_near(name, box, width):
            left, top, right, bottom = box.tolist()
            if outline.is_cut:
                left, right = (0, right) if left + right < width else (left, width)
            stale.append(Detection((left, top, right, bottom), name, track=number))
    keys = replace(keys, renewal_s=keys.since_s + RENEWAL_S)
    masked = add_masks(source, image, stale, max_masks)
    masks = {vehicle.track: vehicle.outline() for vehicle in masked if callable(vehicle.outline)}
    if not masks:
        return carried, keys
    for number, mask in masks.items():  # The model may join a neighbor of the same color.
        mask &= (carried.ids == 0) | (carried.ids == carried.numbers.index(number) + 1)
    carried = _without_slivers(tracker.reshape(masks))
    outlines = keys.outlines | {
        number: outline._replace(sightings=keys.outlines[number].sightings)
        for number, outline in describe_outlines(carried, {}).items()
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
    changes = (has_changed(keys.outlines[key], box, width) for box, key in objects if is_large(box, width))
    return not keys.interval_s or keys.turn_px > MAX_TURN_FRAC * width or any(changes)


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
