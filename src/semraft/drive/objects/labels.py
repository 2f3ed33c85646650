"""Use of the object tracks in the flow of a pair."""

from dataclasses import replace

import numpy as np

from semraft.drive.objects.reading import Reading
from semraft.geometry.types import Scene
from semraft.objects import Instances
from semraft.scene.matches import ObjectIds

MIN_SHAPED_FRAC = 0.005
"""A stationary object that covers this fraction of the frame gets a smooth shape."""


def useful_labels(objects: Instances | None, readings: list[Reading]) -> ObjectIds | None:
    """Return the labels without small stationary objects, which the static scene already explains."""
    if objects is None:
        return None
    if not readings:
        return objects.ids
    areas = np.prod(objects.boxes[:, 2:] - objects.boxes[:, :2], axis=1)
    is_small = areas < MIN_SHAPED_FRAC * objects.ids.size
    is_kept = np.r_[False, ~(is_small & [one.is_stationary for one in readings])]
    if not is_kept.any():
        return None
    numbers = np.where(is_kept, np.arange(len(is_kept)), 0).astype(np.int32)
    return np.asarray(numbers[objects.ids])


def mark_moving(scene: Scene, objects: Instances, readings: list[Reading]) -> Scene:
    """Make the moving pixels of the labeled objects agree with their tracks, which span many pairs."""
    moving = scene.moving.copy()
    for number, ((left, top, right, bottom), one) in enumerate(zip(objects.boxes, readings, strict=True), 1):
        window = moving[top:bottom, left:right]
        mask = objects.ids[top:bottom, left:right] == number
        if one.is_stationary:
            window[mask] = False
        elif one.moves and not window[mask].any():
            window[mask] = True
    return replace(scene, moving=moving)
