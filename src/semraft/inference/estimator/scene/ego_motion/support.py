"""The evidence in favor of a drive, which single pairs and videos both need before they get a road.

A street passes the camera on both sides of its heading. One car before a fixed camera passes only on one.
"""

import numpy as np

from semraft.inference.estimator.scene.correspondence.matching import Positions, Region, length
from semraft.inference.estimator.scene.ego_motion.camera import ParallaxModel
from semraft.inference.estimator.scene.ego_motion.road import static_matches
from semraft.inference.estimator.scene.ego_motion.two_view import MIN_FLOWING_PX

AHEAD_FRAC = 0.1
"""The scenery within this fraction of the width around the heading hardly moves in a drive."""
TURN_PARALLAX_PX = 2.0
"""The inner side of a turn flows toward the heading. Its matches count with this much parallax."""


def find_outward(camera: ParallaxModel, pixels: Positions) -> Positions:
    """Return the vector from the heading of a camera that looks along its path to each pixel."""
    return np.asarray(pixels - (camera.epipole[:2] / camera.epipole[2])[:, None, None])


def count_support(
    camera: ParallaxModel, pixels: Positions, targets: Positions, use: Region, width: int
) -> int:
    """Count the matches in `use` that pass a camera as static points do, on the side that has fewer."""
    outward = find_outward(camera, pixels)
    parallax, px_per_unit, on_line = static_matches(pixels, camera, targets)
    passes = use & on_line & (length(outward) > AHEAD_FRAC * width)
    flow = targets - pixels
    is_outward = (flow * outward).sum(axis=0) * camera.epipole[2] < 0  # It is inward for a rear camera.
    passes &= (length(flow) > MIN_FLOWING_PX) & (is_outward | (parallax * px_per_unit > TURN_PARALLAX_PX))
    return int(min(np.count_nonzero(passes & side) for side in (outward[0] < 0, outward[0] > 0)))
