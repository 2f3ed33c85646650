"""The motion of a near object as a rigid body with a curved surface.

An object that does not turn moves like the static scene would for another translation of the camera. So it
shares the camera's rotation and has its own epipole, and its parallax is a smooth function. This model has
eight parameters. A free quadratic motion has twelve, and reflections on a car mislead them.
"""

import cv2
import numpy as np
from jaxtyping import Float, Float32

from semraft.inference.estimator.scene.correspondence.matching import (
    NEUTRAL_COST,
    ImagePair,
    Positions,
    Region,
    length,
    sample,
)
from semraft.inference.estimator.scene.ego_motion.camera import ParallaxModel, to_pixels
from semraft.inference.estimator.scene.ego_motion.robust import cauchy_weight
from semraft.inference.estimator.scene.foreground.object_motion import Motion
from semraft.ops.classical_flow import dense_inverse_search
from semraft.sample.geometry.bars import Box
from semraft.sample.geometry.camera import to_homogeneous

NEAR_POINTS = 500
"""The size on the half grid from which an object is also fitted as a rigid body."""
_BORDER_PX = 16
_MIN_MATCHES = 50
_MAX_MATCHES = 1500


def fit_rigid_body(
    pair: ImagePair, camera: ParallaxModel, box: Box, mask: Region, motion: Motion, is_stationary: bool
) -> Positions:
    """Return the targets in `box` of a rigid body near a quadratic motion, or of that motion if none fits.

    A stationary body has the epipole of the static scene.
    """
    pixels = pair.pixels[:, *box]
    model = motion.targets(pixels)
    matches = _match_along(pair, box, motion)
    use = mask & pair.contains(matches) & (pair.local_cost(matches, box=box) < NEUTRAL_COST)
    use &= length(matches - model) < 4 + 0.15 * length(model - pixels)
    # For points that leave the image, a track is more reliable than an extrapolation.
    if motion.base and not is_stationary:
        leaves = mask & ~pair.contains(model)
        matches = np.where(leaves, model, matches)
        use |= leaves
    if use.sum() < _MIN_MATCHES:
        return model
    camera = camera.at(*box)
    some = np.s_[..., :: -(-use.sum() // _MAX_MATCHES)]
    if not is_stationary:
        starts = to_pixels(camera.at_infinity)[:, use][some]
        camera = camera._replace(epipole=_fit_epipole(starts, matches[:, use][some]))
    parallax, px_per_unit = camera.parallax(matches)
    use &= length(camera.targets(parallax) - matches) < 1.5
    if use.sum() < _MIN_MATCHES:
        return model
    terms = motion.terms(pixels)
    known, values, scale = (array[..., use][some] for array in (terms, parallax, px_per_unit))
    weights = np.ones(len(values))
    for _ in range(6):
        surface = np.linalg.lstsq((known * weights).T, values * weights)[0]
        weights = np.sqrt(cauchy_weight(((surface @ known - values) * scale) ** 2))
    return camera.targets(np.tensordot(surface.astype(np.float32), terms, 1))


def _match_along(pair: ImagePair, box: Box, motion: Motion) -> Positions:
    """Match the box with DIS after undoing a motion, which DIS could not follow if it is large."""
    rows, columns = (slice(2 * axis.start - _BORDER_PX, 2 * axis.stop + _BORDER_PX) for axis in box)
    grid = np.ascontiguousarray(np.mgrid[rows, columns][::-1], np.float32)
    warped = sample(pair.grays[0], grid), sample(pair.grays[1], motion.targets(grid))
    rest = dense_inverse_search(*(cv2.convertScaleAbs(gray) for gray in warped))
    inner = slice(_BORDER_PX, -_BORDER_PX, 2)
    return motion.targets(pair.pixels[:, *box] + rest[inner, inner].transpose(2, 0, 1))


def _fit_epipole(
    starts: Float[np.ndarray, "2 N"], targets: Float[np.ndarray, "2 N"]
) -> Float32[np.ndarray, " 3"]:
    """Find the point in which the lines through all pairs of points meet, by reweighted least squares."""
    unit_px = 300.0
    x, y = targets.mean(axis=1)
    to_image = np.array([[unit_px, 0, x], [0, unit_px, y], [0, 0, 1]])
    first, second = (np.linalg.solve(to_image, to_homogeneous(xy.T).T).T for xy in (starts, targets))
    lines = np.cross(first, second)
    weights = np.ones(len(first))
    for _ in range(8):
        epipole = np.linalg.eigh((lines.T * weights) @ lines)[1][:, 0]
        norms = length(first.T[:2] * epipole[2] - first.T[2] * epipole[:2, None]) + 1e-3
        weights = cauchy_weight((unit_px * lines @ epipole / norms) ** 2) / norms**2
    return np.asarray(to_image @ epipole, np.float32)
