"""What a drive treats as moving: tracks decide on labels, and two pairs must agree elsewhere.

- A stationary object is treated as part of the static scene. If it is large, a smooth surface is fitted to
  its depth.
- The tracked motion of a moving object is one of the candidates for its flow. It also covers pixels that
  leave the image.
- A detected or propagated mask may miss parts of a near object. It is extended to the neighboring pixels that
  follow the object's motion.
- If the label is a bounding box, it also contains background. Pixels that match the static scene better than
  the object keep the static flow.
"""

from collections.abc import Sequence
from dataclasses import replace

import numpy as np

from semraft.inference.estimator.scene.correspondence.matches import ObjectIds
from semraft.inference.estimator.scene.foreground.carried_labels import draw_points
from semraft.inference.estimator.tracking.facts import CameraFacts
from semraft.inference.estimator.tracking.kinds import kind_of
from semraft.inference.estimator.tracking.reading import Reading
from semraft.sample.geometry.sizes import resize_mask
from semraft.sample.geometry.types import Region, Scene
from semraft.sample.instances import Instances, Size, number_parts

MIN_CONFIRMED_FRAC = 0.1
"""The fraction of a moving region that must have moved in the preceding pair."""
SMEAR_FRAC = 0.2
"""The marks within this fraction of a person's height around its box belong to that person."""
SPILL_FRAC = 0.5
"""The same for a vehicle's longer side. Its shadow moves with it, and the blank road matches any motion."""
MIN_MARKED_FRAC = 0.3
"""An object is marked as a whole if the marks cover this fraction of it."""
MIN_SHAPED_FRAC = 0.005
"""A stationary object that covers this fraction of the frame gets a smooth shape."""


def useful_labels(objects: Instances | None, readings: Sequence[Reading]) -> ObjectIds | None:
    """Return the labels without small stationary objects, which the static scene already explains."""
    if objects is None:
        return None
    if not readings:
        return objects.ids
    areas = np.prod(objects.boxes[:, 2:] - objects.boxes[:, :2], axis=1)
    is_small = areas < MIN_SHAPED_FRAC * objects.ids.size
    is_dropped = is_small & [reading.is_stationary for reading in readings]
    if is_dropped.all():
        return None
    ids = objects.ids.copy()
    for at in np.flatnonzero(is_dropped):
        left, top, right, bottom = objects.boxes[at]
        window = ids[top:bottom, left:right]
        window[window == at + 1] = 0
    return ids


def mark_tracked(
    scene: Scene, objects: Instances | None, readings: Sequence[Reading], size: Size, fixed: Region | None
) -> Scene:
    """Make the moving pixels of the labeled objects agree with their tracks, at the working `size`."""
    if objects is None or not readings or scene.is_rejected:
        return scene
    if scene.moving.shape != size:  # The labels have exact outlines.
        scene = scene.resized(size, None if fixed is None else resize_mask(fixed, size))
    reduced = _reduce(objects, size)
    moving = scene.moving.copy()
    for number, ((left, top, right, bottom), reading) in enumerate(
        zip(reduced.boxes, readings, strict=False), 1
    ):
        window = moving[top:bottom, left:right]
        mask = reduced.ids[top:bottom, left:right] == number
        if reading.is_stationary:
            window[mask] = False
        elif reading.moves and not window[mask].any():
            window[mask] = True
    return replace(scene, moving=moving)


def outline_objects(moving: Region, objects: Instances | None, readings: Sequence[Reading]) -> None:
    """Give the marked objects the shapes of their masks, and unmark what has spilled around, in place."""
    if objects is None or not objects.classes or not moving.any():
        return
    reduced = _reduce(objects, moving.shape)
    is_around = np.zeros_like(moving)
    for number, (box, name, reading) in enumerate(
        zip(reduced.boxes.tolist(), objects.classes, readings, strict=False), 1
    ):
        left, top, right, bottom = box
        mask = reduced.ids[top:bottom, left:right] == number
        marks = moving[top:bottom, left:right]
        if mask.all() or not marks[mask].any():  # The corners of a box show the background.
            continue
        marks[mask] = reading.moves or marks[mask].mean() > MIN_MARKED_FRAC
        is_vehicle = kind_of(name, is_slender=False).is_vehicle
        reach = round((SPILL_FRAC if is_vehicle else SMEAR_FRAC) * max(mask.shape))
        is_around[max(top - reach, 0) : bottom + reach, max(left - reach, 0) : right + reach] = True
    # A region that lies mostly elsewhere is an object without a label.
    unlabeled = moving & (reduced.ids == 0)
    parts = number_parts(unlabeled)[unlabeled]
    moving[unlabeled] = (2 * np.bincount(parts, is_around[unlabeled]) < np.bincount(parts))[parts]


def _reduce(objects: Instances, size: Size) -> Instances:
    return objects if objects.ids.shape == size else Instances(resize_mask(objects.ids, size))


def confirm_moving(previous: Scene | None, scene: Scene, objects: ObjectIds | None) -> Scene:
    """Unmark the unlabeled regions that were static in the preceding pair. A false match seldom recurs."""
    size = scene.moving.shape
    unlabeled = scene.moving if objects is None else scene.moving & (resize_mask(objects, size) == 0)
    if previous is None or previous.is_rejected or not unlabeled.any():
        return scene
    y, x = 2 * np.argwhere(previous.moving[::2, ::2]).T
    landed = resize_mask(draw_points(previous.flow[y, x].T + np.stack([x, y]), previous.flow.shape), size)
    parts = number_parts(unlabeled)[unlabeled]
    moving = scene.moving.copy()
    is_confirmed = np.bincount(parts, landed[unlabeled]) >= MIN_CONFIRMED_FRAC * np.bincount(parts)
    moving[unlabeled] = is_confirmed[parts]
    return replace(scene, moving=moving)


def decide_reported_motion(
    reading: Reading, scene: Scene, marks: np.ndarray, facts: CameraFacts, is_labeled: bool
) -> bool | None:
    """Return whether an object moves, or None if that is unknown. `marks` samples `scene.moving` on it."""
    if not is_labeled:
        # While the camera's motion is unknown, the region may be the part of the street that shows it.
        return None if reading.moves is False or scene.status == "unknown" else True
    if facts.translation_m is not None or facts.is_repeated:
        return reading.moves
    if marks.mean() > 0.5:
        return True
    # Without a road, traffic along the camera's path looks static.
    return False if scene.status == "standing" or scene.has_road else None
