"""The robust losses of the geometric fits, and the solution of linear equations with outliers.

Each loss is a function of s, the squared residual in units of the loss's scale. Its weight is its derivative
by s, with which reweighted least squares multiplies the squared residual.
"""

from enum import Enum

import numpy as np
from jaxtyping import Float

from semraft.inference.estimator.scene.kernels.fitting_numba import fit_reweighted


class RobustLoss(Enum):
    """A loss of `fit_robustly`. Its value is the power of 1 / (1 + s) that gives its weight."""

    CAUCHY = 1
    GEMAN_MCCLURE = 2


def cauchy_weight(squared: Float[np.ndarray, "*shape"]) -> Float[np.ndarray, "*shape"]:
    """Return the weight of the Cauchy loss log(1 + s), under which an outlier keeps a little influence."""
    return np.asarray(1 / (1 + squared))


def geman_mcclure_loss(squared: Float[np.ndarray, "*shape"]) -> Float[np.ndarray, "*shape"]:
    """Return the Geman-McClure loss, which approaches 1 for an outlier."""
    return np.asarray(squared / (1 + squared))


def geman_mcclure_weight(squared: Float[np.ndarray, "*shape"]) -> Float[np.ndarray, "*shape"]:
    """Return the weight of the Geman-McClure loss s / (1 + s), which ignores gross outliers."""
    return np.asarray(1 / (1 + squared) ** 2)


def fit_robustly(
    rows: Float[np.ndarray, "N K M"],
    wanted: Float[np.ndarray, "N K"],
    start: Float[np.ndarray, " M"],
    scales: tuple[float, ...],
    loss: RobustLoss,
    ridge: float = 1.0,
) -> tuple[Float[np.ndarray, " M"], Float[np.ndarray, " N"]]:
    """Solve `rows @ x = wanted` by reweighted least squares, and return x and each group's squared residual.

    The K equations of a group share one weight. There is one iteration for each of `scales`. `ridge` pulls x
    toward 0, and without it, equations that do not determine x may give NaN.
    """
    equations = np.empty((*wanted.shape, len(start) + 1))
    equations[..., :-1] = rows
    equations[..., -1] = wanted
    solution = np.array(start, float)
    residuals = np.empty(len(rows))
    fit_reweighted(equations, np.array(scales, float), loss.value, ridge, solution, residuals)
    return solution, residuals
