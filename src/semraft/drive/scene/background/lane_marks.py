"""Detection of the road's plane from sparse marks, such as the ends of dashes.

On flat asphalt, most matches lie on the verge, and on lines along which the flow cannot be measured. They
give a plane that is too slow, or none. This search needs no matches: it tries level planes on the marks.
"""

import numpy as np
from jaxtyping import Float

from semraft.drive.scene.correspondence.matching import NEUTRAL_COST, ImagePair, Map, Region
from semraft.drive.scene.ego_motion.camera import ParallaxModel

LOWEST_HORIZON_FRAC = 0.8
"""The lowest row of the horizon, as a fraction of the image's height."""
MAX_MARKS_FRAC = 0.05
"""If more of the lanes has strong texture, the matches find the road, and the marks are mostly traffic."""
SLOWEST = 0.1
"""The shortest step that is tried without a matched road, as a fraction of the depth of the lowest row."""
PEAK_FRAC = 0.03
"""The loss of support at which a plane's weight in the mean of the best planes falls to 1/e."""
_MIN_MARKS = 50
_MAX_MARKS = 600


def find_marked_road(pair: ImagePair, camera: ParallaxModel, road: Map | None, marks: Region) -> Map | None:
    """Return the parallax of a level plane that matches clearly more `marks` than `road` does, or None."""
    height, width = pair.size
    x, y, z = camera.epipole
    if not (0 < x * z < width * z * z and 0 < y * z < LOWEST_HORIZON_FRAC * height * z * z):
        return None  # The camera does not look along the road, so the epipole does not give the horizon.
    level = (pair.pixels[1] - y / z) / (height - y / z)
    lanes = np.abs(pair.pixels[0] - x / z) < 4 * (pair.pixels[1] - y / z)
    some = np.flatnonzero(marks & lanes & (level > 0.1))
    if not _MIN_MARKS <= len(some) < MAX_MARKS_FRAC * lanes.sum():
        return None
    some = some[:: 1 + len(some) // _MAX_MARKS]

    slowest = SLOWEST if road is None else road[-1].mean()
    factors = slowest * np.geomspace(1, 4, 48, dtype=np.float32)
    support = _rate_planes(pair, camera, some, factors[:, None] * level.ravel()[some])
    chance = 1.1 * np.median(support)
    if 0.7 * support.max() <= chance:
        return None
    # An oncoming car also gives a peak, so a road that has support of its own is kept. Without a road,
    # support for the slowest plane shows that the marks are slower still.
    rival = slowest * level if road is None else road
    if _rate_planes(pair, camera, some, rival.ravel()[None, some].clip(0))[0] >= chance:
        return None
    return _refine_plane(pair, camera, some, factors[support.argmax()] * level)


def _refine_plane(pair: ImagePair, camera: ParallaxModel, indices: np.ndarray, plane: Map) -> Map:
    """Refine a plane's distance and its horizon, which the epipole gives only to a few pixels."""
    tilted = plane[-1].mean() - 2.5 * plane  # This turns the plane about the middle of the marks.
    grid = np.meshgrid(np.linspace(0.96, 1.04, 17), np.linspace(-0.03, 0.03, 13))
    changes = np.stack(grid, axis=-1).reshape(-1, 2).astype(np.float32)
    at_marks = np.stack([plane.ravel()[indices], tilted.ravel()[indices]])
    support = _rate_planes(pair, camera, indices, changes @ at_marks)
    weights = np.exp((support / support.max() - 1) / PEAK_FRAC)
    scale, tilt = np.average(changes, axis=0, weights=weights)
    return np.asarray(scale * plane + tilt * tilted, np.float32)


def _rate_planes(
    pair: ImagePair, camera: ParallaxModel, indices: np.ndarray, parallax: Float[np.ndarray, "planes N"]
) -> Float[np.ndarray, " planes"]:
    """Return how well the points with these flat indices on the half grid match under each plane."""
    far = camera.at_infinity.reshape(3, 1, -1)[..., indices].repeat(len(parallax), axis=1)
    targets = camera._replace(at_infinity=far).targets(parallax)
    points = pair.pixels.reshape(2, 1, -1)[..., indices].repeat(len(parallax), axis=1)
    return np.asarray((NEUTRAL_COST - pair.cost_of_points(points, targets)).clip(0).sum(axis=1))
