"""Visual odometry: the camera's rotation and direction of travel in one pair, from tracked corners."""

from dataclasses import dataclass
from typing import NamedTuple

import cv2
import numpy as np

from semraft.inference.estimator.scene.correspondence.corners import (
    REGION_COLUMNS,
    REGION_ROWS,
    GrayPair,
    Points,
    Values,
    to_regions,
)
from semraft.inference.estimator.scene.kernels.fitting_numba import fit_epipolar
from semraft.sample.geometry.camera import to_homogeneous
from semraft.sample.geometry.matrix import Matrix
from semraft.sample.geometry.types import CameraMotion

CLEAR_PX = 0.4
"""The minimum parallax that can be distinguished from noise."""
LINE_PX = 0.3
"""The scale of the robust cost of a track's distance from its epipolar line."""
MIN_TRACKS = 12
MIN_DRIVING_FRAC = 0.55
"""The fraction of the image's regions with tracks that must show the camera's motion."""
UNKNOWN_STD = 0.2
"""A heading with this standard deviation in radians is not known."""
SWAY = 0.004
"""The standard deviation of a pair's direction around the mounting's heading, in radians."""
LEVER_M = 1.2
"""How far a front camera is ahead of the rear axle, so that it moves sideways in a turn."""
LEVER_STD_M = 0.6
"""The standard deviation of that distance."""
MIN_REVERSE_VOTES = 0.7
"""The majority of the tracks, from 0 to 1, that can reverse the direction of a slow camera."""


@dataclass(frozen=True, slots=True)
class Odometry:
    """The motion of one pair, with the tracks that fit it and have clear parallax.

    Attributes:
        is_driving: Whether such tracks lie all over the image, so that they cannot be traffic.
        inverse_depth: The distance driven, divided by each track's depth in image 1.
        explained: The number of tracks that fit the motion, including the distant ones without parallax.
    """

    camera: CameraMotion
    is_driving: bool
    starts: Points
    ends: Points
    inverse_depth: Values
    explained: int

    @property
    def heading(self) -> Values:
        """The direction in which the camera moves, in its own axes."""
        return np.asarray(-self.camera.rotation.T @ self.camera.translation)

    def lowest_level(self) -> float:
        """Estimate a lower bound of the distance driven, in camera heights.

        Hardly anything static is nearer to the line of travel than the road.
        """
        rays = to_homogeneous(self.starts) @ np.linalg.inv(self.camera.intrinsics).T
        off_axis = np.linalg.norm(np.cross(rays, self.heading), axis=1)
        return 0.7 * float(np.quantile(self.inverse_depth / off_axis, 0.75))


class Prior(NamedTuple):
    """The prior on a pair's ego-motion."""

    heading: Values
    heading_std: float
    distance_m: float
    """A rough value of the distance driven."""
    may_reverse: bool


def search_odometry(pair: GrayPair, distance_m: float) -> Odometry | None:
    """Fit the ego-motion of a pair without a prior on the heading."""
    moving = pair.tracks.select(pair.tracks.moves)
    if len(moving.starts) < MIN_TRACKS:
        return None
    best = _search_heading(*moving.rays(pair.intrinsics), float(pair.intrinsics[0, 0]))
    # A front camera in a sharp turn resembles a side camera.
    headings = [best] if best[2] > 0.98 else [np.array([0, 0, 1.0]), best]
    fits = [
        fit_odometry(pair, Prior(heading, UNKNOWN_STD, distance_m, may_reverse=True)) for heading in headings
    ]
    return max(filter(None, fits), key=_rate_fit, default=None)


def _rate_fit(fit: Odometry) -> float:
    """Count the tracks that a motion explains, in favor of a camera that looks along the road."""
    bonus = 1.5 if abs(fit.heading[2]) > 0.95 else 1.0
    return bonus * fit.explained


def fit_odometry(pair: GrayPair, prior: Prior) -> Odometry | None:
    """Fit the ego-motion of a pair. Return None if there are too few inliers.

    In a single pair, rotation and heading are ambiguous, and large vehicles can dominate the fit. The prior
    resolves both problems.
    """
    moving = pair.tracks.select(pair.tracks.moves)
    if len(moving.starts) < MIN_TRACKS:
        return None
    focal_px = float(pair.intrinsics[0, 0])
    first, second = moving.rays(pair.intrinsics)
    rotation, translation, residuals_px = _refine(first, second, focal_px, prior)
    # Parallax moves each point of the normalized image in the direction `along`.
    turned = first @ rotation.T
    along = translation[:2] - second[:, :2] * translation[2]
    rest = second[:, :2] * turned[:, 2:] - turned[:, :2]
    inverse_depth = (rest * along).sum(axis=1) / ((along**2).sum(axis=1) + 1e-6)
    parallax_px = focal_px * inverse_depth * np.linalg.norm(along, axis=1)
    tolerance_px = np.minimum(2 * LINE_PX + 0.03 * np.abs(parallax_px), LINE_PX / 2 + np.abs(parallax_px) / 4)
    on_line = np.abs(residuals_px) < tolerance_px
    votes = np.sign(parallax_px[on_line])
    needed = MIN_REVERSE_VOTES if prior.heading_std < UNKNOWN_STD else 0
    is_reversed = prior.may_reverse and -votes.sum() > needed * np.abs(votes).sum()
    sign = -1 if is_reversed else 1
    shows = on_line & (sign * parallax_px > CLEAR_PX)
    if shows.sum() < MIN_TRACKS:
        return None
    starts, ends, _ = moving.select(shows)
    camera = CameraMotion(pair.intrinsics, rotation, sign * translation)
    is_driving = _is_ego_motion(pair, starts, first[shows], camera.translation)
    is_distant = np.hypot(residuals_px, parallax_px) < CLEAR_PX
    explained = int(np.sum(shows | is_distant))
    return Odometry(camera, is_driving, starts, ends, sign * inverse_depth[shows], explained)


def mounted_heading(odometry: Odometry, distance_m: float) -> Values:
    """Return the heading that the camera would have if the vehicle did not turn."""
    swing = _swing(odometry.camera.rotation, odometry.heading, distance_m)
    return np.asarray(-swing.T @ odometry.camera.translation)


def _swing(rotation: Matrix, heading: Values, distance_m: float) -> Matrix:
    """Return the rotation from the mounting's heading to the direction of travel in the second camera."""
    angles = cv2.Rodrigues(rotation)[0].ravel()
    lever = LEVER_M / distance_m if heading[2] > 0 else 0.0  # A rear camera is near the rear axle.
    return np.asarray(cv2.Rodrigues(angles * (0.5, 0.5 - lever, 0.5))[0])


def _is_ego_motion(pair: GrayPair, starts: Points, rays: np.ndarray, translation: Values) -> bool:
    """Distinguish ego-motion from traffic in front of a stationary camera, which also fits a translation.

    `starts` and `rays` belong to the tracks with clear parallax.
    """
    count = REGION_ROWS * REGION_COLUMNS
    driving = to_regions(starts, pair.ignored.shape)
    still = to_regions(pair.tracks.starts[~pair.tracks.moves], pair.ignored.shape)
    votes = np.bincount(driving, minlength=count) - np.bincount(still, minlength=count)
    if (votes > 0).sum() >= MIN_DRIVING_FRAC * (votes != 0).sum():
        return True
    if translation[2] > -0.8:
        return False
    # Reflections in a windshield can outvote the street. But traffic seldom comes on both sides and above.
    x, y = (rays[:, :2] - translation[:2] / translation[2]).T
    left, right, above = (x < -0.1).sum(), (x > 0.1).sum(), (y < -0.03).sum()
    return bool(min(left, right) >= 4 and above > max(10, 0.12 * len(still)))


def distance_ratio(before: Odometry, now: Odometry) -> tuple[float, float] | None:
    """Compare the distances of two consecutive pairs by the depths of the corners that they share.

    Returns:
        The logarithm of the later distance over the earlier one, and its standard deviation.
    """
    squares = (now.starts[:, :1] - before.ends[:, 0]) ** 2 + (now.starts[:, 1:] - before.ends[:, 1]) ** 2
    is_shared = squares.min(axis=1) < 3**2
    if is_shared.sum() < MIN_TRACKS // 2:
        return None
    camera = before.camera
    partners = squares.argmin(axis=1)[is_shared]
    rays = to_homogeneous(before.starts[partners]) @ np.linalg.inv(camera.intrinsics).T
    depths = rays @ camera.rotation[2] / before.inverse_depth[partners] + camera.translation[2]
    ratios = np.log(now.inverse_depth[is_shared] * np.maximum(depths, 0.1))
    # A track with little parallax suffers most from an error of the rotation.
    parallax_px = np.linalg.norm(now.ends - now.starts, axis=1)[is_shared]
    is_large = parallax_px >= np.quantile(parallax_px, 0.4)
    ratio = float(np.median(ratios[is_large]))
    scatter = 2 * np.median(np.abs(ratios[is_large] - ratio)) / is_large.sum() ** 0.5
    return ratio, float(np.linalg.norm([scatter, 0.1 / np.median(parallax_px[is_large]), 0.003]))


def _search_heading(first: np.ndarray, second: np.ndarray, focal_px: float) -> Values:
    """Search all horizontal headings, each with its best-fitting rotation."""
    yaws = np.radians(np.arange(-90, 90, 10))
    certain = np.full(3, 1e15)
    headings = np.c_[np.sin(yaws), 0 * yaws, np.cos(yaws)]
    residuals = np.empty((len(yaws), len(first)))
    for heading, errors in zip(headings, residuals, strict=True):
        rotation = np.eye(3)
        for scale_px in (8.0, 3.0, 1.0, 1.0):
            step = fit_epipolar(
                first, second, focal_px, scale_px, certain, heading, rotation, heading, errors
            )
            rotation = cv2.Rodrigues(step[:3])[0] @ rotation
    return np.asarray(headings[np.log1p((residuals / 0.5) ** 2).sum(axis=1).argmin()])


def _refine(
    first: np.ndarray, second: np.ndarray, focal_px: float, prior: Prior
) -> tuple[Matrix, Values, Values]:
    """Minimize the robust distances from the epipolar lines, with a Gaussian prior on the direction.

    Returns:
        The rotation, the translation, and those distances.
    """
    rotation = np.eye(3)
    translation = -prior.heading
    residuals = np.empty(len(first))
    slips = (np.array([1, 0.3, 1]) * LEVER_STD_M / prior.distance_m) ** 2
    step = np.zeros(6)
    for scale_px in (16.0, 8.0, 4.0, 2.0, 1.0, 0.5, LINE_PX, LINE_PX, LINE_PX, LINE_PX):
        rotation = cv2.Rodrigues(step[:3])[0] @ rotation
        translation = translation + step[3:]
        translation /= (translation @ translation) ** 0.5
        expected = -_swing(rotation, prior.heading, prior.distance_m) @ prior.heading
        precision = 1 / (SWAY**2 + prior.heading_std**2 + slips * rotation[0, 2] ** 2)
        step = fit_epipolar(
            first, second, focal_px, scale_px, precision, expected, rotation, translation, residuals
        )
    return rotation, translation, residuals
