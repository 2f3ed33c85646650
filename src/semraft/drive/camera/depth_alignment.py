"""Conversion of a propagated inverse depth to the units of the next pair.

The factor is the ratio of the speeds. A plane is added, which absorbs the errors of both rotations. Under a
barrel distortion that nobody has corrected, a point seems to recede as it moves outward. A last term allows
for that, if it fits clearly better.
"""

import numpy as np
from jaxtyping import Float

from semraft.drive.scene.correspondence.matching import Map, Positions, Region
from semraft.drive.scene.ego_motion.robust import RobustLoss, fit_robustly

MIN_AGREEING_FRAC = 0.6
"""The minimum fraction of the points matched in both pairs whose depths agree."""
MAX_BARREL_COST_FRAC = 0.95
"""The distortion's term must lower the cost to this fraction, because it is extrapolated to the corners."""
MAX_DISTORTION = 2.0
"""The limit on that term's coefficient. A lens of 120 degrees has about 0.8."""
_SCALES = 8, 4, 2, 1, 0.5, 0.5
_COST_SCALE = 0.25


def align_depth(carried: Map, depth: Map, tolerance: Map, pixels: Positions, both: Region) -> Map | None:
    """Fit the propagated depth to a pair's depth on the points of `both`. Return None if they disagree."""
    samples = np.flatnonzero(both)[:: 1 + both.sum() // 2000]
    if len(samples) < 100:
        return None
    x, y = (2 * pixels - pixels[:, -1:, -1:]) / np.float32(max(both.shape))
    terms = np.stack([carried, x, y, np.ones_like(depth), -carried * carried * (x * x + y * y)])
    limits = tolerance.ravel()[samples, None].astype(float)
    rows = (terms.reshape(len(terms), -1)[:, samples].T / limits)[:, None]
    wanted = depth.ravel()[samples, None] / limits

    factors, squares = fit_robustly(rows[..., :4], wanted, np.eye(4)[0], _SCALES, RobustLoss.CAUCHY, 1e-3)
    barrel_factors, barrel_squares = fit_robustly(
        rows, wanted, np.r_[factors, 0], _SCALES[-3:], RobustLoss.CAUCHY, 1e-3
    )
    is_barrel = 0 < barrel_factors[4] < MAX_DISTORTION * barrel_factors[0] ** 2
    if is_barrel and _total_cost(barrel_squares) < MAX_BARREL_COST_FRAC * _total_cost(squares):
        factors, squares = barrel_factors, barrel_squares
    if (squares < 1).mean() < MIN_AGREEING_FRAC or not 0.2 < factors[0] < 5:
        return None
    return np.asarray(np.tensordot(factors.astype(np.float32), terms[: len(factors)], 1))


def _total_cost(squares: Float[np.ndarray, " _"]) -> float:
    return float(np.log1p(squares / _COST_SCALE**2).sum())
