"""Detection of the road plane, and of the car's hood that may hide a part of the road."""

import cv2
import numpy as np
from jaxtyping import Bool, Float

from semraft.inference.rigid.matching import Map, Positions, Region, dilate, transform

LOWER_FRAC = 0.4
"""The lower fraction of the image in which the road plane is estimated."""
MIN_ROAD_FRAC = 0.35
"""Minimum fraction of the usable pixels in the search region that must lie on the road."""
CAMBER_FRAC = 0.02
"""Allowed deviation of the road from a plane, as a fraction of its parallax. 1 px is added to it."""
MAX_ROLL = 0.2
"""The largest slope of the horizon in the image."""
HOOD_PX, DRIVING_PX = 0.5, 3.0
"""The maximum flow of the hood, and the minimum flow that most other pixels must have."""
_STEP_PX, _MIN_POINTS, _HYPOTHESES = 6, 50, 200


def find_hood(speed_px: Map) -> Region:
    """Return the region at the lower border that stays in place while the scene moves, as in a dashcam image.

    This region moves with the camera, so it would be mistaken for a road at infinite distance.
    """
    lower = np.s_[round((1 - LOWER_FRAC) * len(speed_px)) :]
    hood = np.zeros(speed_px.shape, bool)
    _, parts = cv2.connectedComponents((speed_px[lower] < HOOD_PX).astype(np.uint8))
    hood[lower] = np.isin(parts, parts[-1][parts[-1] > 0])
    others = speed_px[lower][::4, ::4][~hood[lower][::4, ::4]]
    # If the car is stationary, the road does not move either, but it extends up to the horizon.
    is_driving = len(others) > 0.3 * speed_px[lower].size / 16 and np.median(others) > DRIVING_PX
    reaches_up = hood[lower][0].mean() > 0.1
    return dilate(hood, 9) if is_driving and not reaches_up else np.zeros_like(hood)


def find_road(pixels: Positions, parallax: Map, px_per_unit: Map, use: Region) -> Map | None:
    """Return the parallax of the road's plane at every pixel, or None if there is no road.

    The road is the level plane with its horizon in the image that explains most of the lower part of the
    image. Its parallax is negative above the horizon.
    """
    height, width = use.shape
    top = round((1 - LOWER_FRAC) * height)
    grid = np.s_[top::_STEP_PX, ::_STEP_PX]
    x, y, values, scale = (array[grid][use[grid]] for array in (*pixels, parallax, px_per_unit))
    if len(values) < _MIN_POINTS:
        return None
    points = np.c_[x, y, np.ones(len(x))]
    triples = np.random.default_rng(0).integers(len(values), size=(_HYPOTHESES, 3))
    planes = (np.linalg.pinv(points[triples]) @ values[triples][..., None])[..., 0]
    planes = planes[_could_be_road(planes, width)]
    if len(planes) == 0:
        return None
    plane = planes[np.minimum(np.abs(planes @ points.T - values) * scale, 1).sum(axis=1).argmin()]
    for _ in range(5):
        weights = scale / (1 + ((points @ plane - values) * scale) ** 2)
        plane = np.linalg.lstsq(points * weights[:, None], values * weights, rcond=None)[0]
    on_plane = np.abs(points @ plane - values) < 1 / scale + CAMBER_FRAC * values
    if on_plane.mean() < MIN_ROAD_FRAC or not _could_be_road(plane[None], width)[0]:
        return None
    return np.asarray(transform(plane[None], pixels)[0])


def _could_be_road(planes: Float[np.ndarray, "N 3"], width: int) -> Bool[np.ndarray, " N"]:
    """Return True for the planes (a x + b y + c) that are level and have their horizon in the image."""
    is_level = MAX_ROLL * planes[:, 1] > np.abs(planes[:, 0])
    return np.asarray(is_level & (planes @ [width / 2, 0, 1] < 0))
