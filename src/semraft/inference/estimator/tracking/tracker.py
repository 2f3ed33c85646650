"""Stable ids for the objects of a sequence, and their masks between the frames on which a detector runs."""

from collections.abc import Collection, Mapping, Sequence
from dataclasses import replace
from itertools import compress
from typing import Any

import cv2
import numpy as np

from semraft.data.labels.synonyms import is_car
from semraft.inference.estimator.body import Body
from semraft.inference.estimator.tracking.mask_motion import (
    coarse_flow,
    fit_step,
    follow_points,
    move_points,
)
from semraft.inference.estimator.tracking.mask_track import (
    MaskTrack,
    boxes_of,
    touches_border,
    visible_points,
    with_mask,
)
from semraft.sample import Flow, Image, Mask
from semraft.sample.geometry.camera import Camera
from semraft.sample.geometry.derived import to_gray
from semraft.sample.geometry.sizes import read_at, resize_mask
from semraft.sample.instances import (
    Instances,
    bound,
    box_overlaps,
    find_boxes,
    match_greedily,
    number_parts,
    with_boxes,
)
from semraft.system.notices import warn

FIRST_SPARE_ID = 500_001
"""The first generated id in a sequence whose labels have track ids, so that it equals no later label's id."""
FIRST_DISCOVERED_ID = 1_000_001
"""The first track id of moving regions that no label covers, which keeps them apart from labeled objects."""
MIN_REGION_FRAC = 0.0005
"""Minimum size of a discovered object, as a fraction of the frame."""
MIN_OVERLAP = 0.2
"""Minimum intersection over union of the boxes of a detection and of the track that it continues."""
GOOD_OVERLAP = 0.6
"""The intersection over union from which a detection confirms a carried mask."""
MAX_MISSES = 3
"""A track ends when it is missing from more than this many detected frames in a row."""
MAX_SMALL_FRAC = 0.06
"""An object up to this fraction of the frame's width needs no dense flow, because it moves little."""
MIN_LEAVING_FRAC = 0.03
"""A carried object that leaves at the side ends at this fraction of the width, because its rest is hard to
follow, and would stay behind on a wall."""
_NO_POINTS = np.zeros((0, 2))


class Tracker:
    """Follows the objects of one sequence, whose frames it must be given in order.

    It keeps only the latest frame and the present objects, and its result depends on nothing else.

    Args:
        first_id: The track id of the first new object.
    """

    def __init__(self, first_id: int = 1) -> None:
        self.next_id = first_id
        self.reset()

    def reset(self) -> None:
        """Forget the objects, as after a cut. Their ids are not used again."""
        self.gray: np.ndarray = np.zeros((0, 0), np.uint8)
        self.tracks: list[MaskTrack] = []
        self.carried = 0
        """The number of frames since the last detections."""
        self.outlined: set[int] = set()
        """The ids whose outline in the latest frame was detected, and not carried."""

    def update(self, image: Image, detections: Instances | None, flow: np.ndarray | None = None) -> Instances:
        """Return the objects of the next frame with their track ids.

        Args:
            image: The frame.
            detections: Its objects at any size, whose own track ids are kept. With None, the objects of the
                preceding frame are carried along the flow.
            flow: The flow from the preceding frame to this one, in its pixels, on a grid of any size. Without
                it, the tracker computes its own.
        """
        gray = to_gray(image)
        if gray.shape != self.gray.shape:
            self.reset()
        if detections is not None and detections.ids.shape != gray.shape:
            detections = replace(detections, ids=resize_mask(detections.ids, gray.shape))
        track_ids = None if detections is None else detections.track_ids
        if track_ids is not None and len(track_ids):
            self._reserve_given_ids()
        cars = self._list_cars()
        if track_ids is not None and (np.asarray(track_ids) >= 0).all():
            self.tracks = []
        if self.tracks:
            self._carry(gray, flow)
        self.gray = gray
        self.carried += 1
        self.outlined = set()
        if detections is not None:
            return self._assign(detections.select(), (), cars)
        sides = boxes_of(self.tracks)[:, ::2]
        widths, visible = np.diff([sides, sides.clip(0, gray.shape[1])])[..., 0]
        has_left = visible < np.minimum(MIN_LEAVING_FRAC * gray.shape[1], 0.75 * widths)
        self.tracks = [
            track
            for track, left in zip(self.tracks, has_left, strict=True)
            if track.foreseen.size or not left
        ]
        return self._paint()

    def _list_cars(self) -> list[int]:
        """Return the ids of the tracks that have been called a car."""
        return [track.number for track in self.tracks if track.may_be_car or is_car(track.name)]

    def _reserve_given_ids(self) -> None:
        """Leave the small ids to the labels."""
        if 1 < self.next_id < FIRST_SPARE_ID:
            warn(
                f"the track ids 1 to {self.next_id - 1} were generated before any objects had `track_ids`, "
                "and may equal yours: pass `track_ids` from the first frame on, with -1 for a missing id"
            )
        self.next_id = max(self.next_id, FIRST_SPARE_ID)

    def expect(self, bodies: Mapping[int, Body], camera: Camera) -> None:
        """Carry the objects of these ids to the camera's next frame by a known motion, not by the flow."""
        for at, track in enumerate(self.tracks):
            if track.number in bodies and len(starts := visible_points(track, self.gray.shape)):
                ends = move_points(starts, bodies[track.number], camera)
                self.tracks[at] = track._replace(step=fit_step(track, starts, ends, self.gray.shape))

    def reshape(self, masks: Mapping[int, Mask]) -> Instances:
        """Give the objects of these ids new masks of the latest frame, and return all objects."""
        for at, track in enumerate(self.tracks):
            if track.number in masks:
                rows, columns = bound(masks[track.number])
                corner = np.array([columns.start, rows.start])
                window = masks[track.number][rows, columns]
                self.tracks[at] = with_mask(track, window, corner, self.gray.shape[1])
        self.outlined = set(masks)
        return self._paint()

    def foresee(self, images: Sequence[Image], detections: Instances) -> None:
        """Carry objects backward from the last of some frames, which begin with the latest frame.

        An object that arrives at a track gives it its mask, unless it has left the view in part since then.
        One that meets no track is new.
        """
        backward = Tracker(self.next_id)
        rows = {number: at for at, number in enumerate(backward.update(images[-1], detections).numbers)}
        tracks = backward.tracks
        # An object is far outside the frames that precede its arrival.
        motions = np.tile(np.eye(2, 3) - [0, 0, 1e5], (len(tracks), len(images), 1, 1))
        for frame in reversed(range(len(images))):
            for track in backward.tracks:
                motions[rows[track.number], frame] = track.motion
            if frame and backward.tracks:
                backward.update(images[frame - 1], None)
        tracks = [
            track._replace(motion=path[0], foreseen=path[1:])
            for track, path in zip(tracks, motions, strict=True)
        ]
        width = self.gray.shape[1]
        boxes, present = (boxes_of(some).clip(0, self.gray.shape[::-1] * 2) for some in (tracks, self.tracks))
        overlaps = box_overlaps(boxes, present) * [not track.misses for track in self.tracks]
        was_cut, is_cut = (
            [touches_border(box, width) for box in some] for some in (present, detections.boxes)
        )
        is_better = np.array(is_cut)[:, None] <= was_cut
        for later, at in match_greedily(overlaps * is_better, GOOD_OVERLAP):
            self.tracks[at] = tracks[later]._replace(number=self.tracks[at].number, name=self.tracks[at].name)
        self.tracks += compress(tracks, overlaps.max(axis=1, initial=0) < MIN_OVERLAP)
        self.next_id = backward.next_id

    def _carry(self, gray: np.ndarray, flow: Flow | None) -> None:
        """Move the tracks to the next frame, and end those that have left it."""
        points = [
            _NO_POINTS if track.step.size or track.foreseen.size else visible_points(track, gray.shape)
            for track in self.tracks
        ]
        # A missing object is not drawn, so only its rough place matters.
        drawn = [starts for track, starts in zip(self.tracks, points, strict=True) if not track.misses]
        sides = [np.ptp(starts, axis=0).max() for starts in drawn if len(starts)]
        if flow is None and max(sides, default=0) > MAX_SMALL_FRAC * gray.shape[1]:
            flow = coarse_flow(self.gray, gray)
        if flow is None:
            matches = follow_points(self.gray, gray, points)
        else:
            matches = [
                (starts, starts + read_at(flow, gray.shape, *starts.astype(int).T)) for starts in points
            ]
        tracks = self.tracks
        self.tracks = []
        for track, (starts, ends) in zip(tracks, matches, strict=True):
            if track.foreseen.size:
                motion = track.foreseen[0]
            elif track.step.size or len(starts):
                step = track.step if track.step.size else fit_step(track, starts, ends, gray.shape)
                motion = step[:, :2] @ track.motion
                motion[:, 2] += step[:, 2]
            else:
                continue
            self.tracks.append(
                track._replace(motion=motion, step=np.zeros((0, 3)), foreseen=track.foreseen[1:])
            )

    def state(self) -> dict[str, np.ndarray]:
        """Return all that the tracker knows, as arrays that `numpy.savez` stores without pickling."""
        state = {"gray": self.gray, "counts": np.array([self.next_id, self.carried, len(self.tracks)])}
        for at, track in enumerate(self.tracks):
            state |= {f"{field}_{at}": np.asarray(value) for field, value in track._asdict().items()}
        return state

    @classmethod
    def from_state(cls, state: Mapping[str, np.ndarray]) -> Tracker:
        """Return a tracker that continues exactly as the one that gave this state."""
        tracker = cls()
        tracker.gray, (tracker.next_id, tracker.carried, count) = state["gray"], state["counts"].tolist()
        for at in range(count):
            values: list[Any] = [state[f"{field}_{at}"] for field in MaskTrack._fields]
            tracker.tracks.append(MaskTrack(*(value if value.ndim else value.item() for value in values)))
        return tracker

    def assign(self, detections: Instances, carried: Collection[int] = ()) -> Instances:
        """Give each detection of the latest frame the id of the track that it overlaps most, or a new one.

        `carried` are the ids whose outlines were taken over from earlier frames.
        """
        return self._assign(detections, carried, self._list_cars())

    def _assign(self, detections: Instances, carried: Collection[int], cars: list[int]) -> Instances:
        numbers = (
            np.full(detections.count, -1)
            if detections.track_ids is None
            else detections.track_ids.astype(np.int64)
        )
        boxes = boxes_of(self.tracks).clip(0, self.gray.shape[::-1] * 2)
        overlaps = box_overlaps(detections.boxes.astype(float), boxes)
        overlaps[numbers >= 0] = 0
        overlaps[:, np.isin([track.number for track in self.tracks], numbers)] = 0
        for index, partner in match_greedily(overlaps, MIN_OVERLAP):
            numbers[index] = self.tracks[partner].number
        taken = set(numbers.tolist())
        in_use = taken | {track.number for track in self.tracks}
        for new in np.flatnonzero(numbers < 0):
            while self.next_id in in_use:
                self.next_id += 1
            numbers[new] = self.next_id
            self.next_id += 1
        missed = [track for track in self.tracks if track.number not in taken and track.misses < MAX_MISSES]
        self.tracks = [track._replace(misses=track.misses + 1) for track in missed]
        may_be_car = np.isin(numbers, cars) | (
            False if detections.may_be_car is None else detections.may_be_car
        )
        for index, (left, top, right, bottom) in enumerate(detections.boxes):
            name = detections.classes[index] if detections.classes else ""
            score = np.nan if detections.scores is None else float(detections.scores[index])
            mask = detections.ids[top:bottom, left:right] == index + 1
            is_region = detections.is_region is not None and bool(detections.is_region[index])
            track = MaskTrack(
                int(numbers[index]), name, score, 0, is_region=is_region, may_be_car=bool(may_be_car[index])
            )
            self.tracks.append(with_mask(track, mask, np.array([left, top]), self.gray.shape[1]))
        self.carried = 0
        self.outlined = set(numbers.tolist()) - set(carried)
        return with_boxes(replace(detections, track_ids=numbers, may_be_car=may_be_car), detections.boxes)

    def _paint(self) -> Instances:
        """Draw the objects of the last detections where they are now, from far to near."""
        tracks = [track for track in self.tracks if not track.misses]
        boxes = boxes_of(tracks)
        order = np.argsort(boxes[:, 3], kind="stable")
        tracks = [tracks[at] for at in order]
        boxes = np.rint(boxes[order]).astype(int).clip(0, self.gray.shape[::-1] * 2)
        ids = np.zeros(self.gray.shape, np.int32)
        for number, (track, (left, top, right, bottom)) in enumerate(
            zip(tracks, boxes.tolist(), strict=True), 1
        ):
            if left < right and top < bottom:
                motion = track.motion - [[0, 0, left], [0, 0, top]]
                mask = cv2.warpAffine(track.mask * np.uint8(255), motion, (right - left, bottom - top))
                ids[top:bottom, left:right][mask > 127] = number
        names, scores = tuple(track.name for track in tracks), np.array([track.score for track in tracks])
        numbers = np.array([track.number for track in tracks], np.int64)
        return Instances(
            ids,
            names if any(names) else None,
            None if np.isnan(scores).all() else scores,
            numbers,
            np.array([track.is_region for track in tracks], bool),
            np.array([track.may_be_car for track in tracks], bool),
        ).select()


def moving_regions(moving: Mask, labeled: Instances | None = None) -> Instances:
    """Return the connected parts of a mask of moving pixels that lie mostly outside the labeled objects."""
    box = bound(moving)
    ids = np.zeros(moving.shape, np.int32)
    numbers = number_parts(moving[box])[moving[box]]
    sizes = np.bincount(numbers, minlength=1)
    if labeled is not None:
        numbers[labeled.ids[box][moving[box]] > 0] = 0
    unlabeled_sizes = np.bincount(numbers, minlength=len(sizes))
    is_kept = (2 * unlabeled_sizes > sizes) & (unlabeled_sizes >= MIN_REGION_FRAC * moving.size) & (sizes > 0)
    ids[box][moving[box]] = (np.cumsum(is_kept) * is_kept)[numbers]
    return with_boxes(Instances(ids), find_boxes(ids, box))
