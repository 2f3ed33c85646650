"""Measurement of the distance driven in a pair from the road's texture and markings.

The camera travels parallel to the road, so the road plane has two unknowns: its tilt about the line of
travel, and the distance in camera heights. Each road patch with contrast along its flow is matched at all
distances. A patch may also show traffic, a reflection or a raindrop, so it can support a distance but never
rule one out. A patch that matches everywhere or at zero flow gives no evidence. Neither does a match at the
depth of the scenery above the patch, which a wet road reflects.
"""

from collections.abc import Sequence
from dataclasses import dataclass, field
from typing import NamedTuple

import cv2
import numpy as np
from jaxtyping import Float

from semraft.inference.estimator.camera.odometry import CLEAR_PX, Odometry
from semraft.inference.estimator.drive_numba import match_patches, smooth_rows
from semraft.inference.estimator.hints import RoadMotion
from semraft.inference.estimator.imaging.noise import GROUPS, QUIET_FRAC
from semraft.inference.estimator.scene.correspondence.corners import GrayPair, Values
from semraft.inference.estimator.scene.correspondence.matching import Gray, Map, dilate, sample
from semraft.inference.estimator.scene.ego_motion.robust import cauchy_weight
from semraft.sample.geometry.camera import to_homogeneous
from semraft.sample.geometry.matrix import Matrix
from semraft.sample.geometry.types import CameraMotion

LEVEL_STEP = 0.02
LEVELS = (0.03 * np.expm1(LEVEL_STEP * np.arange(256))).astype(np.float32)
"""The distances that are tried, in camera heights per pair."""
CELL_PX = 8
"""The distance between two patches."""
MAX_PATCHES = 96
PATCH = 1.5 * np.stack(np.meshgrid(np.arange(-4, 5), np.arange(-2, 3))).astype(np.float32)
"""The positions of a patch's samples along the flow and across it, in pixels."""
MIN_DIP = 0.05
"""The angle below the horizon from which the road is used, in radians."""
MIN_SLOPE = 0.5
"""The minimum gradient along the flow, in gray levels per pixel. Compression corrupts fainter texture."""
GRAIN_RATIO = 6.0
"""In grainy images, the squared gradient must also exceed this multiple of the grain's."""
NOISE = 1.0
"""The noise of a correct match, in gray levels."""
MISFIT = 0.06
"""The additional squared error of a correct match, as a fraction of the patch's variance."""
SHARPNESS = 3
"""The likelihood of a match falls with this power of the difference."""
LANE_M = 2.2
"""The distance to the side at which the odds that a patch is road are halved."""
USUAL_TILT = np.array([0.01, 0.025])
"""The standard deviation of the angles of a `Tilt`."""
TILT_MEMORY_S = 5.0
"""The correlation time of the tilt."""
MIN_FORWARD_COSINE = 0.8
"""A side camera sees little road and much traffic and paint, so it measures no distance."""
MIRROR_WIDTH = 0.15
"""A patch may mirror the corners within this angle to either side, in radians."""
MIRROR_HEIGHT = 1.5
"""It may mirror corners up to this multiple of its dip above the horizon."""
MIRROR_MARGIN = 1.2
"""A reflection has up to this multiple of their inverse depth. A wider margin harms a dry road."""
MIRRORED_NATS = 3.0
"""The evidence that possible reflections must add to a level for it to count as theirs."""


class RoadMatches(NamedTuple):
    """The matching results for the road patches of a pair."""

    odds: Float[np.ndarray, "P L"]
    """The odds that each patch is road, if the camera has driven each of `LEVELS`."""
    places: Float[np.ndarray, "P 2"]
    """The position of each patch ahead of the camera and to the side, in camera heights."""
    mirrored_level: float | None = None
    """The level that the patches show clearly if they are no reflections, and otherwise do not show."""

    def log_likelihood(self) -> Values:
        """Return the evidence of all patches for each of `LEVELS`.

        A patch counts only to the extent that it matches better than at a distance of 0. Otherwise, the many
        patches of a motionless reflection would add up to evidence for a low speed.
        """
        evidence = np.log1p(self.odds)
        return np.asarray(np.maximum(evidence - evidence[:, :1], 0).sum(axis=0))


@dataclass(frozen=True, slots=True)
class Tilt:
    """The road's pitch and roll relative to the line of travel, in radians, with their covariance."""

    angles: Values = field(default_factory=lambda: np.zeros(2))
    covariance: Float[np.ndarray, "2 2"] = field(default_factory=lambda: np.diag(USUAL_TILT**2))

    @property
    def distance_std(self) -> float:
        """The relative error of a distance on the near road that is due to the uncertainty of the tilt."""
        return 5 * float(np.sqrt(self.covariance[0, 0]))

    def corrected(self, matches: RoadMatches, level: float, duration_s: float) -> Tilt:
        """Update the tilt from the inlier patches, whose distances vary with position if it is wrong."""
        offsets = np.log((LEVELS + 1e-6) / level)
        is_near = np.abs(offsets) < 0.25
        near = matches.odds[:, is_near]
        residuals = near**4 @ offsets[is_near] / ((near**4).sum(axis=1) + 1e-30)
        widths = (near * (offsets[is_near] - residuals[:, None]) ** 2).sum(axis=1) / (
            near.sum(axis=1) + 1e-30
        )
        weights = near.max(axis=1, initial=0) / (2 + matches.odds.max(axis=1)) / (widths + LEVEL_STEP**2)
        # The errors of the patches are correlated, so their total weight is limited.
        weights *= cauchy_weight((residuals / 0.1) ** 2) / max(2, len(weights) / 16)
        places = matches.places - weights @ matches.places / (weights.sum() + 1e-9)
        keep = np.exp(-duration_s / TILT_MEMORY_S)
        prior = keep**2 * self.covariance + (1 - keep**2) * np.diag(USUAL_TILT**2)
        covariance = np.linalg.inv(np.linalg.inv(prior) + (weights * places.T) @ places)
        gradient = (weights * residuals) @ places + np.linalg.solve(prior, (keep - 1) * self.angles)
        return Tilt((self.angles + covariance @ gradient).clip(-3 * USUAL_TILT, 3 * USUAL_TILT), covariance)


def road_homography(road: RoadMotion) -> Matrix:
    """Return the map of the road's pixels from image 1 to image 2."""
    camera = road.camera
    motion = camera.rotation + np.outer(camera.translation, road.plane)
    return np.asarray(camera.intrinsics @ motion @ np.linalg.inv(camera.intrinsics))


def ground_axes(camera: CameraMotion, tilt: Tilt) -> Matrix:
    """Return the directions ahead, sideways and down as the columns of a matrix."""
    ahead = -camera.rotation.T @ camera.translation
    side = np.array([ahead[2], 0.0, -ahead[0]])
    side /= np.linalg.norm(side) + 1e-9
    down = np.cross(ahead, side) + tilt.angles @ (ahead, side)
    return np.stack([ahead, side, down / np.linalg.norm(down)], axis=1)


def match_road(
    images: Sequence[Map],
    pair: GrayPair,
    camera: CameraMotion,
    odometry: Odometry | None,
    tilt: Tilt,
    graininess: float,
) -> RoadMatches:
    """Match the patches of the road of two smoothed gray images at all `LEVELS`.

    `graininess` is the degree, from 0 to 1, to which a patch must stand out from the images' grain.
    """
    near, far = images
    axes = ground_axes(camera, tilt)
    rotation, translation = camera.rotation, camera.translation
    # Start from the image in which the road is nearer, so that no patch leaves the other.
    if translation[2] < 0:
        near, far = far, near
        axes = rotation @ axes
        rotation, translation = rotation.T, -rotation.T @ translation
    to_ground = axes.T @ np.linalg.inv(camera.intrinsics)
    epipole = camera.intrinsics @ translation
    focus = camera.intrinsics @ axes[:, 0]
    centers, priors = _choose_patches(near, far, pair, to_ground, focus[:2] / focus[2], graininess)
    if not len(centers):
        return RoadMatches(np.zeros((0, len(LEVELS))), np.zeros((0, 2)))
    along = (centers - focus[:2] / focus[2]).T[..., None, None]
    along /= np.hypot(*along)
    x = centers[:, :1, None] + PATCH[0] * along[0] - PATCH[1] * along[1]
    y = centers[:, 1:, None] + PATCH[0] * along[1] + PATCH[1] * along[0]
    points = np.stack([x, y, np.ones_like(x)]).astype(np.float32)
    positions = points[:2].reshape(2, len(centers), -1)
    patches, unmoved = (sample(image, positions).reshape(x.shape) for image in (near, far))
    turn = camera.intrinsics @ rotation @ np.linalg.inv(camera.intrinsics)
    at_infinity, dips = (
        np.tensordot(transform, points, 1).astype(np.float32) for transform in (turn, to_ground[2])
    )
    costs = np.empty((len(centers), len(LEVELS)), np.float32)
    match_patches(far, patches, at_infinity, dips.clip(0), epipole.astype(np.float32), LEVELS, 0.8, costs)

    *ground, dip = to_ground @ to_homogeneous(centers).T
    places = np.transpose(ground / dip)
    odds = _odds_of_road(costs, patches, unmoved, dip, priors)
    mirrored_level = None
    if odometry is not None:
        with_mirrored = RoadMatches(odds, places).log_likelihood()
        may_be_mirrored = np.outer(dip, LEVELS) < _find_mirrored_depth(odometry, to_ground, places, dip)
        np.minimum(odds, odds[:, :1].copy(), out=odds, where=may_be_mirrored)
        best = with_mirrored.argmax()
        if with_mirrored[best] > RoadMatches(odds, places).log_likelihood()[best] + MIRRORED_NATS:
            mirrored_level = float(LEVELS[best])
    # This is the relative error of each patch's distance. The verges are seldom in the road's plane.
    errors = np.sqrt((0.004 * places[:, 0]) ** 2 + (0.025 * places[:, 1] ** 2) ** 2 + 0.015**2)
    smooth_rows(odds, errors / LEVEL_STEP)
    return RoadMatches(odds, places, mirrored_level)


def _find_mirrored_depth(
    odometry: Odometry, to_ground: Matrix, places: Float[np.ndarray, "P 2"], dip: Values
) -> Float[np.ndarray, "P 1"]:
    """Return the inverse depth up to which each patch may show a reflection in a wet road.

    A reflection is as far away as the scenery above it, whereas the road lies in front of that scenery.
    """
    corners, inverse_depth = odometry.starts, odometry.inverse_depth
    if (forward := odometry.camera.translation[2]) < 0:  # The patches lie in image 2.
        corners, inverse_depth = odometry.ends, inverse_depth / np.maximum(1 + forward * inverse_depth, 0.1)
    ahead, aside, corner_dip = to_ground @ to_homogeneous(corners).T
    off_axis_px = odometry.camera.intrinsics[0, 0] * np.hypot(aside, corner_dip)
    least_depth = inverse_depth - CLEAR_PX / (off_axis_px + 1)
    is_mirrored = np.abs(aside / ahead - places[:, 1:] / places[:, :1]) < MIRROR_WIDTH
    is_mirrored &= (corner_dip < 0) & (corner_dip > -MIRROR_HEIGHT * dip[:, None])
    # The nearest corner may be a false track.
    return np.asarray(MIRROR_MARGIN * np.sort(least_depth * is_mirrored)[:, -2:-1])


def _odds_of_road(
    costs: Float[np.ndarray, "P L"], patches: np.ndarray, unmoved: np.ndarray, dip: Values, priors: Values
) -> Float[np.ndarray, "P L"]:
    """Compare each patch's match at each level with three other explanations.

    With the likelihood L of a match, the odds that a patch is road and has moved by d are
    `prior * L(d) / (L(any distance) + L(zero flow) + L(no match))`.
    """
    variances = patches.var(axis=2).mean(axis=1)[:, None]
    tolerance = NOISE**2 + MISFIT * variances
    likelihoods = np.exp(-SHARPNESS * np.log1p(costs.clip(0) / tolerance))
    # Traffic may match anywhere along the patch's epipolar line.
    steps = np.diff(1 / (1 + np.outer(dip, LEVELS)), prepend=1).astype(np.float32)
    anywhere = (likelihoods * steps).sum(axis=1, keepdims=True) / steps.sum(axis=1, keepdims=True)
    # A reflection or a raindrop has zero flow.
    in_place = (1 + (patches - unmoved).var(axis=2).mean(axis=1)[:, None] / tolerance) ** -SHARPNESS
    # A patch that becomes hidden has no match.
    unmatched = (1 + 0.5 * variances / tolerance) ** -SHARPNESS
    return np.asarray(priors[:, None] * likelihoods / (anywhere + in_place + unmatched))


def _choose_patches(
    near: Map, far: Map, pair: GrayPair, to_ground: Matrix, focus: Values, graininess: float
) -> tuple[Float[np.ndarray, "P 2"], Values]:
    """Return the positions of the most informative road patches, and the prior odds that each is road."""
    height, width = near.shape
    horizon = ((MIN_DIP - to_ground[2, 2] - to_ground[2, 0] * np.array([0, width])) / to_ground[2, 1]).min()
    top = int(np.clip(horizon, 3, height - 8))
    grid = np.s_[top : height - 2 : 2, 5 : width - 5 : 2]
    rows, columns = (axis.astype(np.float32) for axis in np.ogrid[grid])
    aside, dip = (row[0] * columns + (row[1] * rows + row[2]) for row in to_ground[1:].astype(np.float32))
    x = (near[grid[0], 6 : width - 4 : 2] - near[grid[0], 4 : width - 6 : 2]) / 2
    y = (near[top + 1 : height - 1 : 2, grid[1]] - near[top - 1 : height - 3 : 2, grid[1]]) / 2
    right, down = columns - np.float32(focus[0]), rows - np.float32(focus[1])
    along = (x * right + y * down) ** 2 / (right * right + down * down + 1)
    # A line that runs almost along the flow matches wherever the car's sway puts it.
    along = cv2.blur(along - 0.1 * (x * x + y * y), (3, 3))
    slopes = np.minimum(along, 4 * cv2.blur((near[grid] - far[grid]) ** 2, (3, 3)))
    lane = LANE_M / pair.height_m
    priors = 1 / (1 + np.square(np.square(np.square(aside / (lane * np.maximum(dip, MIN_DIP))))))
    # Perspective flattens what lies on the road, so upright edges belong to fences, poles and vehicles.
    upright = cv2.blur(x * x, (5, 3)) / (cv2.blur(x * x + y * y, (5, 3)) + 1e-3)
    lane_line = np.maximum(dip * dip / (dip * dip + aside * aside + 1e-9), 0.3)
    priors *= np.clip(1 - 4 * (upright - lane_line - 0.1), 0, 1)
    is_candidate = ~dilate(pair.ignored[grid], 7) & (dip > MIN_DIP) & (priors > 0.02)
    # The many patches of grain would crowd out the lane marks, and some of them would match by chance.
    lowest: Map | float = MIN_SLOPE**2
    if graininess:
        grain = _measure_grain(pair.grays[1][grid], x, y)
        lowest = np.maximum(lowest, GRAIN_RATIO * graininess * grain)
    scores = np.log(np.maximum(slopes / lowest, 1)) * priors * is_candidate
    side = CELL_PX // 2 + 1
    row, column = np.nonzero((scores > 0) & (scores == cv2.dilate(scores, np.ones((side, side), np.uint8))))
    best = np.argsort(-scores[row, column], kind="stable")[:MAX_PATCHES]
    row, column = row[best], column[best]
    return np.c_[columns[0, column], rows[row, 0]].astype(float), priors[row, column]


def _measure_grain(gray: Gray, x: Map, y: Map) -> Map:
    """Return the variance of the gradient (x, y) in the quiet places that have each pixel's brightness."""
    brightness = cv2.blur(gray, (5, 5))
    variances = cv2.blur((x - cv2.blur(x, (5, 5))) ** 2 + (y - cv2.blur(y, (5, 5))) ** 2, (5, 5))
    levels, variances = (values[::3, ::3].ravel() for values in (brightness, variances))
    groups = np.argsort(levels, kind="stable")[len(levels) % GROUPS :].reshape(GROUPS, -1)
    quiet = np.sort(variances[groups])[:, int(QUIET_FRAC * groups.shape[1])]
    by_level = np.interp(np.arange(256), levels[groups].mean(axis=1), quiet)
    return np.asarray(cv2.LUT(brightness, by_level.astype(np.float32)))
