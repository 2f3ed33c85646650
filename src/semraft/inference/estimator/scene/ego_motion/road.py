"""Detection of the road's plane."""

from typing import NamedTuple

import numpy as np
from jaxtyping import Bool, Float

from semraft.inference.estimator.scene.correspondence.matching import (
    ImagePair,
    Map,
    Positions,
    Region,
    length,
    transform,
)
from semraft.inference.estimator.scene.ego_motion.camera import ParallaxModel
from semraft.inference.estimator.scene.ego_motion.robust import RobustLoss, fit_robustly
from semraft.sample.geometry.bars import Box
from semraft.sample.geometry.camera import to_homogeneous

LOWER_FRAC = 0.4
"""The lower fraction of the image in which the road plane is estimated."""
MIN_ROAD_FRAC = 0.3
"""Minimum fraction of the static matches in the search region that must lie on the road."""
MAX_BELOW_FRAC = 0.4
"""Maximum fraction of the static matches that lie below the road. More show a slope or a wall."""
MAX_CLIMB = 0.1
"""The largest angle between the camera's motion and the road, in radians."""
MIN_ROAD_PX = 1.5
"""Minimum median parallax flow on the road. Less could be the noise of a stationary camera."""
CAMBER_FRAC = 0.02
"""Allowed deviation of the road from a plane, as a fraction of its parallax. 1 px is added to it."""
MAX_ROLL = 0.2
"""The largest slope of the horizon in the image."""
_MIN_POINTS = 50
_MAX_POINTS = 1500
_HYPOTHESES = 200
_SCALES_PX = (1.0,) * 5

type Plane = Float[np.ndarray, " 3"]
"""The coefficients of a plane's parallax a x + b y + c."""


class _Samples(NamedTuple):
    """The static matches that the road is fitted to, at their homogeneous pixels."""

    points: Float[np.ndarray, "N 3"]
    parallax: Float[np.ndarray, " N"]
    px_per_unit: Float[np.ndarray, " N"]


def static_matches(pixels: Positions, camera: ParallaxModel, matches: Positions) -> tuple[Map, Map, Region]:
    """Return the parallax of matches, its flow per unit, and where they lie on their epipolar lines."""
    parallax, px_per_unit = camera.parallax(matches)
    on_line = length(camera.targets(parallax) - matches) < 1 + 0.02 * length(matches - pixels)
    return parallax, px_per_unit, on_line


def find_road(
    pair: ImagePair,
    camera: ParallaxModel,
    matches: Positions,
    voters: Region,
    max_below_frac: float = MAX_BELOW_FRAC,
) -> Map | None:
    """Return the parallax of the road's plane at every point, or None if there is no road.

    The road is the level plane with its horizon in the image that explains most of the lower part of the
    image. Its parallax is negative above the horizon.
    """
    top = round((1 - LOWER_FRAC) * len(voters))
    step = max(1, round((voters[top:].sum() / _MAX_POINTS) ** 0.5))
    samples = _sample(pair, camera, matches, voters, np.s_[top::step, ::step])
    plane = _propose_plane(samples, camera, pair.size) if len(samples.points) >= _MIN_POINTS else None
    if plane is None:
        return None
    plane = _refine_plane(samples, plane)
    if not _is_acceptable(samples, plane, pair):
        return None
    road: Map = transform(plane[None], pair.pixels)[0]
    points, parallax, px_per_unit = _sample(pair, camera, matches, voters & (road > 0), np.s_[::3, ::3])
    is_below = parallax < 0.9 * (points @ plane) - 1 / px_per_unit
    return road if is_below.sum() < max_below_frac * max(len(points), 1) else None


def _sample(pair: ImagePair, camera: ParallaxModel, matches: Positions, use: Region, grid: Box) -> _Samples:
    pixels = pair.pixels[:, *grid]
    parallax, px_per_unit, on_line = static_matches(pixels, camera.at(*grid), matches[:, *grid])
    x, y, values, scale = (array[use[grid] & on_line] for array in (*pixels, parallax, px_per_unit))
    return _Samples(to_homogeneous(np.c_[x, y]), values, scale)


def _propose_plane(samples: _Samples, camera: ParallaxModel, size: tuple[int, int]) -> Plane | None:
    """Find a level plane along the camera's path by RANSAC, with an L1 loss that is truncated at 1 px."""
    points, parallax, px_per_unit = samples
    triples = np.random.default_rng(0).integers(len(points), size=(_HYPOTHESES, 3))
    planes = (np.linalg.pinv(points[triples]) @ parallax[triples][..., None])[..., 0]
    height, width = size
    normals = np.c_[planes[:, :2] * 0.6 * width, planes @ [width / 2, height / 2, 1]]  # For a typical lens.
    is_along = np.abs(planes @ camera.epipole) < MAX_CLIMB * np.linalg.norm(normals, axis=1)
    planes = planes[_could_be_road(planes, width) & is_along]
    if len(planes) == 0:
        return None
    # One product of all planes would wake the threads of BLAS, which then spin beside the next stages.
    on_planes = (planes[:, None] @ points.T.copy())[:, 0]
    costs = np.minimum(np.abs(on_planes - parallax) * px_per_unit, 1).sum(axis=1)
    return np.asarray(planes[costs.argmin()])


def _refine_plane(samples: _Samples, plane: Plane) -> Plane:
    """Minimize the robust loss of the plane's errors in pixels."""
    px_per_unit = samples.px_per_unit[:, None].astype(float)
    rows = (samples.points * px_per_unit)[:, None]
    wanted = samples.parallax[:, None] * px_per_unit
    return fit_robustly(rows, wanted, plane, _SCALES_PX, RobustLoss.GEMAN_MCCLURE, ridge=0.0)[0]


def _is_acceptable(samples: _Samples, plane: Plane, pair: ImagePair) -> bool:
    """Return whether a plane is level, holds enough of the matches, and moves by more than noise."""
    if not np.isfinite(plane).all() or not _could_be_road(plane[None], pair.size[1])[0]:
        return False
    points, parallax, px_per_unit = samples
    on_plane = np.abs(points @ plane - parallax) < 1 / px_per_unit + CAMBER_FRAC * parallax
    if on_plane.mean() < MIN_ROAD_FRAC:
        return False
    return bool(np.median((parallax * px_per_unit)[on_plane]) > MIN_ROAD_PX)


def _could_be_road(planes: Float[np.ndarray, "N 3"], width: int) -> Bool[np.ndarray, " N"]:
    """Return True for the planes (a x + b y + c) that are level and have their horizon in the image."""
    is_level = MAX_ROLL * planes[:, 1] > np.abs(planes[:, 0])
    return np.asarray(is_level & (planes @ [width / 2, 0, 1] < 0))
