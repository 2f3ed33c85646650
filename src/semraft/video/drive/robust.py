"""Robust solution of linear equations with outliers."""

import numpy as np
from jaxtyping import Float

from semraft.inference.scene.kernels.fitting_numba import fit_reweighted


def fit_robustly(
    rows: Float[np.ndarray, "N K M"],
    wanted: Float[np.ndarray, "N K"],
    start: Float[np.ndarray, " M"],
    scales: tuple[float, ...],
    power: int = 2,
    ridge: float = 1.0,
) -> tuple[Float[np.ndarray, " M"], Float[np.ndarray, " N"]]:
    """Solve `rows @ x = wanted` with `fit_reweighted`, and return x and each group's squared residual."""
    equations = np.empty((*wanted.shape, len(start) + 1))
    equations[..., :-1] = rows
    equations[..., -1] = wanted
    solution = np.array(start, float)
    residuals = np.empty(len(rows))
    fit_reweighted(equations, np.array(scales, float), power, ridge, solution, residuals)
    return solution, residuals
