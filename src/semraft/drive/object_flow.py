"""What the tracks of the labeled objects add to the flow of a pair."""

from dataclasses import replace

import numpy as np

from semraft.drive.tracks import Reading
from semraft.geometry.types import Scene
from semraft.objects import Instances
from semraft.scene.matches import ObjectIds


def moving_labels(objects: Instances | None, readings: list[Reading]) -> ObjectIds | None:
    """Return the labels without the objects that seem to stand, which belong to the static scene."""
    if objects is None or not readings:
        return None if objects is None else objects.ids
    numbers = [0, *(0 if one.seems_static else number for number, one in enumerate(readings, 1))]
    return np.array(numbers, np.int32)[objects.ids] if any(numbers) else None


def mark_moving(scene: Scene, objects: Instances, readings: list[Reading]) -> Scene:
    """Make the moving pixels of the labeled objects agree with their tracks, which span many pairs."""
    moving = scene.moving.copy()
    for number, ((left, top, right, bottom), one) in enumerate(zip(objects.boxes, readings, strict=True), 1):
        window, mask = moving[top:bottom, left:right], objects.ids[top:bottom, left:right] == number
        if one.seems_static or (one.moves and not window[mask].any()):
            window[mask] = bool(one.moves)
    return replace(scene, moving=moving)
