"""The bundle adjustment that fits a lens to the corners of one turn.

The lens is Fitzgibbon's division model: the pixel at p focal lengths from the center has the ray
(p, 1 + k |p|^2). It is a pinhole for k = 0, and nearly an equidistant fisheye for k = -1/3. The other
unknowns are the step from each key frame to the next, and each corner's inverse depth in its first frame.
"""

from itertools import accumulate
from operator import itemgetter
from typing import NamedTuple

import cv2
import numpy as np
import scipy  # Its modules are imported on first use, and most jobs fit no turn.
from jaxtyping import Float, Integer

from semraft.inference.estimator.scene.correspondence.corners import Points, Values
from semraft.inference.estimator.scene.ego_motion.robust import RobustLoss, fit_robustly, geman_mcclure_weight
from semraft.inference.lens.measuring.corner_tracks import Observations
from semraft.sample.geometry.camera import to_homogeneous

SPAN = 12
"""A corner is used in this many key frames. With fewer, a steady turn gives too short a focal length."""
STARTS = (0.45, 1.0, 2.5)
"""The initial focal lengths, as multiples of the image's longer side."""
ROUGH_SCALES_PX = (16.0, 8.0, 6.0, 4.0, 3.0, 2.0, 2.0, 2.0)
"""The scale of the robust cost in each iteration of the coarse fit."""
FINE_SCALE_PX = 1.2
"""The scale of the robust cost in the final fit, which continues the best coarse fit."""
MAX_ITERATIONS = 20
MAX_LENS_STEP = 0.3
ROUGH_CORNERS = 500
"""The number of corners in the coarse fits."""
MIN_INVERSE_DEPTH = -0.01
"""Only noise puts a static corner beyond infinity. The unit of length is about one step."""
MIN_LINKS = 12
"""The number of corners that two consecutive key frames must share."""
MIN_FRAMES = 8


class LensFit(NamedTuple):
    """The lens parameters that are estimated from one turn."""

    lens: Float[np.ndarray, " 2"]
    """The logarithm of the focal length in pixels, and k."""
    covariance: Float[np.ndarray, "2 2"]
    """The covariance under the optimistic assumption that the errors of the corners are independent."""
    turned_deg: float
    residual_px: float
    """The median reprojection error."""


class _Links(NamedTuple):
    """Pairs of a corner's first observation and a later one. Pixels are relative to the image center."""

    corners: Integer[np.ndarray, " N"]
    hosts: Integer[np.ndarray, " N"]
    frames: Integer[np.ndarray, " N"]
    starts: Points
    ends: Points


class _Unknowns(NamedTuple):
    lens: Float[np.ndarray, " 2"]
    steps: Float[np.ndarray, "F 4 4"]
    """The pose of each later key frame in the axes of the key frame before it."""
    inverse_depths: Values


class _Projection(NamedTuple):
    """The reprojection residuals of all links in pixels, and their Jacobians."""

    residuals: Points
    by_depth: Points
    by_camera: Float[np.ndarray, "N 2 14"] | None
    """The columns are the lens, and the rotation and translation of the host and of the frame."""


def fit_lens(seen: Observations, side_px: float) -> LensFit | None:
    """Fit a lens to corners in square, centered pixels. Return None if the fit is not possible."""
    seen = _longest_connected_part(_without_still_corners(seen))
    if not len(seen.frames) or seen.frames.max() + 1 < MIN_FRAMES:
        return None
    try:
        return _adjust(seen, side_px)
    except np.linalg.LinAlgError:  # A degenerate turn must not end a job that calibrates itself.
        return None


def _adjust(observations: Observations, side_px: float) -> LensFit:
    links = _link(observations, every=1)
    sparse_links = _link(observations, every=1 + (int(links.corners.max()) + 1) // ROUGH_CORNERS)
    trials = []
    for start in STARTS:
        steps = _guess_steps(observations, start * side_px)
        unknowns = _Unknowns(
            np.array([np.log(start * side_px), 0]), steps, np.zeros(sparse_links.corners.max() + 1)
        )
        unknowns = _fit_depths(unknowns, sparse_links, ROUGH_SCALES_PX[0], 2)
        for number, scale_px in enumerate(ROUGH_SCALES_PX):
            unknowns, cost, _ = _improve(unknowns, sparse_links, scale_px, holds_lens=number < 2)
        trials.append((cost, unknowns))
    unknowns = min(trials, key=lambda trial: trial[0])[1]
    unknowns = _fit_depths(unknowns._replace(inverse_depths=np.zeros(links.corners.max() + 1)), links, 8.0, 4)
    for number in range(MAX_ITERATIONS):
        previous_lens = unknowns.lens
        unknowns, _, covariance = _improve(unknowns, links, FINE_SCALE_PX, holds_lens=False)
        if number > 3 and np.abs(unknowns.lens - previous_lens).max() < 1e-3:
            break
    residual_px = float(np.median(np.hypot(*_project(unknowns, links).residuals.T)))
    rotations = scipy.spatial.transform.Rotation.from_matrix(unknowns.steps[:, :3, :3])
    turn_rad = np.linalg.norm(rotations.as_rotvec().sum(axis=0))
    return LensFit(unknowns.lens, covariance * residual_px**2, float(np.degrees(turn_rad)), residual_px)


def _without_still_corners(seen: Observations) -> Observations:
    """Drop the corners that do not move in a turn, which are on the hood or on the vehicle ahead."""
    _, first, corners, counts = np.unique(
        seen.corners, return_index=True, return_inverse=True, return_counts=True
    )
    moved_px = np.hypot(*(seen.pixels[first + counts - 1] - seen.pixels[first]).T)
    is_kept = (moved_px > counts - 1)[corners]
    return Observations(*(values[is_kept] for values in seen))


def _longest_connected_part(seen: Observations) -> Observations:
    """Keep the longest range of key frames in which each shares enough corners with the next."""
    shared = np.bincount(seen.frames[:-1][np.diff(seen.corners) == 0])
    changes = np.flatnonzero(np.diff(np.r_[False, shared >= MIN_LINKS, False]))
    first, last = max(zip(changes[::2], changes[1::2], strict=True), key=np.ptp, default=(0, -1))
    is_kept = (seen.frames >= first) & (seen.frames <= last)
    return Observations(seen.corners[is_kept], seen.frames[is_kept] - first, seen.pixels[is_kept])


def _link(seen: Observations, every: int) -> _Links:
    """Link the observations of every Nth corner to its first one. A long track starts again after `SPAN`."""
    _, first, corners = np.unique(seen.corners, return_index=True, return_inverse=True)
    at = np.arange(len(corners))
    age = at - first[corners]
    hosts = first[corners] + (age - 1) // SPAN * SPAN
    is_used = (age > 0) & (corners % every == 0)
    hosts = hosts[is_used]
    at = at[is_used]
    numbers = np.unique(hosts, return_inverse=True)[1]
    return _Links(numbers, seen.frames[hosts], seen.frames[at], seen.pixels[hosts], seen.pixels[at])


def _guess_steps(seen: Observations, focal_px: float) -> Float[np.ndarray, "F 4 4"]:
    """Initialize each rotation from its two frames, assuming a pinhole that moves by 1 along its axis."""
    steps = np.tile(np.eye(4), (seen.frames.max(), 1, 1))
    is_linked = np.r_[np.diff(seen.corners) == 0, False]
    scales = tuple(scale_px / focal_px for scale_px in (8.0, 4.0, 2.0, 1.0))
    growth = 0.0
    for frame, step in enumerate(steps):
        at = np.flatnonzero(is_linked & (seen.frames == frame))
        first, second = (seen.pixels[rows] / focal_px for rows in (at, at + 1))
        x, y = first.T
        # Moving along the axis shifts a point along its radius, so the rest of its shift is rotation.
        radius = np.hypot(x, y) + 0.02
        across = (x * (second - first)[:, 1] - y * (second - first)[:, 0]) / radius
        slopes = np.c_[x, y, -(x * x + y * y)] / radius[:, None]
        angles = np.array([0, -np.median((second - first)[:, 0]), 0])
        angles, _ = fit_robustly(
            slopes[:, None], across[:, None], angles, scales, RobustLoss.CAUCHY, ridge=0.0
        )
        if not np.isfinite(angles).all():
            raise np.linalg.LinAlgError("the corners of a frame do not determine its rotation")
        step[:3, :3] = cv2.Rodrigues(angles)[0]
        turned = to_homogeneous(second) @ step[:3, :3].T
        growth += np.median(((turned[:, :2] / turned[:, 2:] - first) * first).sum(axis=1))
    steps[:, 2, 3] = 1 if growth >= 0 else -1  # A rear camera sees the scene shrink.
    return steps


def _project(unknowns: _Unknowns, links: _Links, with_cameras: bool = False) -> _Projection:
    focal_px = np.exp(unknowns.lens[0])
    k = unknowns.lens[1]
    poses = np.array(list(accumulate(unknowns.steps, np.matmul, initial=np.eye(4))))
    motions = (np.linalg.inv(poses)[:, None] @ poses)[links.frames, links.hosts]
    rotations, translations = motions[:, :3, :3], motions[:, :3, 3]
    inverse_depths = unknowns.inverse_depths[links.corners, None]

    start = links.starts / focal_px
    squares = (start * start).sum(axis=1)
    rays = np.c_[start, 1 + k * squares]
    points = np.einsum("nij,nj->ni", rotations, rays) + inverse_depths * translations
    sideways, ahead = points[:, :2], points[:, 2]
    radii = (sideways * sideways).sum(axis=1)
    root = np.sqrt(np.maximum(ahead * ahead - 4 * k * radii, 1e-6))
    divisor = np.maximum(ahead + root, 1e-2)
    pixels = 2 * focal_px * sideways / divisor[:, None]

    by_divisor = -pixels / divisor[:, None]
    by_point = by_divisor[:, :, None] * np.c_[-4 * k * sideways / root[:, None], 1 + ahead / root][:, None]
    by_point[:, [0, 1], [0, 1]] += (2 * focal_px / divisor)[:, None]
    by_depth = np.einsum("nij,nj->ni", by_point, translations)
    if not with_cameras:
        return _Projection(pixels - links.ends, by_depth, None)
    by_ray = by_point @ rotations
    by_focal = pixels - np.einsum("nij,nj->ni", by_ray, np.c_[start, 2 * k * squares])
    by_k = by_ray[:, :, 2] * squares[:, None] - by_divisor * (2 * radii / root)[:, None]
    columns = (
        by_focal[..., None],
        by_k[..., None],
        np.cross(rays[:, None], by_ray),
        by_ray * inverse_depths[..., None],
        np.cross(by_point, points[:, None]),
        -by_point * inverse_depths[..., None],
    )
    return _Projection(pixels - links.ends, by_depth, np.concatenate(columns, axis=2))


def _weigh(residuals: Points, scale_px: float) -> Values:
    return geman_mcclure_weight((residuals * residuals).sum(axis=1) / scale_px**2)


def _cost(residuals: Points, scale_px: float) -> float:
    return float((1 - np.sqrt(_weigh(residuals, scale_px))).sum())


def _fit_depths(unknowns: _Unknowns, links: _Links, scale_px: float, iterations: int) -> _Unknowns:
    """Improve only the depths, which are independent of each other."""
    for _ in range(iterations):
        residuals, slopes, _ = _project(unknowns, links)
        weights = _weigh(residuals, scale_px)
        gradient = np.bincount(links.corners, weights * (slopes * residuals).sum(axis=1))
        curvature = np.bincount(links.corners, weights * (slopes * slopes).sum(axis=1)) + 1
        inverse_depths = (unknowns.inverse_depths - gradient / curvature).clip(min=MIN_INVERSE_DEPTH)
        unknowns = unknowns._replace(inverse_depths=inverse_depths)
    return unknowns


def _improve(
    unknowns: _Unknowns, links: _Links, scale_px: float, holds_lens: bool
) -> tuple[_Unknowns, float, Float[np.ndarray, "2 2"]]:
    """Take a step of the Gauss-Newton method. Also return the cost and the lens's covariance."""
    residuals, by_depth, by_camera = _project(unknowns, links, with_cameras=True)
    assert by_camera is not None
    roots = np.sqrt(_weigh(residuals, scale_px))[:, None]
    count = 2 + 6 * (len(unknowns.steps) + 1)
    pose = 2 + np.arange(6)
    columns = np.c_[np.tile([0, 1], (len(residuals), 1)), 6 * links.hosts[:, None] + pose]
    columns = np.c_[columns, 6 * links.frames[:, None] + pose]
    cameras = _to_sparse(by_camera * roots[..., None], columns, count)
    depths = _to_sparse((by_depth * roots)[..., None], links.corners[:, None], len(unknowns.inverse_depths))
    weighted = (residuals * roots).ravel()

    # The depths are eliminated with the Schur complement.
    curvatures = (depths.T @ depths).diagonal() + 1
    mixed = (cameras.T @ depths).toarray()
    depth_gradient = depths.T @ weighted
    normal = (cameras.T @ cameras).toarray() - (mixed / curvatures) @ mixed.T
    gradient = cameras.T @ weighted - mixed @ (depth_gradient / curvatures)
    normal[np.diag_indices(count)] += np.r_[np.full(2, 1e12 if holds_lens else 1.0), np.full(count - 2, 1e-6)]
    normal[np.diag_indices(count)] *= 1 + 1e-11
    factor = scipy.linalg.cho_factor(normal, check_finite=False)
    covariance = scipy.linalg.cho_solve(factor, np.eye(count, 2), check_finite=False)[:2]

    change = -scipy.linalg.cho_solve(factor, gradient, check_finite=False)
    depth_change = -(depth_gradient + change @ mixed) / curvatures

    def move(length: float) -> tuple[float, _Unknowns]:
        length = min(length, MAX_LENS_STEP / (np.abs(change[:2]).max() + 1e-9))
        steps = _move_steps(unknowns.steps, length * change[2:].reshape(-1, 6))
        moved = _Unknowns(
            unknowns.lens + length * change[:2], steps, unknowns.inverse_depths + length * depth_change
        )
        moved = _fit_depths(moved, links, scale_px, 1)
        return _cost(_project(moved, links).residuals, scale_px), moved

    # Reweighting overrates the curvature, so a longer step is often better.
    best = _cost(residuals, scale_px), unknowns
    first = move(1.0)
    lengths = (2.5, 6.0) if first[0] < best[0] else (0.3, 0.1)
    best = min(best, first, key=itemgetter(0))
    for length in lengths:
        tried = move(length)
        if tried[0] < best[0]:
            best = tried
        elif length > 1:
            break
    return best[1], best[0], covariance


def _to_sparse(
    values: Float[np.ndarray, "N 2 C"], columns: Integer[np.ndarray, "N C"], width: int
) -> scipy.sparse.csr_array:
    starts = columns.shape[1] * np.arange(2 * len(values) + 1)
    indices = np.repeat(columns, 2, axis=0).ravel()
    return scipy.sparse.csr_array((values.ravel(), indices, starts), shape=(2 * len(values), width))


def _move_steps(steps: Float[np.ndarray, "F 4 4"], changes: Float[np.ndarray, "_ 6"]) -> np.ndarray:
    """Apply a small rotation and translation of each pose to the steps between them.

    Another focal length bends the whole path. That is a large change of the poses, but a small one of each
    step, so the fit follows it in few iterations.
    """
    rotations, translations = steps[:, :3, :3], steps[:, :3, 3]
    angles, shifts = changes[:, :3], changes[:, 3:]
    turns = angles[1:] - np.einsum("nji,nj->ni", rotations, angles[:-1])
    moved = steps.copy()
    moved[:, :3, :3] = rotations @ scipy.spatial.transform.Rotation.from_rotvec(turns).as_matrix()
    moved[:, :3, 3] += np.einsum("nij,nj->ni", rotations, shifts[1:])
    moved[:, :3, 3] -= shifts[:-1] + np.cross(angles[:-1], translations)
    return moved
