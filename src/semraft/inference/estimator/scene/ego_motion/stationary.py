"""Recognition of a stationary camera from the motionless texture beside and between moving things.

Traffic often fits the motion of a camera, and motionless points fit any such motion at infinite depth. But a
drive has motionless texture only far ahead, in the sky and on the hood, and its flow is largest at the sides.
The test uses corners, because a lane line looks the same at any speed, and dense flow blurs across outlines.
"""

from typing import NamedTuple

import cv2
import numpy as np
from jaxtyping import Bool, Int

from semraft.inference.estimator.scene.correspondence.corners import (
    MIN_SIDE_PX,
    STILL_PX,
    WORKING_PIXELS,
    CornerTracks,
    Points,
    Values,
    find_corners,
    follow_both_ways,
    to_regions,
    track_corners,
)
from semraft.inference.estimator.scene.correspondence.matching import HALF, Gray, ImagePair, Region
from semraft.sample import required
from semraft.sample.geometry.sizes import reduced_size, resize_mask, shrink

CLEAR_CORNER = 2e-4
"""The minimum corner response. Clouds and frozen compression blocks are fainter."""
SIDE_FRAC = 0.3
"""The width of each side of the image."""
HOOD_FRAC = 1 / 3
"""The lower part of the image, which may show the vehicle."""
TEXT_FRAC = 0.1
"""The upper part, which may show a date or a logo."""
SHAKE_PX = 2.0
"""The largest common shift of the corners that counts as no motion."""
MIN_REGIONS = 8
MIN_STATIONARY_FRAC = 0.6
"""The fraction of the sides' textured regions that must hold a motionless corner."""
MIN_BESIDE_FRAC = 0.2
"""The same limit for the regions that are level with a flow that looks like a drive."""
FAINT_STILL_PX = 0.45
"""The noise of the track of a faint corner, as on a floor or in a dim or enlarged image."""
LEVEL_FRAC, STEEP_FRAC = 0.85, 0.3
"""The fraction of stationary regions that each third of the image needs, by the rival drive's direction.

The less that direction suits a vehicle, the less evidence is needed. Reflections in a windshield reach 0.75.
"""
STEEP_SINE = 0.4
"""A vehicle's camera is tilted by less against its path. Traffic that is seen from above fits such a path."""
NOISE_RATIO = 5.0
"""Noise changes no point by this multiple of the upper quartile of the changes, or of the noise's limit."""
CHANGE_BAND = 2
"""The band of the noise that has the scale of those changes."""


class StationaryRegions(NamedTuple):
    """The numbers of regions in the upper, the middle and the lower third of the rows."""

    stationary: Int[np.ndarray, " 3"]
    tracked: Int[np.ndarray, " 3"]

    @property
    def lowest_frac(self) -> float:
        """The stationary fraction of the worst third. Sky, distance and hood each fill only one third."""
        return float((self.stationary / np.maximum(self.tracked, MIN_REGIONS)).min())


def is_background_stationary(pair: ImagePair, direction: Values | None, on_road: Region | None) -> bool:
    """Return whether clear corners are stationary at the image's sides, or any corners all over it.

    Args:
        direction: The unit translation of the drive that fits the flow, if there is one.
        on_road: The points whose flow fits that drive, if it may lead along a road.
    """
    size = reduced_size(pair.size, WORKING_PIXELS)
    if min(size) < MIN_SIDE_PX:
        return False
    gray1, gray2 = (shrink(gray, size) for gray in pair.grays)
    fixed = np.zeros(size, bool) if pair.is_open is None else resize_mask(pair.is_open, size) == 0
    if _is_stationary_at_sides(gray1, gray2, fixed, on_road):
        return True
    is_steep = direction is not None and abs(direction[1]) > STEEP_SINE
    needed_frac = STEEP_FRAC if is_steep else LEVEL_FRAC
    return count_stationary_regions(track_corners(gray1, gray2, fixed), size).lowest_frac >= needed_frac


def count_stationary_regions(tracks: CornerTracks, size: tuple[int, ...]) -> StationaryRegions:
    """Count the regions that hold a motionless track, and those that hold any track."""
    is_still = _find_stationary(tracks.ends - tracks.starts, FAINT_STILL_PX)
    regions = to_regions(tracks.starts, size)
    thirds = [3 * tracks.starts[:, 1] // size[0] == third for third in range(3)]
    return StationaryRegions(
        stationary=np.array([len(set(regions[third & is_still])) for third in thirds]),
        tracked=np.array([len(set(regions[third])) for third in thirds]),
    )


def find_changed(pair: ImagePair, textured: Region) -> Region:
    """Return the points of a noisy pair whose brightness changes by far more than the noise explains.

    The filter leaves the most noise on texture, and the gain may amplify it in only a part of the image.
    """
    changes = np.abs(cv2.GaussianBlur(pair.features[1][HALF][..., 3] - pair.sources[..., 3], (0, 0), 1.5))
    amplified = pair.levels.gain * max(required(pair.levels.sensor_noise).limits[CHANGE_BAND])
    return np.asarray(changes > NOISE_RATIO * max(np.quantile(changes[textured], 0.75), amplified))


def _is_stationary_at_sides(gray1: Gray, gray2: Gray, fixed: Region, on_road: Region | None) -> bool:
    size = fixed.shape
    corners = find_corners(gray1, fixed, CLEAR_CORNER)
    across, down = ((corners + 0.5) / size[::-1]).T
    corners = corners[
        (np.minimum(across, 1 - across) < SIDE_FRAC) & (down > TEXT_FRAC) & (down < 1 - HOOD_FRAC)
    ]
    ends, is_found = follow_both_ways(gray1, gray2, corners)
    is_still = _find_stationary(np.where(is_found[:, None], ends - corners, np.inf), STILL_PX)
    regions = to_regions(corners, size)
    if len(set(regions[is_still])) < max(MIN_REGIONS, MIN_STATIONARY_FRAC * len(set(regions))):
        return False
    if on_road is None or not on_road.any():
        return True
    # Distant hills are stationary above a drive's flow, and drops on the windshield are a minority in it.
    follows = resize_mask(on_road, size)
    x, y = corners.astype(int).T
    is_beside = y >= np.quantile(np.nonzero(follows)[0], 0.1)
    is_enough = len(set(regions[is_beside & is_still])) >= MIN_BESIDE_FRAC * len(set(regions[is_beside]))
    return bool(is_enough and is_still.sum() > (~is_still & follows[y, x]).sum())


def _find_stationary(flow: Points, tolerance_px: float) -> Bool[np.ndarray, " N"]:
    """Mark the corners that share the most common small shift, because a camera on a pole sways."""
    small = flow[np.linalg.norm(flow, axis=1) < SHAKE_PX]
    if not len(small):
        return np.zeros(len(flow), bool)
    agree = np.linalg.norm(small[:, None] - small, axis=2) < tolerance_px
    shift = np.median(small[agree[agree.sum(axis=1).argmax()]], axis=0)
    return np.asarray(np.linalg.norm(flow - shift, axis=1) < tolerance_px)
