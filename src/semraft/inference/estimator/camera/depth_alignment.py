"""Conversion of a propagated inverse depth to the units of the next pair.

The factor is the ratio of the speeds. A plane is added, which absorbs the errors of both rotations.
"""

import numpy as np

from semraft.inference.estimator.scene.correspondence.matching import Map, Positions, Region
from semraft.inference.estimator.scene.ego_motion.robust import RobustLoss, fit_robustly

MIN_AGREEING_FRAC = 0.6
"""The minimum fraction of the points matched in both pairs whose depths agree."""
_SCALES = 8, 4, 2, 1, 0.5, 0.5


def align_depth(carried: Map, depth: Map, tolerance: Map, pixels: Positions, both: Region) -> Map | None:
    """Fit the propagated depth to a pair's depth on the points of `both`. Return None if they disagree."""
    samples = np.flatnonzero(both)[:: 1 + both.sum() // 2000]
    if len(samples) < 100:
        return None
    x, y = (2 * pixels - pixels[:, -1:, -1:]) / np.float32(max(both.shape))
    terms = np.stack([carried, x, y, np.ones_like(depth)])
    limits = tolerance.ravel()[samples, None].astype(float)
    rows = (terms.reshape(len(terms), -1)[:, samples].T / limits)[:, None]
    wanted = depth.ravel()[samples, None] / limits

    factors, squares = fit_robustly(rows, wanted, np.eye(4)[0], _SCALES, RobustLoss.CAUCHY, 1e-3)
    if (squares < 1).mean() < MIN_AGREEING_FRAC or not 0.2 < factors[0] < 5:
        return None
    return np.asarray(np.tensordot(factors.astype(np.float32), terms, 1))
