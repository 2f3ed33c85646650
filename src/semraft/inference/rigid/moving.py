"""Detection of independently moving pixels."""

import numpy as np

from semraft.inference.rigid.camera import MovingCamera, StandingCamera
from semraft.inference.rigid.matching import Box, Map, Positions, Region, dilate, length
from semraft.inference.rigid.objects import ObjectIds, object_masks

MOVING_PX, MOVING_FRAC = 1.0, 0.03
"""Minimum distance of moving flow from any static flow: a constant, plus a fraction of the flow's length."""
FOOT_FRAC = 0.2
"""Maximum relative difference between the parallax of a static object and of the road below it."""
_MIN_REGION_PX = 7


def find_moving(
    pixels: Positions,
    ends: Positions,
    camera: MovingCamera | StandingCamera,
    road: Map | None,
    objects: ObjectIds,
) -> Region:
    """Find the pixels whose flow is inconsistent with a static scene. A labeled object is marked as a whole.

    Traffic that drives parallel to the camera stays on its epipolar lines and looks like a static object at
    another distance. It is found only if it is labeled and its contact with the road is visible.
    """
    tolerance_px = MOVING_PX + MOVING_FRAC * length(ends - pixels)
    if isinstance(camera, StandingCamera):
        deviates = length(ends - camera.ends) > tolerance_px
    else:
        parallax, px_per_unit = camera.parallax(ends)
        # Ahead of the camera, negative parallax would be a point behind it.
        possible = np.maximum(parallax, 0) if camera.looks_ahead else parallax
        deviates = length(ends - camera.ends(possible)) > tolerance_px
    moving = dilate(~dilate(~deviates | (objects > 0), _MIN_REGION_PX), _MIN_REGION_PX) & (objects == 0)
    for box, mask in object_masks(objects):
        moves = deviates[box][mask].mean() > 0.5
        if not moves and road is not None:
            moves = _is_off_the_road(box, mask, parallax, px_per_unit, road, objects)
        moving[box] |= mask & moves
    return np.asarray(moving)


def _is_off_the_road(
    box: Box, mask: Region, parallax: Map, px_per_unit: Map, road: Map, objects: ObjectIds
) -> bool:
    """Return whether an object would float above the road or sink into it if it were static."""
    rows, columns = box
    foot = mask & (np.arange(len(mask)) >= 0.75 * len(mask))[:, None]
    below = np.s_[rows.stop + 2 : rows.stop + 5, columns]
    if objects[below].size == 0 or (objects[below] > 0).mean() > 0.5 or not foot.any():
        return False  # The image border or another object hides its contact with the road.
    expected = float(np.median(road[rows.stop - 1, columns]))
    if abs(np.median(parallax[below] - road[below])) > FOOT_FRAC * expected:
        return False  # Something other than the road is below it.
    difference = abs(float(np.median(parallax[box][foot])) - expected)
    return difference > FOOT_FRAC * expected + MOVING_PX / 2 / float(np.median(px_per_unit[box][foot]))
