"""The road that a single pair makes likely, for a pair whose speed is not known.

One pair seldom proves a speed, so this road is only a candidate. `estimator/lost_road.py` decides on it.
"""

from collections.abc import Iterator

import numpy as np

from semraft.inference.estimator.camera import speed
from semraft.inference.estimator.camera.exposure import Exposure
from semraft.inference.estimator.camera.measurements import Measurements, measure_pair
from semraft.inference.estimator.camera.odometry import Prior
from semraft.inference.estimator.camera.road import LEVELS, Tilt, ground_axes
from semraft.inference.estimator.camera.scenery import Scenery
from semraft.inference.estimator.hints import RoadMotion
from semraft.inference.estimator.scene.correspondence.corners import GrayPair

AHEAD_STD = 0.05
"""The standard deviation of a front camera's heading around its optical axis, in radians."""


def find_likely_road(
    pair: GrayPair, measured: Measurements, tilt: Tilt, exposure: Exposure | None, distance_m: float
) -> RoadMotion | None:
    """Return the road whose patches match best, or None if none matches better than chance.

    The corners of one pair confuse a turn with a heading, so a camera that looks ahead is tried too.
    """
    prior = Prior(np.array([0, 0, 1.0]), AHEAD_STD, distance_m, may_reverse=True)
    ahead = measure_pair(pair, prior, tilt, exposure, speed.Belief(), Scenery())
    rated = [rating for rival in (measured, ahead) for rating in _rate_best_road(rival, tilt, pair.step_s)]
    return max(rated, key=lambda rating: rating[0])[1] if rated else None


def _rate_best_road(measured: Measurements, tilt: Tilt, step_s: float) -> Iterator[tuple[float, RoadMotion]]:
    best = int(measured.evidence.argmax())
    if measured.road is not None and measured.evidence[best] > 0:
        level = float(LEVELS[best])
        down = ground_axes(measured.camera, tilt.corrected(measured.road, level, step_s))[:, 2]
        support = measured.road.log_likelihood()
        yield float(support[best] - np.median(support)), RoadMotion(measured.camera, level * down)
