"""The flow of a static scene under a camera motion, and the fundamental matrix of that motion."""

from typing import NamedTuple

import numpy as np
from jaxtyping import Float, Float32
from numpy.typing import ArrayLike

from semraft.inference.estimator.scene.correspondence.matching import Map, Positions, transform
from semraft.inference.estimator.scene.ego_motion.epipolar import Rays
from semraft.inference.estimator.scene.kernels import scene_numba
from semraft.sample.geometry.matrix import Matrix
from semraft.sample.geometry.types import CameraMotion

_MIN_DEPTH_RATIO = np.float32(0.3)
"""Minimum ratio of a point's depth in image 2 to its depth in image 1. It keeps all targets finite."""
NEAR_PARALLAX = 0.4
"""The camera reaches a point with this parallax within three pairs. Nearer points need a measurement."""
NEAREST_QUANTILE = 0.99


class ParallaxModel(NamedTuple):
    """A static point moves to `at_infinity + parallax * epipole` in homogeneous coordinates.

    Parallax is inverse depth, so on a plane it is linear in x and y. A stationary camera has a zero epipole.
    """

    at_infinity: Float32[np.ndarray, "3 _ _"]
    """The target that each point would have at infinite depth."""
    epipole: Float32[np.ndarray, " 3"]

    def targets(self, parallax: Map) -> Positions:
        """Compute the targets of static points with the given parallax."""
        targets = np.empty((2, *self.at_infinity.shape[1:]), np.float32)
        values = np.ascontiguousarray(parallax, np.float32).ravel()
        far = self._flatten(len(values))
        scene_numba.targets_of_parallax(far, self.epipole, values, _MIN_DEPTH_RATIO, targets.reshape(2, -1))
        return targets

    def parallax(self, targets: Positions) -> tuple[Map, Map]:
        """Return the parallax that best explains the targets, and the flow per unit of parallax."""
        parallax_and_scale = np.empty((2, *targets.shape[1:]), np.float32)
        points = np.ascontiguousarray(targets, np.float32).reshape(2, -1)
        scene_numba.parallax_of_targets(
            self._flatten(points.shape[1]), self.epipole, points, parallax_and_scale.reshape(2, -1)
        )
        return parallax_and_scale[0], parallax_and_scale[1]

    def _flatten(self, count: int) -> Float32[np.ndarray, "3 _"]:
        return np.ascontiguousarray(self.at_infinity, np.float32).reshape(3, count)

    def at(self, rows: slice, columns: slice) -> ParallaxModel:
        """Return the camera for a part of its grid."""
        return self._replace(at_infinity=np.ascontiguousarray(self.at_infinity[:, rows, columns]))


def to_pixels(homogeneous: Float32[np.ndarray, "3 ..."]) -> np.ndarray:
    """Divide homogeneous coordinates by their third component."""
    return np.asarray(homogeneous[:2] / np.maximum(homogeneous[2], _MIN_DEPTH_RATIO))


def find_nearest_parallax(measured: Map) -> float:
    """Return the largest parallax that may be predicted for a scene with a measured parallax.

    A prediction brings each point nearer, so a false match would grow without bounds, and would leave the
    image, where nothing can contradict it. True points leave before they pass the scene's nearest surfaces.
    """
    return max(float(np.quantile(measured[::4, ::4], NEAREST_QUANTILE)), NEAR_PARALLAX)


def to_parallax_model(
    intrinsics: Matrix, rotation: Matrix, translation: np.ndarray, pixels: Positions
) -> ParallaxModel:
    """Evaluate a motion on a grid of pixels."""
    at_infinity = transform(intrinsics @ rotation @ np.linalg.inv(intrinsics), pixels)
    return ParallaxModel(at_infinity, (intrinsics @ translation).astype(np.float32))


def is_across(direction: Float[np.ndarray, " 3"], heading: ArrayLike = (0, 0, 1)) -> bool:
    """Return whether a unit direction lies more across a heading than along it."""
    return bool(np.dot(direction, heading) ** 2 < 0.5)


def nearest_rotation(matrix: Matrix) -> Matrix:
    """Return the rotation that is nearest to a multiple of `matrix`."""
    left, _, right = np.linalg.svd(matrix)
    return np.asarray(left @ right * np.sign(np.linalg.det(left @ right)))


def to_fundamental(motion: CameraMotion, intrinsics: Matrix) -> Matrix:
    """Return the fundamental matrix of a motion, for the rays of these intrinsics."""
    change = np.linalg.solve(motion.intrinsics, intrinsics)
    return np.asarray(change.T @ np.cross(motion.translation, motion.rotation.T).T @ change)


def decompose(fundamental: Matrix, first: Rays, second: Rays) -> tuple[Matrix, Float[np.ndarray, " 3"]]:
    """Convert the fundamental matrix of matched rays to the motion of a translating camera.

    All seven parameters of the fundamental matrix are kept, so wrong intrinsics do not change the epipolar
    lines. The intrinsics only select, among the homographies that fit those lines, one that is near a
    rotation, so that parallax is near 0 at the horizon.

    Returns:
        That homography of the rays, and the unit translation.
    """
    heading = np.linalg.svd(fundamental)[0][:, 2]
    # For F = [t]x R this is (I - t t') R up to a factor. The nearest rotation supplies the part along t.
    across = np.cross(heading, fundamental.T).T
    across *= np.sign(np.trace(across)) * 2**0.5 / np.linalg.norm(across)
    along = np.linalg.svd(across)[2][2]
    homography = across + np.outer(heading, along * np.sign(along @ heading))
    turned = homography @ first
    parallax = (np.cross(second.T, heading) * np.cross(turned.T, second.T)).sum(axis=1)
    return homography, heading if np.median(parallax) > 0 else -heading
