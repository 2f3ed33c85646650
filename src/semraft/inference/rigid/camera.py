"""The motion of the camera, estimated from flow."""

from typing import NamedTuple

import cv2
import numpy as np
from jaxtyping import Float, Float32

from semraft.inference.rigid.matching import Map, Positions, Region, length, transform

MIN_POINTS = 100
LINE_PX = 0.5
"""Maximum Sampson distance of an inlier of the fundamental matrix."""
PLANE_PX = 1.0
"""Maximum reprojection error of an inlier of a homography."""
STANDING_FRAC = 0.85
"""The camera counts as stationary if a homography has this fraction of the fundamental matrix's inliers."""
DEEP_FRAC = 0.7
"""Below this fraction of homography inliers, the scene has clear parallax and the motion is not a zoom."""
FOCAL_WIDTHS = 0.6
"""The assumed focal length, in image widths (an 80 degree field of view).

It does not change the epipolar lines. It only selects, among the homographies that fit them, one that is near
a rotation, so that parallax is near 0 at the horizon.
"""
MIN_FORWARD_COSINE = 0.87
"""Camera motion counts as forward or backward if it is within 30 degrees of the optical axis."""

_POINTS, _HYPOTHESES = 2500, 300
"""RANSAC has a fixed budget, because OpenCV's MAGSAC can take almost a minute for a stationary camera."""
_MIN_DEPTH_RATIO = np.float32(0.3)
"""Minimum ratio of a point's depth in image 2 to its depth in image 1. It keeps all endpoints finite."""

Matrix = Float[np.ndarray, "3 3"]


class MovingCamera(NamedTuple):
    """A translating camera. A static pixel moves to `far + parallax * epipole` in homogeneous coordinates.

    Parallax is inverse depth up to a factor, so on a plane it is linear in x and y.
    """

    far: Float32[np.ndarray, "3 _ _"]
    """The endpoint that each pixel would have at infinite depth."""
    epipole: Float32[np.ndarray, " 3"]
    looks_ahead: bool
    """Whether the camera moves along its optical axis, forward or back, and not sideways."""
    sees_depth: bool
    """Whether much of the scene lies off its largest plane."""

    def ends(self, parallax: Map) -> Positions:
        """Compute the endpoints in image 2 of static pixels with the given parallax."""
        return _to_pixels(self.far + parallax * self.epipole[:, None, None])

    def parallax(self, ends: Positions) -> tuple[Map, Map]:
        """Return the parallax that best explains the endpoints `ends`, and the flow per unit of parallax."""
        along = ends * self.epipole[2] - self.epipole[:2, None, None]
        offset = self.far[:2] - ends * self.far[2]
        px_per_unit = length(along) + np.float32(1e-3)
        return (along[0] * offset[0] + along[1] * offset[1]) / px_per_unit**2, px_per_unit

    def subsampled(self, step: int) -> "MovingCamera":
        """Return a copy of the camera that is subsampled to every `step`-th row and column."""
        return self._replace(far=np.ascontiguousarray(self.far[:, ::step, ::step]))


class StandingCamera(NamedTuple):
    """A stationary or purely rotating camera, for which the static scene's flow is independent of depth."""

    ends: Positions


def estimate_camera(
    pixels: Positions, ends: Positions, use: Region
) -> tuple[MovingCamera | StandingCamera, float] | None:
    """Estimate the camera's motion from the matches in `use`.

    Returns:
        The camera and the fraction of the matches that fit it, or None if there are too few matches.
    """
    step = max(2, round((use.sum() / _POINTS) ** 0.5))
    grid = np.s_[step // 2 :: step, step // 2 :: step]
    first, second = (
        np.stack([axis[grid][use[grid]] for axis in points], axis=1) for points in (pixels, ends)
    )
    if len(first) < MIN_POINTS:
        return None
    height, width = use.shape
    focal_px = FOCAL_WIDTHS * width
    lens = np.array([[focal_px, 0, width / 2], [0, focal_px, height / 2], [0, 0, 1]])
    rays1, rays2 = (
        np.linalg.solve(lens, np.c_[points, np.ones(len(points))].T) for points in (first, second)
    )
    fundamental, rigid_frac = _fit_fundamental(rays1, rays2, LINE_PX / focal_px)
    homography, on_plane = cv2.findHomography(first, second, cv2.RANSAC, PLANE_PX, maxIters=_HYPOTHESES)
    plane_frac = 0.0 if homography is None else float(on_plane.mean())
    if plane_frac > STANDING_FRAC * rigid_frac:
        return StandingCamera(_to_pixels(transform(homography, pixels))), rigid_frac

    heading = np.linalg.svd(fundamental)[0][:, 2]
    # For F = [t]x R this is (t t' - I) R up to a factor, and the rotation is completed along t.
    across = np.cross(heading, fundamental.T).T
    rotation = 2 * across / np.trace(across) + np.outer(heading, heading)
    far = transform(lens @ rotation @ np.linalg.inv(lens), pixels)
    looks_ahead = bool(abs(heading[2]) > MIN_FORWARD_COSINE)
    camera = MovingCamera(
        far, (lens @ heading).astype(np.float32), looks_ahead, plane_frac < DEEP_FRAC * rigid_frac
    )
    parallax, _ = camera._replace(far=far[:, *grid]).parallax(ends[:, *grid])
    if np.median(parallax[use[grid]]) < 0:  # The scene lies in front of the camera.
        camera = camera._replace(epipole=-camera.epipole)
    return camera, rigid_frac


def _to_pixels(homogeneous: Float32[np.ndarray, "3 _ _"]) -> Positions:
    return np.asarray(homogeneous[:2] / np.maximum(homogeneous[2], _MIN_DEPTH_RATIO))


def _fit_fundamental(
    first: Float[np.ndarray, "3 N"], second: Float[np.ndarray, "3 N"], tolerance: float
) -> tuple[Matrix, float]:
    """Return the fundamental matrix (RANSAC, then reweighted least squares) and its inlier fraction."""
    equations = (second[:, None] * first[None]).reshape(9, -1).T
    samples = equations[np.random.default_rng(0).integers(len(equations), size=(_HYPOTHESES, 8))]
    matrices = _with_rank_two(np.linalg.svd(samples)[2][:, -1])
    some = np.s_[:, :: max(1, len(equations) // 400)]
    distances, _ = _sampson_distances(matrices, first[some], second[some])
    # Several hypotheses are refined, because the best fit to eight noisy points may lead to a local minimum.
    matrices = matrices[np.argsort(np.minimum(distances, 2 * tolerance).sum(axis=1), kind="stable")[:4]]
    for _ in range(10):
        distances, norms = _sampson_distances(matrices, first, second)
        weights = 1 / (norms * (1 + (distances / tolerance) ** 2)) ** 2
        matrices = _with_rank_two(np.linalg.eigh((equations.T * weights[:, None]) @ equations)[1][..., 0])
    distances, _ = _sampson_distances(matrices, first, second)
    best = np.minimum(distances, 2 * tolerance).sum(axis=1).argmin()
    return matrices[best], float((distances[best] < tolerance).mean())


def _with_rank_two(entries: Float[np.ndarray, "M 9"]) -> Float[np.ndarray, "M 3 3"]:
    left, values, right = np.linalg.svd(entries.reshape(-1, 3, 3))
    values[:, 2] = 0
    return np.asarray((left * values[:, None]) @ right)


def _sampson_distances(
    matrices: Float[np.ndarray, "M 3 3"], first: Float[np.ndarray, "3 N"], second: Float[np.ndarray, "3 N"]
) -> tuple[Float[np.ndarray, "M N"], Float[np.ndarray, "M N"]]:
    """Compute the Sampson distance of each match for each fundamental matrix, and its normalizing factor."""
    lines2, lines1 = matrices @ first, matrices.transpose(0, 2, 1) @ second
    norms = np.sqrt((lines2[:, :2] ** 2).sum(axis=1) + (lines1[:, :2] ** 2).sum(axis=1) + 1e-30)
    return np.abs((lines2 * second).sum(axis=1)) / norms, norms
