"""Detection of the road's plane."""

import numpy as np
from jaxtyping import Bool, Float

from semraft.scene.camera import Camera
from semraft.scene.matching import ImagePair, Map, Positions, Region, length, transform

LOWER_FRAC = 0.4
"""The lower fraction of the image in which the road plane is estimated."""
MIN_ROAD_FRAC = 0.35
"""Minimum fraction of the static matches in the search region that must lie on the road."""
MIN_ROAD_PX = 1.5
"""Minimum median parallax flow on the road. Less could be the noise of a standing camera."""
CAMBER_FRAC = 0.02
"""Allowed deviation of the road from a plane, as a fraction of its parallax. 1 px is added to it."""
MAX_ROLL = 0.2
"""The largest slope of the horizon in the image."""
_MIN_POINTS, _MAX_POINTS, _HYPOTHESES = 50, 1500, 200


def static_matches(pixels: Positions, camera: Camera, matches: Positions) -> tuple[Map, Map, Region]:
    """Return the parallax of matches, its flow per unit, and where they lie on their epipolar lines."""
    parallax, px_per_unit = camera.parallax(matches)
    on_line = length(camera.targets(parallax) - matches) < 1 + 0.02 * length(matches - pixels)
    return parallax, px_per_unit, on_line


def find_road(pair: ImagePair, camera: Camera, matches: Positions, voters: Region) -> Map | None:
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
    planes = planes[_could_be_road(planes, pair.size[1])]
    if len(planes) == 0:
        return None
    plane = planes[np.minimum(np.abs(planes @ points.T - values) * scale, 1).sum(axis=1).argmin()]
    for _ in range(5):
        weights = scale / (1 + ((points @ plane - values) * scale) ** 2)
        plane = np.linalg.lstsq(points * weights[:, None], values * weights, rcond=None)[0]
    on_plane = np.abs(points @ plane - values) < 1 / scale + CAMBER_FRAC * values
    if on_plane.mean() < MIN_ROAD_FRAC or not _could_be_road(plane[None], pair.size[1])[0]:
        return None
    if np.median((values * scale)[on_plane]) < MIN_ROAD_PX:
        return None
    return np.asarray(transform(plane[None], pair.pixels)[0])


def _could_be_road(planes: Float[np.ndarray, "N 3"], width: int) -> Bool[np.ndarray, " N"]:
    """Return True for the planes (a x + b y + c) that are level and have their horizon in the image."""
    is_level = MAX_ROLL * planes[:, 1] > np.abs(planes[:, 0])
    return np.asarray(is_level & (planes @ [width / 2, 0, 1] < 0))
