"""The test of whether a flow lags behind the road's."""

import numpy as np

from semraft.inference.estimator.scene.correspondence.matching import Positions, Region, length

LAG_PX, LAG_FRAC = 4.0, 0.3
"""Lagging flows lie in a circle through zero around this fraction of the road's flow, with this margin."""


def is_lagging(flow: Positions, road_flow: Positions) -> Region:
    """Return the points whose flow is much shorter than the road's, as on a car that keeps its distance.

    Dirt, compression blocks and the streaks along a lane also match at such a flow.
    """
    return np.asarray(length(flow - LAG_FRAC * road_flow) < LAG_PX + LAG_FRAC * length(road_flow))
