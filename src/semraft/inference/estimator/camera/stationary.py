"""The evidence that a camera is stationary. Its landmarks are large structures beside and above the road.

Motionless corners are not sufficient evidence, because many things stay fixed while driving too. Raindrops,
text and frozen compression blocks are excluded by their small size, and reflections and the hood by their low
position. A truck ahead is narrow, and the horizon and lane lines look the same at any speed.
"""

from typing import NamedTuple

import cv2
import numpy as np

from semraft.inference.estimator.camera.exposure import MIN_FRAMES, Exposure
from semraft.inference.estimator.camera.odometry import MIN_TRACKS, UNKNOWN_STD, Prior, fit_odometry
from semraft.inference.estimator.scene.correspondence.corners import (
    STILL_PX,
    UPPER_REGIONS,
    GrayPair,
    Values,
    to_regions,
)
from semraft.inference.estimator.scene.correspondence.matching import dilate
from semraft.inference.estimator.scene.ego_motion.camera import is_across
from semraft.inference.estimator.scene.ego_motion.robust import RobustLoss, fit_robustly
from semraft.inference.estimator.scene.ego_motion.stationary import CLEAR_CORNER, count_stationary_regions
from semraft.sample.geometry.matrix import Matrix
from semraft.sample.geometry.sizes import resize_mask

MIN_LANDMARKS = 6
"""The number of regions with motionless landmarks that indicates a stationary camera."""
KEPT_LANDMARKS = 4
"""The same threshold for a camera that was already slow."""
SHRINK = 4
"""Landmarks must survive a 5 x 5 median filter in an image that is reduced by this factor."""
MIN_GRADIENT = 2.5
"""The minimum gradient of a landmark's outline along the expected flow, in gray levels per reduced pixel."""
MAX_SHIFT = 0.2
"""The maximum shift of a motionless outline in reduced pixels, estimated from its change in gray levels."""
MIN_OFF_AXIS_FRAC = 0.09
"""Within this fraction of the width around the heading, there is little flow at any speed."""
MIN_ASIDE_FRAC = 0.15
"""Within this fraction of the longer side beside the heading, a narrow lens shows the traffic ahead."""
MIN_ASIDE_REGIONS = 3
MOVING_RATIO = 1.5
"""A part of the image moves if its moving landmarks outnumber the motionless ones by this factor."""
SUDDEN_PX = 1.5
"""A vehicle that starts has less flow than this at first."""
MAX_CREEPING_FRAC = 0.5
"""The highest `StationaryRegions.lowest_frac` of a vehicle that creeps."""
MAX_DISTANT_REGIONS = 11
"""The distant lights of a drive are motionless in at most this many of the middle third's 20 regions."""
MIN_CLEAR_FRAC = 0.25
"""The fraction of the corners that must be clear in a motionless scenery."""


class Landmarks(NamedTuple):
    """The numbers of regions of the upper image with motionless landmarks, and with moving ones."""

    still: int = 0
    moving: int = 0
    prove_stop: bool = False
    """Whether enough are motionless that are no truck ahead, and no hood of a camera that is upside down."""

    @property
    def refute_stop(self) -> bool:
        """Whether nearly all landmarks move."""
        return self.still < KEPT_LANDMARKS and self.moving >= MIN_LANDMARKS


def fit_rotation(pair: GrayPair) -> tuple[Matrix, Values]:
    """Fit a camera that only rotates, and return each track's distance from that motion in pixels."""
    focal_px = pair.intrinsics[0, 0]
    first, second = pair.tracks.rays(pair.intrinsics)
    x, y = first[:, :2].T
    slopes = focal_px * np.stack([np.c_[-x * y, 1 + x * x, -y], np.c_[-1 - y * y, x * y, x]], axis=1)
    flow = focal_px * (second - first)[:, :2]
    scales_px = (4, 2, 1, 0.5, 0.2, 0.1, 0.1)
    angles, squares = fit_robustly(slopes, flow, np.zeros(3), scales_px, RobustLoss.GEMAN_MCCLURE)
    return cv2.Rodrigues(angles)[0], np.sqrt(squares)


def has_driven(exposure: Exposure | None) -> bool:
    """Return whether a camera has been seen to drive, so that it is not on a pole."""
    return exposure is not None and exposure.frames >= MIN_FRAMES


def may_be_fixed(pair: GrayPair, exposure: Exposure | None) -> bool:
    """Return whether a camera that has never driven has a stationary background. Walkers imitate a road."""
    if has_driven(exposure):
        return False
    return count_stationary_regions(pair.tracks, pair.ignored.shape).lowest_frac > MAX_CREEPING_FRAC


def has_motionless_scenery(pair: GrayPair) -> bool:
    """Return whether clear corners are motionless all over the image, or all across it below a blank sky.

    Unlike landmarks, they prove no stop. The faint corners of a reflection do not count.
    """
    regions = count_stationary_regions(pair.tracks, pair.ignored.shape)
    if regions.lowest_frac <= MAX_CREEPING_FRAC and regions.stationary[1] <= MAX_DISTANT_REGIONS:
        return False
    columns, rows = pair.tracks.starts.astype(int).T
    response = np.quantile(cv2.cornerMinEigenVal(pair.grays[0], 5)[rows, columns], 1 - MIN_CLEAR_FRAC)
    missing_gain = pair.levels.gain / pair.levels.without_amplified_artifacts().gain
    return bool(response * missing_gain**2 > CLEAR_CORNER)


def drop_crossing_traffic(pair: GrayPair, heading: Values, distance_m: float) -> GrayPair:
    """Remove the fast tracks of a slow camera if they cross its heading while the background is stationary.

    A near truck outvotes the background, but a vehicle cannot suddenly move sideways.
    """
    tracks = pair.tracks
    is_slow = np.linalg.norm(tracks.ends - tracks.starts, axis=1) < SUDDEN_PX
    if min(is_slow.sum(), (~is_slow).sum()) < MIN_TRACKS:
        return pair
    blocked = pair._replace(tracks=tracks.select(is_slow), is_blocked=True)
    is_still = fit_rotation(blocked)[1] < STILL_PX
    regions = np.unique(to_regions(blocked.tracks.starts[is_still], pair.ignored.shape))
    if is_still.mean() < 0.5 or np.count_nonzero(regions < UPPER_REGIONS) < 2:
        return pair
    sideways = np.array([heading[2], heading[1], -heading[0]])
    odometry = fit_odometry(pair, Prior(sideways, UNKNOWN_STD, distance_m, may_reverse=True))
    if odometry is None or 2 * len(odometry.starts) < tracks.moves.sum():
        return pair
    return blocked if is_across(odometry.heading, heading) else pair


def count_landmarks(pair: GrayPair, rotation: Matrix, residuals_px: Values, heading: Values) -> Landmarks:
    """Count the landmarks of a pair. `rotation` and `residuals_px` are the result of `fit_rotation`."""
    gray = pair.grays[0]
    tracks = pair.tracks
    intrinsics = pair.intrinsics
    back = intrinsics @ rotation.T @ np.linalg.inv(intrinsics)
    turned = cv2.warpPerspective(pair.grays[1], back, gray.shape[::-1], borderMode=cv2.BORDER_REPLICATE)
    small, later = (cv2.medianBlur(cv2.pyrDown(image)[::2, ::2].copy(), 5) for image in (gray, turned))
    x, y = (cv2.Sobel(small, cv2.CV_32F, order, 1 - order, scale=1 / 8) for order in (1, 0))
    rows, columns = SHRINK * np.indices(small.shape, np.float32)
    focus = intrinsics @ heading
    along_x, along_y = focus[0] - focus[2] * columns, focus[1] - focus[2] * rows
    parallax = np.hypot(along_x, along_y) + 1
    slope = (x * along_x + y * along_y) / parallax
    slope *= (np.abs(slope) > 0.5 * np.hypot(x, y)) & (parallax > MIN_OFF_AXIS_FRAC * gray.shape[1])
    slope *= ~dilate(resize_mask(pair.ignored, small.shape), 5)
    column, row = (tracks.starts // SHRINK).astype(int).T
    # The two sides of a cluster of drops cancel in the mean.
    slopes, changes = (
        np.abs(cv2.blur(image, (5, 5))[row, column])
        for image in (slope, cv2.absdiff(small, later).astype(np.float32))
    )
    # A track may stick to a raindrop in front of a moving background.
    counts = slopes > MIN_GRADIENT
    is_still = (residuals_px < STILL_PX) & (changes < 1 + MAX_SHIFT * slopes)
    regions = to_regions(tracks.starts, gray.shape)
    votes = np.bincount(regions[counts], np.where(is_still, 1, -1)[counts], 2 * UPPER_REGIONS)
    upper, lower = np.sign(votes).reshape(2, -1)
    is_aside = counts & (np.abs(along_x[row, column]) > MIN_ASIDE_FRAC * max(gray.shape))
    aside = np.isin(np.flatnonzero(upper > 0), regions[is_aside & is_still]).sum()
    is_uncertain = aside < MIN_ASIDE_REGIONS or (lower < 0).sum() > MOVING_RATIO * (lower > 0).sum()
    still = int((upper > 0).sum())
    return Landmarks(still, int((upper < 0).sum()), still >= MIN_LANDMARKS and not is_uncertain)
