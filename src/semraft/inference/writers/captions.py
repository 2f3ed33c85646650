"""The texts of the overlay: the camera's speed, and a label for each moving object."""

import math
from collections.abc import Iterator
from dataclasses import replace
from typing import NamedTuple

import cv2
import numpy as np

from semraft.inference.estimator.tracking.motions import ObjectMotion
from semraft.inference.writers.planes import Planes, Rectangle
from semraft.inference.writers.tables import PairFacts

SHORT_TIME_S = 4.0
"""A longer time to collision is not shown."""
MAX_LABELS = 6
"""Only this many objects get a label, the nearest first."""
MAX_ROWS = 3
"""A label is at most this many heights above or below its object. A far object's label must touch it."""
LEGEND_PARTS = 7
"""The side of the color wheel in the lower right corner is the frame's shorter side divided by this."""
PLATE = 20, 20, 20
URGENT_PLATE = 170, 0, 0
INK = 255


class Caption(NamedTuple):
    """A text, and the pixel at which its lower left corner should be."""

    text: str
    x: int
    y: int
    is_urgent: bool = False
    box: Rectangle | None = None
    """The object that it describes, which no text may cover. An object without a label has an empty text."""


type Captions = tuple[Caption, ...]


def caption_pair(facts: PairFacts, is_drive: bool, zoom: float = 1.0) -> Captions:
    """Return the captions of a pair in the overlay of a job, which is `zoom` times as wide as its scene."""
    shows_speed = is_drive and facts.has_scale and facts.pair.duration_s
    speed = [caption_speed(facts.travel.speed_m_s)] if shows_speed else []
    boxes = (np.rint(np.multiply(motion.box, zoom)).astype(int).tolist() for motion in facts.objects)
    objects = [replace(motion, box=tuple(box)) for motion, box in zip(facts.objects, boxes, strict=True)]
    return *speed, *caption_objects(objects)


def caption_speed(speed_m_s: float | None) -> Caption:
    """Return the caption of the camera's speed."""
    return Caption("? km/h" if speed_m_s is None else f"{round(3.6 * speed_m_s)} km/h", 0, 0)


def caption_objects(objects: list[ObjectMotion]) -> Captions:
    """Return a caption for each object, from the nearest to the farthest."""
    captions = []
    label_count = 0
    for motion in sorted(objects, key=lambda motion: (_rough_distance_m(motion, objects), -motion.box[3])):
        caption = Caption("", *motion.box[:2], box=motion.box)
        if motion.is_moving and label_count < MAX_LABELS:
            caption = _label(motion)
            label_count += bool(caption.text)
        captions.append(caption)
    return tuple(captions)


def _rough_distance_m(motion: ObjectMotion, objects: list[ObjectMotion]) -> float:
    """Return an object's distance, or else the distance of the nearest object whose foot is not lower."""
    if motion.distance_m is not None:
        return motion.distance_m
    behind = [other.distance_m for other in objects if other.distance_m and other.box[3] <= motion.box[3]]
    return min(behind, default=math.inf)


def _label(motion: ObjectMotion) -> Caption:
    time_s = motion.time_to_collision_s
    is_urgent = motion.is_on_collision_course and time_s is not None and time_s < SHORT_TIME_S
    # OpenCV's font may have no other letters.
    name = motion.class_name[:16].encode("ascii", "replace").decode()
    distance = "" if motion.distance_m is None else f"{motion.distance_m:.0f} m"
    text = " ".join(filter(None, [name, distance, f"{time_s:.1f} s" if is_urgent else ""]))
    return Caption(text, *motion.box[:2], is_urgent, motion.box)


def draw_captions(planes: Planes, captions: Captions) -> None:
    """Draw each text on a dark plate that covers no object and no earlier text, if there is room for it."""
    height, width = size = planes.luma.shape
    scale = max(min(size) / 800, 0.35)
    font = cv2.FONT_HERSHEY_SIMPLEX, scale
    line_px = round(scale + 0.5)
    pad = round(8 * scale)
    occupied = [caption.box for caption in captions if caption.box is not None]
    if occupied:
        side = min(height, width) // LEGEND_PARTS
        occupied.append((width - side, height - side, width, height))
    placed = []
    for caption in (caption for caption in captions if caption.text):
        text_width, text_height = cv2.getTextSize(caption.text, *font, line_px)[0]
        free_plates = (
            plate
            for plate in _places(caption, text_width + 2 * pad, text_height + 2 * pad, size)
            if not any(_overlap(plate, other) for other in occupied)
        )
        if (plate := next(free_plates, None)) is not None:
            occupied.append(plate)
            placed.append((caption, plate))
    for caption, plate in placed:  # The lines pass behind the plates.
        if caption.box is not None:
            planes.draw_lines([np.array(_leader(plate, caption.box), np.int32)], INK, line_px)
    for caption, (left, top, right, bottom) in placed:
        planes.crop((left, top, right, bottom)).fill(URGENT_PLATE if caption.is_urgent else PLATE)
        cv2.putText(
            planes.luma, caption.text, (left + pad, bottom - pad), *font, (INK,), line_px, cv2.LINE_AA
        )


def _places(caption: Caption, width: int, height: int, size: tuple[int, ...]) -> Iterator[Rectangle]:
    """Yield the places in an image for a plate of this width and height, the best first."""
    if caption.box is None:
        corners = [(caption.x, caption.y - height), (size[1], 0), (0, size[0])]
    else:
        left, top, right, bottom = caption.box
        gap = height // 4
        rows = [
            y
            for n in range(MAX_ROWS if caption.is_urgent or bottom - top > 1.5 * height else 1)
            for y in (top - (n + 1) * (height + gap), bottom + gap + n * (height + gap))
        ]
        middle = (left + right) // 2
        corners = [(x, y) for y in rows for x in (middle - width // 2, middle - width, middle)]
        corners += [(right + gap, top), (left - gap - width, top)]
    for x, y in corners:
        x = max(min(x, size[1] - width), 0)
        y = max(min(y, size[0] - height), 0)
        yield x, y, x + width, y + height


def _overlap(box1: Rectangle, box2: Rectangle) -> bool:
    return box1[0] < box2[2] and box2[0] < box1[2] and box1[1] < box2[3] and box2[1] < box1[3]


def _leader(plate: Rectangle, box: Rectangle) -> tuple[tuple[int, int], tuple[int, int]]:
    """Return the ends of the line from a plate to the nearest edge of its object."""

    def nearest(x: int, y: int, rectangle: Rectangle) -> tuple[int, int]:
        return min(max(x, rectangle[0]), rectangle[2]), min(max(y, rectangle[1]), rectangle[3])

    start = nearest((box[0] + box[2]) // 2, (box[1] + box[3]) // 2, plate)
    left, top, right, bottom = box
    return start, nearest(*start, (left - 2, top - 2, right + 1, bottom + 1))
