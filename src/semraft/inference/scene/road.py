"""Detection of the road's plane."""

import numpy as np
from jaxtyping import Bool, Float

from semraft.inference.scene.camera import ParallaxModel
from semraft.inference.scene.matching import ImagePair, Map, Positions, Region, length, transform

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
    grid = np.s_[top::step, ::step]
    pixels = pair.pixels[:, *grid]
    parallax, px_per_unit, on_line = static_matches(pixels, camera.at(*grid), matches[:, *grid])
    x, y, values, scale = (array[voters[grid] & on_line] for array in (*pixels, parallax, px_per_unit))
    if len(values) < _MIN_POINTS:
        return None
    points = np.c_[x, y, np.ones(len(x))]
    triples = np.random.default_rng(0).integers(len(values), size=(_HYPOTHESES, 3))
    planes = (np.linalg.pinv(points[triples]) @ values[triples][..., None])[..., 0]
    height, width = pair.size
    normals = np.c_[planes[:, :2] * 0.6 * width, planes @ [width / 2, height / 2, 1]]  # For a typical lens.
    is_along = np.abs(planes @ camera.epipole) < MAX_CLIMB * np.linalg.norm(normals, axis=1)
    planes = planes[_could_be_road(planes, width) & is_along]
    if len(planes) == 0:
        return None
    plane = planes[np.minimum(np.abs(planes @ points.T - values) * scale, 1).sum(axis=1).argmin()]
    for _ in range(5):
        weights = scale / (1 + ((points @ plane - values) * scale) ** 2)
        plane = np.linalg.lstsq(points * weights[:, None], values * weights, rcond=None)[0]
    on_plane = np.abs(points @ plane - values) < 1 / scale + CAMBER_FRAC * values
    if on_plane.mean() < MIN_ROAD_FRAC or not _could_be_road(plane[None], width)[0]:
        return None
    road: Map = transform(plane[None], pair.pixels)[0]
    is_road = np.median((values * scale)[on_plane]) > MIN_ROAD_PX
    return road if is_road and _below_frac(pair, camera, matches, voters, road) < max_below_frac else None


def _below_frac(
    pair: ImagePair, camera: ParallaxModel, matches: Positions, voters: Region, road: Map
) -> float:
    grid = np.s_[::3, ::3]
    pixels = pair.pixels[:, *grid]
    targets = matches[:, *grid]
    parallax, px_per_unit, on_line = static_matches(pixels, camera.at(*grid), targets)
    use = voters[grid] & on_line & (road[grid] > 0)
    return float((use & (parallax < 0.9 * road[grid] - 1 / px_per_unit)).sum() / max(use.sum(), 1))


def _could_be_road(planes: Float[np.ndarray, "N 3"], width: int) -> Bool[np.ndarray, " N"]:
    """Return True for the planes (a x + b y + c) that are level and have their horizon in the image."""
    is_level = MAX_ROLL * planes[:, 1] > np.abs(planes[:, 0])
    return np.asarray(is_level & (planes @ [width / 2, 0, 1] < 0))
