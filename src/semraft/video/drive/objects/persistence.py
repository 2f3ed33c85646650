"""The moving pixels of a pair, checked against the preceding pair.

Traffic moves in both pairs, whereas a false match on a fence or in foliage seldom recurs in the same place.
"""

from dataclasses import replace

import numpy as np

from semraft.geometry.sizes import resize_mask
from semraft.geometry.types import Scene
from semraft.inference.objects.instances import number_parts
from semraft.inference.scene.matches import ObjectIds
from semraft.inference.scene.matching import Region, dilate
from semraft.ops.bounds import in_frame

GRID_PIXELS = 40_000
"""The mask is propagated on a grid of about this size."""
MIN_CONFIRMED_FRAC = 0.1
"""The fraction of a moving region that must have moved in the preceding pair."""


def confirm_moving(previous: Scene, scene: Scene, objects: ObjectIds | None) -> Scene:
    """Unmark the moving regions that were static in the preceding pair.

    A new object is therefore marked from its second pair on. Labeled objects are left as they are.
    `previous` is the scene of the preceding pair, without this check.
    """
    if previous.is_rejected or scene.is_rejected:
        return scene
    size = scene.moving.shape
    unlabeled = scene.moving if objects is None else scene.moving & (resize_mask(objects, size) == 0)
    if not unlabeled.any():
        return scene
    parts = number_parts(unlabeled)[unlabeled]
    moving = scene.moving.copy()
    confirmed = np.bincount(parts, resize_mask(_carry_forward(previous), size)[unlabeled])
    moving[unlabeled] = (confirmed >= MIN_CONFIRMED_FRAC * np.bincount(parts))[parts]
    return replace(scene, moving=moving)


def _carry_forward(scene: Scene) -> Region:
    """Return the points of a coarse grid of image 2 on which the moving pixels land."""
    step = max(round((scene.moving.size / GRID_PIXELS) ** 0.5), 1)
    grid = np.s_[step // 2 :: step, step // 2 :: step]
    rows, columns = np.nonzero(scene.moving[grid])
    x, y = np.rint(scene.flow[grid][rows, columns].T / step + (columns, rows)).astype(int)
    height, width = scene.moving[grid].shape
    landed = np.zeros((height, width), bool)
    inside = in_frame(x, y, (height, width))
    landed[y[inside], x[inside]] = True
    # An approaching object grows, which leaves gaps between the points.
    return ~dilate(~dilate(landed, 3), 3)
