"""The camera's own vehicle, which a detector sees as a car, a bus or a train."""

from collections.abc import Sequence

import numpy as np

from semraft.data.labels.synonyms import VEHICLES, common_class
from semraft.sample import Mask
from semraft.sample.instances import Instances, Size
from semraft.system.notices import warn

MAX_FIXED_FRAC = 0.5
"""A box of which this fraction is fixed to the camera shows the own vehicle."""
LOW_FRAC = 0.85
"""A windshield or a hood reaches below this fraction of the frame's height."""
WINDSHIELD_FRAC = 0.9
"""A windshield spans this fraction of the frame's width."""
HOOD_FRAC = 0.5
"""A hood or a dashboard spans this fraction of the frame's width."""
HOOD_TOP_FRAC = 0.6
"""It begins below this fraction of the frame's height. A vehicle that is as near reaches higher."""
MAX_COVERED_FRAC = 0.5
"""Labels that cover more of the frame are unusual for traffic."""


def without_own_vehicle(objects: Instances, fixed: Mask | None) -> Instances:
    """Remove the camera's own vehicle from objects that have classes."""
    size = objects.ids.shape
    named = zip(objects.boxes.tolist(), objects.classes or (), _find_rows(objects), strict=True)
    # Without its class, only the fixed pixels can show that a row belongs to the own vehicle.
    is_own = [is_own_vehicle(box, "" if is_row else name, size, fixed) for box, name, is_row in named]
    return objects.select(~np.array(is_own, bool))


def _find_rows(objects: Instances) -> np.ndarray:
    """Return which objects are regions that leave the road before the camera free.

    The cars on both sides of a street can join into one region, whose box is as wide as a windshield's.
    """
    if objects.is_region is None:
        return np.zeros(objects.count, bool)
    height, width = objects.ids.shape
    ahead = objects.ids[int(LOW_FRAC * height) :, width // 2]
    return np.asarray(objects.is_region & ~np.isin(np.arange(1, objects.count + 1), ahead))


def without_windshield(objects: Instances, source: str) -> Instances:
    """Remove a user's box around the windshield, which would leave no static scene, and warn of it."""
    if objects.classes is None or np.count_nonzero(objects.ids) <= MAX_COVERED_FRAC * objects.ids.size:
        return objects
    size = objects.ids.shape
    named = zip(objects.boxes.tolist(), objects.classes, strict=False)
    is_own = np.array([is_own_vehicle(box, name, size) for box, name in named], bool)
    is_own &= np.bincount(objects.ids.ravel())[1:] > MAX_COVERED_FRAC * objects.ids.size
    if not is_own.any():
        return objects
    warn(f"{source}: a vehicle that spans the whole frame is taken for the camera's own, and is left out")
    return objects.select(~is_own)


def is_own_vehicle(box: Sequence[float], name: str, size: Size, fixed: Mask | None = None) -> bool:
    """Return whether a detection shows the hood, the dashboard or the windshield.

    Args:
        name: The detection's class.
        size: The frame's height and width.
        fixed: The pixels that are known to be fixed to the camera.
    """
    height, width = size[:2]
    left, top, right, bottom = np.rint(box).astype(int).clip(0, (width, height) * 2).tolist()
    area = (bottom - top) * (right - left)
    if fixed is not None and fixed[top:bottom, left:right].sum() > MAX_FIXED_FRAC * area:
        return True
    if common_class(name) not in VEHICLES or bottom < LOW_FRAC * height:
        return False
    is_hood = right - left > HOOD_FRAC * width and top > HOOD_TOP_FRAC * height
    return bool(is_hood or right - left > WINDSHIELD_FRAC * width)
