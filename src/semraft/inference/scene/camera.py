"""The flow of a static scene under a camera motion, and the estimation of that motion from matches."""

from typing import NamedTuple

import numpy as np
from jaxtyping import Float, Float32
from numpy.typing import ArrayLike

from semraft.geometry.sizes import Matrix
from semraft.geometry.types import CameraMotion
from semraft.inference.scene.kernels import scene_numba
from semraft.inference.scene.matching import Map, Positions, transform
from semraft.inference.scene.robust import geman_mcclure_weight

Rays = Float[np.ndarray, "3 N"]

LINE_PX = 0.5
"""Maximum Sampson distance of an inlier of the fundamental matrix."""
HYPOTHESES = 200
"""RANSAC has a fixed budget, because OpenCV's MAGSAC can take almost a minute for a stationary camera."""
_MIN_DEPTH_RATIO = np.float32(0.3)
"""Minimum ratio of a point's depth in image 2 to its depth in image 1. It keeps all targets finite."""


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
        found = np.empty((2, *targets.shape[1:]), np.float32)
        points = np.ascontiguousarray(targets, np.float32).reshape(2, -1)
        scene_numba.parallax_of_targets(
            self._flatten(points.shape[1]), self.epipole, points, found.reshape(2, -1)
        )
        return found[0], found[1]

    def _flatten(self, count: int) -> Float32[np.ndarray, "3 _"]:
        return np.ascontiguousarray(self.at_infinity, np.float32).reshape(3, count)

    def at(self, rows: slice, columns: slice) -> "ParallaxModel":
        """Return the camera for a part of its grid."""
        return self._replace(at_infinity=np.ascontiguousarray(self.at_infinity[:, rows, columns]))


def to_pixels(homogeneous: Float32[np.ndarray, "3 ..."]) -> np.ndarray:
    """Divide homogeneous coordinates by their third component."""
    return np.asarray(homogeneous[:2] / np.maximum(homogeneous[2], _MIN_DEPTH_RATIO))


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


def fit_motion(
    first: Rays, second: Rays, intrinsics: Matrix, start: CameraMotion | None
) -> tuple[Matrix, Float[np.ndarray, " 3"], float]:
    """Fit the motion of a translating camera to matched rays.

    All seven parameters of the fundamental matrix are fitted, so wrong intrinsics do not change the epipolar
    lines. The intrinsics only select, among the homographies that fit those lines, one that is near a
    rotation, so that parallax is near 0 at the horizon.

    Returns:
        That homography of the rays, the unit translation, and the fraction of the matches that fit them.
    """
    guesses = np.zeros((0, 3, 3))
    if start is not None:
        change = np.linalg.solve(start.intrinsics, intrinsics)
        guesses = (change.T @ np.cross(start.translation, start.rotation.T).T @ change)[None]
    fundamental, inlier_frac = _fit_fundamental(first, second, LINE_PX / intrinsics[0, 0], guesses)
    heading = np.linalg.svd(fundamental)[0][:, 2]
    # For F = [t]x R this is (I - t t') R up to a factor. The nearest rotation supplies the part along t.
    across = np.cross(heading, fundamental.T).T
    across *= np.sign(np.trace(across)) * 2**0.5 / np.linalg.norm(across)
    along = np.linalg.svd(across)[2][2]
    homography = across + np.outer(heading, along * np.sign(along @ heading))
    turned = homography @ first
    parallax = (np.cross(second.T, heading) * np.cross(turned.T, second.T)).sum(axis=1)
    return homography, heading if np.median(parallax) > 0 else -heading, inlier_frac


def _fit_fundamental(
    first: Rays, second: Rays, tolerance: float, guesses: Float[np.ndarray, "_ 3 3"]
) -> tuple[Matrix, float]:
    """Return the fundamental matrix (RANSAC, then reweighted least squares) and its inlier fraction."""
    equations = (second[:, None] * first[None]).reshape(9, -1).T
    step = max(1, len(equations) // 300)
    matrices = guesses
    some = first[:, ::step], second[:, ::step]
    # A good initial guess needs no other hypotheses, and fewer iterations.
    if not len(guesses) or np.median(_sampson_distances(guesses, *some)[0]) > 2 * tolerance:
        samples = equations[np.random.default_rng(0).integers(len(equations), size=(HYPOTHESES, 8))]
        matrices = _with_rank_two(np.linalg.qr(samples.transpose(0, 2, 1), "complete")[0][..., -1])
        distances, _ = _sampson_distances(matrices, *some)
        # Several are refined, because the best fit to eight noisy points may lead to a local minimum.
        best = np.argsort(np.minimum(distances, 2 * tolerance).sum(axis=1), kind="stable")[: 4 - len(guesses)]
        matrices = np.concatenate([guesses, matrices[best]])
    for _ in range(10 if len(matrices) > 1 else 5):
        distances, norms = _sampson_distances(matrices, first, second)
        weights = geman_mcclure_weight((distances / tolerance) ** 2) / norms**2
        matrices = _with_rank_two(np.linalg.eigh((equations.T * weights[:, None]) @ equations)[1][..., 0])
    distances, _ = _sampson_distances(matrices, first, second)
    winner = np.minimum(distances, 2 * tolerance).sum(axis=1).argmin()
    return matrices[winner], float((distances[winner] < tolerance).mean())


def _with_rank_two(entries: Float[np.ndarray, "M 9"]) -> Float[np.ndarray, "M 3 3"]:
    left, values, right = np.linalg.svd(entries.reshape(-1, 3, 3))
    values[:, 2] = 0
    return np.asarray((left * values[:, None]) @ right)


def _sampson_distances(
    matrices: Float[np.ndarray, "M 3 3"], first: Rays, second: Rays
) -> tuple[Float[np.ndarray, "M N"], Float[np.ndarray, "M N"]]:
    """Compute the Sampson distance of each match for each fundamental matrix, and its normalizing factor."""
    lines2 = (matrices.reshape(-1, 3) @ first).reshape(len(matrices), 3, -1)
    lines1 = (matrices[..., :2].transpose(0, 2, 1).reshape(-1, 3) @ second).reshape(len(matrices), 2, -1)
    norms = np.sqrt(lines2[:, 0] ** 2 + lines2[:, 1] ** 2 + lines1[:, 0] ** 2 + lines1[:, 1] ** 2 + 1e-30)
    return np.abs(np.einsum("mkn,kn->mn", lines2, second)) / norms, norms
