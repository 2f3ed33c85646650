"""Stable ids for the objects of a sequence, and their masks between the frames on which a detector runs."""

from collections.abc import Collection, Mapping, Sequence
from dataclasses import replace
from itertools import compress
from typing import Any, NamedTuple

import cv2
import numpy as np

from semraft.data.labels.synonyms import is_car
from semraft.inference.estimator.body import Body
from semraft.inference.estimator.scene.ego_motion.robust import RobustLoss, fit_robustly
from semraft.inference.estimator.tracking.kinds import kind_of
from semraft.sample import Flow, Image, Mask
from semraft.sample.geometry.camera import Camera, to_homogeneous
from semraft.sample.geometry.derived import to_gray
from semraft.sample.geometry.sizes import read_at, reduced_size, resize_mask, scale_vectors, shrink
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
FLOW_PIXELS = 240 * 135
"""The tracker's own flow is computed at about this many pixels."""
MAX_SMALL_FRAC = 0.06
"""An object up to this fraction of the frame's width needs no dense flow, because it moves little."""
BORDER_FRAC = 0.01
"""A label within this fraction of the width from the image's border may be cut by that border."""
MIN_LEAVING_FRAC = 0.03
"""A carried object that leaves at the side ends at this fraction of the width, because its rest is hard to
follow, and would stay behind on a wall."""
_NO_POINTS = np.zeros((0, 2))
_GRID = 12
_MIN_POINTS = 6
_MAX_CHANGE = 0.5
_STRETCHES = np.eye(6).reshape(6, 2, 3)
_ZOOM = np.stack([_STRETCHES[0] + _STRETCHES[4], _STRETCHES[2], _STRETCHES[5]])
"""The affine maps of which a step is a weighted sum: any, or only a zoom and a shift."""
_NOTHING: Any = None  # OpenCV's type annotations do not allow None for an optional array.


class _Track(NamedTuple):
    number: int
    name: str
    score: float
    misses: int
    mask: np.ndarray = np.zeros((0, 0), bool)
    """The mask within its box, as it was last detected. It is never resampled twice, so it does not erode."""
    points: np.ndarray = np.zeros((0, 3))
    """The x, y and 1 of a grid of points (N, 3) on `mask`."""
    motion: np.ndarray = np.eye(2, 3)
    """The affine map (2, 3) from the pixels of `mask` to those of the latest frame."""
    step: np.ndarray = np.zeros((0, 3))
    """The affine map from the latest frame to the next. It is empty unless `Tracker.expect` has set it."""
    is_region: bool = False
    may_be_car: bool = False
    """Whether the object has been called a car in any frame."""
    foreseen: np.ndarray = np.zeros((0, 2, 3))
    """The values of `motion` in the next frames, if `Tracker.foresee` has found them."""


def find_cut_sides(window: Mask, left: int, frame_width: int) -> np.ndarray:
    """Return whether the roof of a vehicle reaches the left and the right side, and so continues there."""
    rim = round(BORDER_FRAC * frame_width) + 1
    roof = left + np.flatnonzero(window[: 1 + len(window) // 8].any(axis=0))
    return np.array([(roof < rim).any(), (roof >= frame_width - rim).any()])


def _with_mask(track: _Track, window: Mask, corner: np.ndarray, frame_width: int) -> _Track:
    """Give a track the mask within a box. A cut vehicle is extended, to cover what comes into view."""
    height, width = window.shape
    is_vehicle = kind_of(track.name, 2 * width < height).is_vehicle
    before, after = 2 * height * is_vehicle * find_cut_sides(window, corner[0], frame_width)
    mask = np.pad(window, ((0, 0), (before, after)), "edge")
    motion = np.array([[1.0, 0, corner[0] - before], [0, 1, corner[1]]])
    return track._replace(mask=mask, points=_choose_points(window) + np.array([before, 0, 0]), motion=motion)


def touches_border(box: np.ndarray, width: int) -> bool:
    """Return whether the left or right side of a frame may cut a box."""
    return bool(min(box[0], width - box[2]) < BORDER_FRAC * width)


def _boxes_of(tracks: Sequence[_Track]) -> np.ndarray:
    """Return the left, top, right and bottom edge (N, 4) of each track's mask in the latest frame."""
    motions = np.array([track.motion for track in tracks]).reshape(-1, 2, 3)
    halves = np.array([track.mask.shape[::-1] for track in tracks]).reshape(-1, 2, 1) / 2
    centers = motions[..., :2] @ (halves - 0.5) + motions[..., 2:] + 0.5
    reaches = np.abs(motions[..., :2]) @ halves
    return np.hstack([centers - reaches, centers + reaches])[..., 0]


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
        self.tracks: list[_Track] = []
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
        sides = _boxes_of(self.tracks)[:, ::2]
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
            if track.number in bodies and len(starts := _sample(track, self.gray.shape)):
                ends = _move_points(starts, bodies[track.number], camera)
                self.tracks[at] = track._replace(step=_fit_step(track, starts, ends, self.gray.shape))

    def reshape(self, masks: Mapping[int, Mask]) -> Instances:
        """Give the objects of these ids new masks of the latest frame, and return all objects."""
        for at, track in enumerate(self.tracks):
            if track.number in masks:
                rows, columns = bound(masks[track.number])
                corner = np.array([columns.start, rows.start])
                window = masks[track.number][rows, columns]
                self.tracks[at] = _with_mask(track, window, corner, self.gray.shape[1])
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
        boxes, present = (
            _boxes_of(some).clip(0, self.gray.shape[::-1] * 2) for some in (tracks, self.tracks)
        )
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
            _NO_POINTS if track.step.size or track.foreseen.size else _sample(track, gray.shape)
            for track in self.tracks
        ]
        # A missing object is not drawn, so only its rough place matters.
        drawn = [starts for track, starts in zip(self.tracks, points, strict=True) if not track.misses]
        sides = [np.ptp(starts, axis=0).max() for starts in drawn if len(starts)]
        if flow is None and max(sides, default=0) > MAX_SMALL_FRAC * gray.shape[1]:
            flow = _coarse_flow(self.gray, gray)
        if flow is None:
            matches = _follow_points(self.gray, gray, points)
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
                step = track.step if track.step.size else _fit_step(track, starts, ends, gray.shape)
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
            values: list[Any] = [state[f"{field}_{at}"] for field in _Track._fields]
            tracker.tracks.append(_Track(*(value if value.ndim else value.item() for value in values)))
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
        boxes = _boxes_of(self.tracks).clip(0, self.gray.shape[::-1] * 2)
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
            track = _Track(
                int(numbers[index]), name, score, 0, is_region=is_region, may_be_car=bool(may_be_car[index])
            )
            self.tracks.append(_with_mask(track, mask, np.array([left, top]), self.gray.shape[1]))
        self.carried = 0
        self.outlined = set(numbers.tolist()) - set(carried)
        return with_boxes(replace(detections, track_ids=numbers, may_be_car=may_be_car), detections.boxes)

    def _paint(self) -> Instances:
        """Draw the objects of the last detections where they are now, from far to near."""
        tracks = [track for track in self.tracks if not track.misses]
        boxes = _boxes_of(tracks)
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


def _coarse_flow(gray1: np.ndarray, gray2: np.ndarray) -> Flow:
    """Return DIS flow at a reduced size, in the pixels of the full size."""
    size = tuple(max(side, 32) for side in reduced_size(gray1.shape, FLOW_PIXELS))
    dis = cv2.DISOpticalFlow.create(cv2.DISOPTICAL_FLOW_PRESET_FAST)
    dis.setFinestScale(0)
    return scale_vectors(dis.calc(shrink(gray1, size), shrink(gray2, size), _NOTHING), gray1.shape)


def _follow_points(
    gray1: np.ndarray, gray2: np.ndarray, points: list[np.ndarray]
) -> list[tuple[np.ndarray, np.ndarray]]:
    """Match a few of each small object's points in one pass, and return their starts and ends."""
    points = [starts[:: 1 + len(starts) // _GRID] for starts in points]
    ends = np.concatenate(points, dtype=np.float32)
    if len(ends):
        size = reduced_size(gray1.shape, 8 * FLOW_PIXELS)
        scale = np.float32(size[1] / gray1.shape[1])
        smalls = shrink(gray1, size), shrink(gray2, size)
        ends = cv2.calcOpticalFlowPyrLK(*smalls, ends * scale, _NOTHING, winSize=(11, 11))[0] / scale
    return list(zip(points, np.split(ends, np.cumsum([len(starts) for starts in points[:-1]])), strict=True))


def _choose_points(mask: Mask) -> np.ndarray:
    """Return the value of `_Track.points`."""
    steps = np.maximum(np.array(mask.shape) // _GRID, 1)
    grid = mask[steps[0] // 2 :: steps[0], steps[1] // 2 :: steps[1]]
    return to_homogeneous((np.argwhere(grid) * steps + steps // 2)[:, ::-1].astype(float))


def _sample(track: _Track, shape: tuple[int, ...]) -> np.ndarray:
    """Return the x and y of a track's points, as far as they lie in the frame."""
    x, y = points = track.motion @ track.points.T
    return np.asarray(points.T[(x >= 0) & (y >= 0) & (x <= shape[1] - 1) & (y <= shape[0] - 1)])


def _move_points(starts: np.ndarray, body: Body, camera: Camera) -> np.ndarray:
    """Return where a body's motion, which is given for the camera's pinhole, takes points of a frame."""
    if camera.is_pinhole:
        return body.targets(*starts.T).T
    focal_px = body.intrinsics.diagonal()[:2]
    center = body.intrinsics[:2, 2]
    ends = body.targets(*(camera.to_rays(starts) * focal_px + center).T).T
    return camera.to_pixels((ends - center) / focal_px)


def _fit_step(track: _Track, starts: np.ndarray, ends: np.ndarray, shape: tuple[int, ...]) -> np.ndarray:
    """Return the affine map (2, 3) that fits the motion of a track's points.

    The side of a near vehicle stretches. Any other object only moves and grows, so it keeps its shape.
    """
    center = starts.mean(axis=0)
    flows = ends - starts
    shift = np.sort(flows, axis=0)[len(flows) // 2]
    is_large = min(track.mask.shape) > shape[1] / 10 and len(starts) > 3 * _MIN_POINTS
    changes = _STRETCHES if is_large and kind_of(track.name, is_slender=False).is_vehicle else _ZOOM
    rows = (changes @ to_homogeneous(starts - center).T).T
    tolerance_px = 1 + 0.02 * max(track.mask.shape)
    scales = tuple(tolerance_px * factor for factor in (4, 2, 1, 0.5, 0.5))
    weights, _ = fit_robustly(
        rows, flows - shift, np.zeros(len(changes)), scales, RobustLoss.GEMAN_MCCLURE, 0.01
    )
    change = changes.T.swapaxes(0, 1) @ weights
    if len(starts) < _MIN_POINTS or np.abs(change[:, :2]).max() > _MAX_CHANGE:
        change[:] = 0
    change[:, 2] += shift - change[:, :2] @ center
    return np.asarray(np.eye(2, 3) + change)
