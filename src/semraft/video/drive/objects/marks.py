"""The pixels that a drive reports as moving: tracks decide on labels, and two pairs must agree elsewhere."""

from dataclasses import replace

import numpy as np

from semraft.geometry.sizes import resize_mask
from semraft.geometry.types import Scene
from semraft.inference.objects.instances import Instances, number_parts
from semraft.inference.scene.carried_labels import draw_points
from semraft.inference.scene.matches import ObjectIds
from semraft.video.drive.objects.reading import Reading

MIN_CONFIRMED_FRAC = 0.1
"""The fraction of a moving region that must have moved in the preceding pair."""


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
