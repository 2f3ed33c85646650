"""The motion of each object of a frame: its flow, its distance, its speed and its time to collision."""

from dataclasses import dataclass, field, replace

import cv2
import numpy as np

from semraft.inference.estimator.tracking.facts import CameraFacts
from semraft.inference.estimator.tracking.marks import decide_reported_motion
from semraft.inference.estimator.tracking.mask_track import touches_border
from semraft.inference.estimator.tracking.reading import Reading
from semraft.sample.geometry.sizes import read_at, resize_mask
from semraft.sample.geometry.types import Scene
from semraft.sample.instances import Instances
from semraft.storage.pickles import accepts_old_pickles

MAX_SAMPLED_SIDE = 32
"""An object is sampled on a grid of about this many points per side, unless it is very thin."""
MIN_MOVING_FRAC = 1 / 3
"""A labeled object is reported as moving once it has moved for this fraction of its recent track."""
MEMORY_S = 1.0
FIRST_S = 0.1
"""A track begins as if it had not moved for this time."""
BORDER_WEIGHT = 0.2
"""The weight of the time at the frame's side, which cuts a mask so that it imitates a motion."""

type MovingTimes = dict[int, tuple[float, float]]
"""For each object, the recent time in which it has moved, and in which it was seen."""


@accepts_old_pickles
@dataclass(frozen=True, kw_only=True, eq=False)
class ObjectMotion:
    """One object in the first frame of a pair."""

    id: int
    """The number that the object keeps from frame to frame. Discovered objects start at 1,000,001."""
    is_labeled: bool
    """False for an object that was discovered only by its motion."""
    class_name: str
    """The class as its source names it, or "" if it is unknown."""
    box: tuple[int, int, int, int]
    """The left, top, right and bottom edge in pixels. Right and bottom lie just outside the object."""
    mask: np.ndarray = field(repr=False)
    """The object's pixels within its box."""
    flow: tuple[float, float]
    """The median flow in pixels."""
    relative_flow: tuple[float, float] | None
    """The median difference from the flow that the object would have if it were static."""
    is_moving: bool | None
    """Whether the object moves in the scene, or None while that is not known."""
    time_to_collision_frames: float | None
    """The time until the object reaches the camera's plane at the present speed, if it is labeled and
    approaches. Its unit is the duration of this pair, so frames that were skipped do not count."""
    time_to_collision_s: float | None
    """The same time in seconds, if the frame rate is known."""
    distance_m: float | None = None
    """The depth of the object's nearest side."""
    speed_m_s: float | None = None
    """The object's speed over the ground, which is 0 if it is known to be stationary."""
    is_motion_known: bool = True
    """Whether the object is classified as moving or stationary, so that `is_moving` is not None."""
    is_on_collision_course: bool = False
    """Whether the object is known to arrive within 1 m to the side of the camera, at the present velocity."""


def describe_objects(
    objects: Instances, readings: list[Reading], scene: Scene, facts: CameraFacts, is_labeled: bool = True
) -> list[ObjectMotion]:
    """Return the motion of each object of the scene's first frame, in the pixels of the scene."""
    size = objects.ids.shape
    zoom = np.tile(np.divide(scene.moving.shape, size)[::-1], 2)
    motions = []
    for at, (box, reading) in enumerate(zip(objects.boxes.tolist(), readings, strict=True)):
        left, top, right, bottom = box
        mask = objects.ids[top:bottom, left:right] == at + 1
        step = max(min(round(mask.size**0.5) // MAX_SAMPLED_SIDE, min(mask.shape) // 16), 1)
        rows, columns = np.nonzero(_interior(mask[::step, ::step]))
        if not len(rows):
            continue
        x = left + step * columns
        y = top + step * rows
        flow = read_at(scene.flow, size, x, y)
        moves = decide_reported_motion(reading, scene, read_at(scene.moving, size, x, y), facts, is_labeled)
        # A region without a label has no usual size. Only the road or the camera's travel gives it a scale.
        has_scale = is_labeled or facts.down is not None or facts.translation_m is not None
        relative_flow = None
        if not scene.is_rejected:
            relative_flow = _median(flow - read_at(scene.static_flow, size, x, y))
        time_s = reading.time_to_collision_s if is_labeled else None
        frame_s = facts.frame_s or facts.duration_s
        has_seconds = facts.travel.duration_s is not None
        left, top, right, bottom = np.rint(zoom * box).astype(int).tolist()
        motions.append(
            ObjectMotion(
                id=objects.numbers[at],
                is_labeled=is_labeled,
                class_name=objects.classes[at] if objects.classes else "",
                box=(left, top, right, bottom),
                mask=resize_mask(mask, (bottom - top, right - left)),
                flow=_median(flow),
                relative_flow=relative_flow,
                is_moving=None if moves is None else bool(moves),
                time_to_collision_frames=None if time_s is None else time_s / frame_s,
                time_to_collision_s=time_s if has_seconds else None,
                distance_m=reading.distance_m if has_scale else None,
                speed_m_s=reading.speed_m_s if has_seconds and moves is not None else None,
                is_motion_known=moves is not None,
                is_on_collision_course=reading.is_on_collision_course and time_s is not None,
            )
        )
    return motions


def confirm_motions(
    motions: list[ObjectMotion], earlier: MovingTimes, width: int, duration_s: float
) -> tuple[list[ObjectMotion], MovingTimes]:
    """Make the motion of a labeled object unknown if it has moved only briefly. Return the times too."""
    confirmed = []
    times = {}
    for motion in motions:
        step_s = duration_s * (BORDER_WEIGHT if touches_border(np.array(motion.box), width) else 1)
        moving_s, seen_s = np.exp(-step_s / MEMORY_S) * np.array(earlier.get(motion.id, (0, FIRST_S)))
        moving_s, seen_s = float(moving_s + step_s * bool(motion.is_moving)), float(seen_s + step_s)
        times[int(motion.id)] = moving_s, seen_s
        if motion.is_labeled and motion.is_moving and moving_s < MIN_MOVING_FRAC * seen_s:
            motion = replace(motion, is_moving=None, is_motion_known=False, speed_m_s=None)
        confirmed.append(motion)
    return confirmed, times


def _interior(mask: np.ndarray) -> np.ndarray:
    """Remove the rim of a mask, where rough labels and the flow mix with the background."""
    padded = cv2.copyMakeBorder(mask.astype(np.uint8), 1, 1, 1, 1, cv2.BORDER_CONSTANT)
    distance = cv2.distanceTransform(padded, cv2.DIST_C, 3)[1:-1, 1:-1]
    return np.asarray(distance > distance.max() / 5)


def _median(vectors: np.ndarray) -> tuple[float, float]:
    ordered = np.sort(vectors, axis=0)  # For few values, `np.median` takes five times as long.
    x, y = ((ordered[len(ordered) // 2] + ordered[(len(ordered) - 1) // 2]) / 2).tolist()
    return x, y
