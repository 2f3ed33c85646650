"""The road behind the reflections in a windshield, which match without moving."""

import cv2
import numpy as np

from semraft.inference.estimator.camera.exposure import Exposure, gradient
from semraft.inference.estimator.camera.fixed_parts import WINDOW_PX, FixedParts
from semraft.inference.estimator.camera.road import road_homography
from semraft.inference.estimator.hints import RoadMotion
from semraft.inference.estimator.scene.correspondence.matching import Gray, Map, Region, length, transform
from semraft.inference.estimator.scene.ego_motion.camera import to_pixels

MIN_REFLECTION = 0.1
"""Reflections count where their mean squared gradient is above this value."""
MIN_VEILED_DIP = 0.05
"""The minimum angle below the horizon at which reflections can obscure the road, in radians."""
MIN_ROAD_PX = 1.0
"""A road with less flow stays sharp in the recent mean, so that its own texture resembles a reflection."""
VEHICLE_LEVELS = 4.0
"""A vehicle's edges differ by this from the recent mean and the moving road, and by half from image 2."""
ROAD_RATIO = 0.7
"""An edge belongs to the road if the road's flow reduces its difference from image 2 to this fraction."""
MIN_VEHICLE_AREA = 0.15
"""The area of a vehicle's edges in squared camera heights. A lane mark is smaller."""
VEHICLE_REACH = 0.3
"""A vehicle's blank parts lie within this many camera heights of those edges."""


def find_veiled_road(
    parts: FixedParts, exposure: Exposure, grays: list[Gray], road: RoadMotion
) -> Region | None:
    """Find the road pixels of image 1 in which reflections dominate."""
    veiled = parts.reflection > MIN_REFLECTION
    if not veiled.any():
        return None
    changes = [gray - exposure.recent for gray in grays]
    x, y = gradient(cv2.GaussianBlur(changes[0], (5, 5), 1))
    veiled &= cv2.blur(x * x + y * y, (WINDOW_PX, WINDOW_PX)) < 0.5 + parts.reflection
    slope = np.linalg.solve(road.camera.intrinsics.T, road.plane / np.linalg.norm(road.plane)).tolist()
    rows, columns = (np.arange(side, dtype=np.float32) for side in veiled.shape)
    dip = slope[0] * columns + (slope[1] * rows[:, None] + slope[2])
    veiled &= (dip > MIN_VEILED_DIP) & ~_find_vehicles(changes, road, dip / slope[1])
    pixels = np.stack(np.meshgrid(columns, rows))
    veiled &= length(to_pixels(transform(road_homography(road), pixels)) - pixels) > MIN_ROAD_PX
    return veiled if veiled.mean() > 0.005 else None


def _find_vehicles(changes: list[Map], road: RoadMotion, height_px: np.ndarray) -> Region:
    """Find what neither rests nor moves with the road. `height_px` is the camera's height in each pixel.

    A vehicle that keeps pace stays in the mean image as a reflection does, but it drifts and sways.
    `changes` are the images without that mean, in which a shadow behind a reflection moves with the road.
    """
    flags = cv2.INTER_LINEAR | cv2.WARP_INVERSE_MAP
    first, second = changes
    moved = cv2.warpPerspective(second, road_homography(road), first.shape[::-1], flags=flags)
    # The windows lie below their pixels, because the road begins right under a vehicle's lowest edge.
    from_mean, from_road, from_rest = (
        cv2.blur(np.abs(first - other), (7, 7), anchor=(3, 0)) for other in (0, moved, second)
    )
    is_edge = np.min([from_mean, from_road, 2 * from_rest], 0) > VEHICLE_LEVELS
    is_edge &= from_road > ROAD_RATIO * from_rest
    _, parts, boxes, centers = cv2.connectedComponentsWithStats(is_edge.view(np.uint8))
    x, y = np.nan_to_num(centers).astype(int).T
    is_large = boxes[:, cv2.CC_STAT_AREA] > MIN_VEHICLE_AREA * height_px[y, x] ** 2
    is_clear = ~(is_edge & is_large.take(parts))
    return np.asarray(
        cv2.distanceTransform(is_clear.view(np.uint8), cv2.DIST_C, 3) <= VEHICLE_REACH * height_px
    )
