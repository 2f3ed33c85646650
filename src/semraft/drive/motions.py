"""The motion of each object of a frame: its flow, whether it moves, and its time to collision."""

from dataclasses import dataclass, field

import cv2
import numpy as np

from semraft.drive.approach import Approach, update_approach
from semraft.geometry.types import Scene
from semraft.objects import Instances

MAX_SAMPLED_SIDE = 64
"""An object is sampled on a grid with at most about this many points per side."""
BORDER_FRAC = 0.01
"""A label within this fraction of the width from the image's border may be cut by that border."""
MAX_COVERED_FRAC = 0.15
"""An object is partly hidden if nearer objects fill more than this fraction of its box."""

Approaches = dict[int, Approach]
"""What the pairs so far tell about the approach of each id."""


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
    """Whether the object moves in the scene. Like `relative_flow`, it is None for a rejected pair."""
    time_to_collision_frames: float | None
    """The time until the object reaches the camera's plane at the present speed, if it approaches."""
    time_to_collision_s: float | None
    """The same time in seconds, if the frame rate is known."""
    distance_m: float | None = None
    """The depth of the object's nearest side."""
    speed_m_s: float | None = None
    """The object's own speed over the ground."""


def measure_objects(
    objects: Instances, scene: Scene, frames_per_s: float | None, earlier: Approaches, is_labeled: bool = True
) -> tuple[list[ObjectMotion], Approaches]:
    """Return the motion of each object of the scene's first frame, and the next value of `earlier`."""
    motions, later = [], {}
    for at, (left, top, right, bottom) in enumerate(objects.boxes.tolist()):
        mask = objects.ids[top:bottom, left:right] == at + 1
        step = max(min(mask.shape) // MAX_SAMPLED_SIDE, 1)
        grid = slice(top, bottom, step), slice(left, right, step)
        inside = _interior(mask[::step, ::step])
        if not inside.any():
            continue
        flow = scene.flow[grid]
        is_moving = bool(scene.moving[grid][inside].mean() > 0.5)
        number = at + 1 if objects.track_ids is None else int(objects.track_ids[at])
        is_whole = is_labeled and _is_whole(objects, at)  # The outline of a discovered object is too rough.
        later[number], frames = update_approach(
            earlier.get(number, Approach()), flow[..., 1], mask, step, is_whole
        )
        motions.append(
            ObjectMotion(
                id=number,
                is_labeled=is_labeled,
                class_name=objects.classes[at] if objects.classes else "",
                box=(left, top, right, bottom),
                mask=mask,
                flow=_median(flow[inside]),
                relative_flow=None
                if scene.is_rejected
                else _median((flow - scene.static_flow[grid])[inside]),
                is_moving=None if scene.is_rejected else is_moving,
                time_to_collision_frames=frames,
                time_to_collision_s=frames / frames_per_s if frames and frames_per_s else None,
            )
        )
    return motions, later


def _is_whole(objects: Instances, at: int) -> bool:
    """Return whether neither the image's border nor a nearer object hides a part of an object."""
    (left, top, right, bottom), (height, width) = objects.boxes[at], objects.ids.shape
    is_nearer = np.r_[False, objects.boxes[:, 3] > bottom]
    covered = is_nearer[objects.ids[top:bottom, left:right]].mean()
    return bool(
        min(left, top, width - right, height - bottom) > BORDER_FRAC * width and covered <= MAX_COVERED_FRAC
    )


def _interior(mask: np.ndarray) -> np.ndarray:
    """Remove the rim of a mask, where rough labels and the flow mix with the background."""
    distance = cv2.distanceTransform(np.pad(mask, 1).view(np.uint8), cv2.DIST_C, 3)[1:-1, 1:-1]
    return np.asarray(distance > distance.max() / 5)


def _median(vectors: np.ndarray) -> tuple[float, float]:
    x, y = np.median(vectors, axis=0).tolist()
    return x, y
