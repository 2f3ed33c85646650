"""The tests of whether a static scene can have a given flow, or imitate it."""

import numpy as np

from semraft.inference.estimator.scene.correspondence.matching import (
    EVERYWHERE,
    ImagePair,
    Positions,
    Region,
    length,
)
from semraft.inference.estimator.scene.ego_motion.two_view import TwoView
from semraft.sample.geometry.bars import Box

MOVING_PX = 1.0
"""Minimum distance of moving flow from any static flow."""
MOVING_FRAC = 0.03
"""The fraction of the flow's length that is added to that distance."""
FOOT_FRAC = 0.2
"""Maximum relative difference between the parallax of a static object and of the road below it."""


def is_not_static(pair: ImagePair, geometry: TwoView, targets: Positions, box: Box = EVERYWHERE) -> Region:
    """Return the points of a box whose flow is off its epipolar line, or would put them below the road."""
    camera = geometry.camera.at(*box)
    road = geometry.road
    lowest = 0 if road is None else (1 - FOOT_FRAC) * road[box].clip(0)
    nearest = camera.targets(np.maximum(camera.parallax(targets)[0], lowest))
    tolerance_px = MOVING_PX + MOVING_FRAC * length(targets - pair.pixels[:, *box])
    return np.asarray(length(targets - nearest) > tolerance_px)
