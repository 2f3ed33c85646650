"""The surfaces above the horizon that are nearer than the sky.

A blank wall matches at infinite depth as well as at its own, so the images cannot tell it from the sky.
"""

import numpy as np

from semraft.inference.estimator.scene.choice.proposals import Proposals
from semraft.inference.estimator.scene.correspondence.matching import Region, length

WALL_PX = 3.0
"""The flow that the static scene has on a wall, beyond the flow at infinite depth."""
AGREE_FRAC = 0.3
"""The input flow agrees if it differs from the static scene by less than this fraction of that flow."""


def find_walls(proposals: Proposals) -> Region:
    """Return the points above the horizon where the input flow and the static scene agree on a surface."""
    road = proposals.geometry.road
    if road is None:
        return np.zeros(proposals.matched.shape, bool)
    input_targets, _, static, at_infinity, *_ = proposals.candidates
    apart_px = length(static - at_infinity)
    agree = length(input_targets - static) < AGREE_FRAC * apart_px
    return np.asarray((road <= 0) & (apart_px > WALL_PX) & agree)
