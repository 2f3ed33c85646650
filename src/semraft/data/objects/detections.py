"""Detections (boxes, polygons or masks), and their conversion to one image of object ids."""

from collections.abc import Callable, Sequence
from typing import NamedTuple

import cv2
import numpy as np

from semraft.data.labels.label_sizes import require_same_aspect, resize_labels
from semraft.data.labels.synonyms import is_car, is_scenery
from semraft.sample import Mask
from semraft.sample.instances import Instances, Size, box_overlaps

MIN_SCORE = 0.25
"""The default minimum score of a user's detections. Files for benchmarks list candidates down to 0.001."""
MAX_OBJECTS = 5000
"""Maximum number of objects in a frame."""
MAX_COORDINATE = 1e6
DUPLICATE_OVERLAP = 0.9
"""Boxes with a larger intersection over union show one object, which a detector gave two classes."""
MIN_VISIBLE_FRAC = 0.4
"""An object with a smaller visible fraction is drawn on top, because it was detected and so is visible."""
RELATIVE = (1, 1)
"""The canvas of coordinates that are fractions of the frame."""
type Box = tuple[float, float, float, float]
NO_BOX: Box = (0, 0, 0, 0)


class Detection(NamedTuple):
    """One object of a frame."""

    box: Box
    """The left, top, right and bottom edge."""
    name: str = ""
    score: float | None = None
    track: int = -1
    outline: list[np.ndarray] | Callable[[], Mask] | None = None
    """Polygons (K, 2), a function that returns a mask of the whole frame, or None for a plain box."""
    canvas: tuple[int, int] | None = None
    """The height and width of the image that the coordinates refer to. Default: the frame."""
    number: str = ""
    """The number of the class, if the file has it beside the name."""
    shape_type: str = ""
    """For a shape of Labelme that was read as it was drawn, the meaning of the points in `outline`."""
    may_be_car: bool = False
    """Whether a duplicate of this detection is called a car."""
    is_tight: bool = False
    """Whether the box was measured on the visible pixels, so that no other object hides one of its edges."""

    @property
    def has_area(self) -> bool:
        """Whether the width and the height are positive."""
        return self.box[0] < self.box[2] and self.box[1] < self.box[3]

    @property
    def is_reversed(self) -> bool:
        """Whether the width or the height is negative."""
        return self.box[2] < self.box[0] or self.box[3] < self.box[1]


type FrameDetections = dict[int | str | None, list[Detection]]
"""The detections by frame number or image name. The key of a file that holds one frame is None."""


class DetectionFile(NamedTuple):
    """The content of a file."""

    format: str
    frames: FrameDetections
    first_number: int | None = None
    """The number of the first frame, if the format defines it."""
    has_plain_xy: bool = False
    """Whether the boxes come from the columns x and y, which may be their corners or their centers."""
    classes: tuple[str, ...] = ()
    """The names of COCO's categories, without those that only group other categories."""
    images: tuple[str, ...] = ()
    """The paths of the images that the file names."""
    embedded: str = ""
    """The image file that a file of Labelme holds, in base64."""
    unused: tuple[str, ...] = ()
    """The unknown columns of a table without frames. One of them may have been meant to hold the frames."""
    warning: str = ""
    """Why the rows may be misread. It is reported once for a set of files."""
    frame_names: dict[int | str | None, str] | None = None
    """In a table that semraft wrote, the name of each frame."""


def make_box(left: float, top: float, right: float, bottom: float) -> Box:
    """Return a box, or raise a ValueError that states what is wrong with it."""
    if not abs(left) + abs(top) + abs(right) + abs(bottom) < MAX_COORDINATE:
        raise ValueError("a coordinate is far beyond any frame, or is not a number")
    return left, top, right, bottom


def require_ordered(reversed_boxes: int, total: int) -> None:
    """Raise a ValueError if more boxes have a negative size than a tracker's extrapolation explains."""
    if reversed_boxes > max(total / 10, total > 1):
        raise ValueError(
            f"{reversed_boxes} of {total} boxes have a negative width or height: check the order of their "
            "four numbers"
        )


def mark_possible_cars(detections: Sequence[Detection]) -> list[Detection]:
    """Mark the duplicates of cars, so that this class is not lost if only another duplicate is kept."""
    boxes = np.array([detection.box for detection in detections], float).reshape(-1, 4)
    cars = boxes[np.array([is_car(detection.name) for detection in detections], bool)]
    repeats_car = box_overlaps(boxes, cars).max(axis=1, initial=0) > DUPLICATE_OVERLAP
    return [
        detection._replace(may_be_car=True) if repeats and not is_car(detection.name) else detection
        for detection, repeats in zip(detections, repeats_car, strict=True)
    ]


def remove_repeats(detections: list[Detection]) -> tuple[list[Detection], list[int]]:
    """Keep one of the rows that repeat a track's box. Also return the ids that several objects still share.

    Those objects lose their id, and all others keep theirs.
    """
    boxes_by_track: dict[int, list[Box]] = {}
    distinct = []
    for detection in mark_possible_cars(detections):
        earlier = boxes_by_track.setdefault(detection.track, []) if detection.track >= 0 else []
        overlaps = box_overlaps(np.array([detection.box], float), np.array(earlier, float)) if earlier else 0
        if np.max(overlaps) <= DUPLICATE_OVERLAP:
            earlier.append(detection.box)
            distinct.append(detection)
    shared_ids = [track for track, boxes in boxes_by_track.items() if len(boxes) > 1]
    return [
        detection._replace(track=-1) if detection.track in shared_ids else detection for detection in distinct
    ], shared_ids


def box_around(points: np.ndarray) -> Box:
    """Return the bounding box of points (K, 2)."""
    return make_box(*points.min(axis=0).tolist(), *points.max(axis=0).tolist())


def box_of_mask(mask: Mask) -> Box:
    """Return the bounding box of a mask."""
    left, top, width, height = map(float, cv2.boundingRect(mask.astype(np.uint8, order="C")))
    return left, top, left + width, top + height


def mask_detection(mask: Mask) -> Detection:
    """Return the detection of a mask that covers the whole frame."""
    return Detection(box_of_mask(mask), outline=lambda: mask, canvas=mask.shape)


def is_wanted(name: str, classes: Sequence[str] = ()) -> bool:
    """Return whether a class is in `classes`, or, if `classes` is empty, whether it is not scenery."""
    if classes:
        return name.casefold() in map(str.casefold, classes)
    return not is_scenery(name) and not name.startswith(("occluder", "reflection"))  # MOT labels these too.


def boxes_in_frame(detections: Sequence[Detection], size: Size) -> np.ndarray:
    """Return the boxes (N, 4) in the pixels of a frame."""
    boxes = np.array([detection.box for detection in detections], float).reshape(-1, 4)
    return np.asarray(
        boxes * np.array([scale_of(detection, size) * 2 for detection in detections]).reshape(-1, 4)
    )


def paint(detections: Sequence[Detection], size: Size) -> Instances:
    """Draw detections, which are not reversed, into one image. Objects that keep no pixel are left out.

    Raises:
        ValueError: There are too many objects, or their canvas and the frame differ in aspect ratio.
    """
    if len(detections) > MAX_OBJECTS:
        raise ValueError(f"has {len(detections)} objects in one frame, but the limit is {MAX_OBJECTS}")
    boxes, ids = boxes_in_frame(detections, size), np.zeros(size[:2], np.int32)
    scores = np.array([np.nan if detection.score is None else detection.score for detection in detections])
    repeated = (box_overlaps(boxes, boxes) > DUPLICATE_OVERLAP) & (scores[:, None] < scores)
    # On a road, the object whose box ends lower is nearer and covers the others.
    order = [index for index in np.argsort(boxes[:, 3], kind="stable").tolist() if not repeated[index].any()]
    regions = {index: _draw(detections[index], boxes[index], size) for index in order}
    for index, (window, mask) in regions.items():
        ids[window][mask] = index + 1
    for index, (window, mask) in sorted(regions.items(), key=lambda region: -region[1][1].sum()):
        if np.count_nonzero(ids[window] == index + 1) < MIN_VISIBLE_FRAC * mask.sum():
            ids[window][mask] = index + 1
    for index, (window, mask) in regions.items():
        if detections[index].is_tight and mask.size:
            _uncover_edges(ids[window], index + 1)
    names = tuple(detection.name for detection in detections)
    tracks = [detection.track for detection in detections]
    may_be_car = np.array([detection.may_be_car for detection in mark_possible_cars(detections)], bool)
    return Instances(
        ids,
        names if any(names) else None,
        None if np.isnan(scores).all() else scores,
        np.array(tracks, np.int64) if max(tracks, default=-1) >= 0 else None,
        may_be_car=may_be_car if may_be_car.any() else None,
    ).select()


def _uncover_edges(window: np.ndarray, number: int) -> None:
    """Give an object the middle pixel of each edge of its box that other boxes have covered."""
    for edge in (window[0], window[-1], window[:, 0], window[:, -1]):
        if number not in edge:
            edge[len(edge) // 2] = number


def exact_region(detection: Detection, size: Size) -> tuple[tuple[slice, slice], Mask]:
    """Return the window of an object and its mask there, which has the pixels whose centers lie inside it.

    `paint` also covers the pixels that an outline touches, which would widen thin objects in ground truth.
    """
    (box,) = boxes_in_frame([detection], size)
    if not isinstance(detection.outline, list):
        return _draw(detection, box, size)
    left, top, right, bottom = np.floor(box + 0.5).astype(int).clip(0, (size[1], size[0]) * 2).tolist()
    mask = np.zeros((bottom - top, right - left), bool)
    for polygon in detection.outline:
        start = polygon * scale_of(detection, size) - (left + 0.5, top + 0.5)
        end = np.roll(start, 1, axis=0)
        heights = np.arange(len(mask))[:, None]
        rows, edges = np.nonzero((start[:, 1] < heights) != (end[:, 1] < heights))
        run, rise = (end - start)[edges].T
        columns = np.floor(start[edges, 0] + (rows - start[edges, 1]) * run / rise).astype(int) + 1
        # A pixel is inside if an odd number of edges cross its row to its left.
        crossings = np.zeros((bottom - top, right - left + 1), bool)
        np.logical_xor.at(crossings, (rows, columns.clip(0, right - left)), True)
        mask |= np.logical_xor.accumulate(crossings, axis=1)[:, :-1]
    return (slice(top, bottom), slice(left, right)), mask


def scale_of(detection: Detection, size: Size) -> tuple[float, float]:
    """Return the factors from the x and y of a detection to the pixels of a frame."""
    canvas = detection.canvas or size
    if canvas != RELATIVE:
        require_same_aspect(canvas, size)
    return size[1] / canvas[1], size[0] / canvas[0]


def _draw(detection: Detection, box: np.ndarray, size: Size) -> tuple[tuple[slice, slice], Mask]:
    """Return the window of the frame that holds an object, and its mask there."""
    mask = None
    if callable(detection.outline):
        mask = resize_labels(detection.outline(), size)
        box = np.array(box_of_mask(mask))
    left, top, right, bottom = np.rint(box).astype(int).clip(0, (size[1], size[0]) * 2).tolist()
    window = slice(top, bottom), slice(left, right)
    drawn = np.full((bottom - top, right - left), not isinstance(detection.outline, list), np.uint8)
    for polygon in detection.outline if isinstance(detection.outline, list) and drawn.size else ():
        corners = polygon * scale_of(detection, size) - (left + 0.5, top + 0.5)
        cv2.fillPoly(drawn, [np.rint(corners).astype(np.int32)], [1])
    return window, drawn > 0 if mask is None else mask[window].copy()
