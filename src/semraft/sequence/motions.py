"""The motion of each object of a frame: its flow, whether it moves, and its time to collision."""

from dataclasses import dataclass, field

import cv2
import numpy as np

from semraft.objects import Instances
from semraft.scene_types import Scene

MAX_SAMPLED_SIDE = 64
"""An object is sampled on a grid with at most about this many points per side."""
MIN_GROWTH_PX = 0.1
"""An object approaches if its height grows by at least this many pixels. Less is within the flow's noise."""
DOUBTFUL_FRAC = 0.25
"""This fraction of an object, with the lowest confidence, has no say in its growth."""
HISTORY_PAIRS = 5
"""An object's growth is the median of the estimates of this many pairs."""

Growths = dict[int, tuple[float, ...]]
"""For each id, the growth that the latest pairs predict for the next pair at a constant speed."""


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


def measure_objects(
    objects: Instances, scene: Scene, frames_per_s: float | None, earlier: Growths, is_labeled: bool = True
) -> tuple[list[ObjectMotion], Growths]:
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
        confidence, sampled = scene.confidence[grid], mask[::step, ::step]
        trusted = sampled & (confidence >= np.quantile(confidence[sampled], DOUBTFUL_FRAC, method="lower"))
        growths = (*earlier.get(number, ()), _growth(flow[..., 1], trusted) / step)[-HISTORY_PAIRS:]
        later[number] = tuple(one / max(1 - one, 0.2) for one in growths)
        growth = float(np.median(growths))
        frames = 1 + 1 / growth if growth * (bottom - top) >= MIN_GROWTH_PX else None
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


def _interior(mask: np.ndarray) -> np.ndarray:
    """Remove the rim of a mask, where rough labels and the flow mix with the background."""
    distance = cv2.distanceTransform(np.pad(mask, 1).view(np.uint8), cv2.DIST_C, 3)[1:-1, 1:-1]
    return np.asarray(distance > distance.max() / 5)


def _median(vectors: np.ndarray) -> tuple[float, float]:
    x, y = np.median(vectors, axis=0).tolist()
    return x, y


def _growth(down: np.ndarray, inside: np.ndarray) -> float:
    """Return the median slope of the vertical flow along the columns, which is depth1 / depth2 - 1.

    The depth of an upright surface is constant along a column. Along a row, the slope would also depend on
    the angle from which a vehicle's side is seen.
    """
    rows = max(int(np.median(inside.sum(axis=0)[inside.any(axis=0)])) // 2, 1)
    both = inside[rows:] & inside[:-rows]
    return float(np.median((down[rows:] - down[:-rows])[both])) / rows if both.any() else 0.0
