"""The shift of the rows that a vibrating camera with a rolling shutter causes.

Each row is exposed at its own time, so no single motion fits all matches. The rows of image 1 get a smooth
shift, which is fitted together with the fundamental matrix.
"""

from typing import NamedTuple

import numpy as np
from jaxtyping import Float

from semraft.inference.estimator.scene.ego_motion.epipolar import (
    LINE_PX,
    EpipolarFit,
    Rays,
    rate_distances,
    with_rank_two,
)
from semraft.inference.estimator.scene.ego_motion.robust import geman_mcclure_loss, geman_mcclure_weight
from semraft.sample.geometry.matrix import Matrix

DEGREE = 4
"""The degree of the polynomial, which follows about one period of a vibration."""
STIFFNESS = 1.0
"""The cost of a coefficient of 1 px, in the units in which an outlier costs 1."""
MAX_COST_FRAC = 0.75
"""The shift is used if it lowers the cost of the matches to this fraction. Traffic alone gains less."""
MIN_GAIN = 0.02
"""It must also lower their mean cost by this much, so that exact matches keep a rigid camera."""
MIN_SHIFT_PX = 0.25
"""The fit ends without a result if no coefficient reaches this size."""
_SCALES_PX = 2.0, 1.0, 1.0, LINE_PX, LINE_PX

type RowShift = Float[np.ndarray, "2 _"]
"""The coefficients of the shift in x and in y, in pixels."""


class _Residuals(NamedTuple):
    """The signed Sampson distances, and the shifted and scaled rays that give them."""

    distances_px: Float[np.ndarray, " N"]
    first: Rays
    second: Rays


class _Problem(NamedTuple):
    first: Rays
    second: Rays
    terms: Float[np.ndarray, "K N"]
    focal_px: float

    def measure(self, matrix: Matrix, shift: RowShift) -> _Residuals:
        first = self.first.copy()
        first[:2] += shift @ self.terms / self.focal_px
        normals = np.concatenate([matrix[:2] @ first, matrix.T[:2] @ self.second])
        second = self.second * (self.focal_px / np.sqrt((normals**2).sum(axis=0) + 1e-12))
        return _Residuals((second * (matrix @ first)).sum(axis=0), first, second)


def row_terms(rows: np.ndarray, height: int) -> Float[np.ndarray, "K N"]:
    """Evaluate the polynomials of the shift. The fundamental matrix already holds any linear shift."""
    return np.polynomial.legendre.legvander(2 * rows / height - 1, DEGREE).T[2:]


def fit_row_shift(
    first: Rays, second: Rays, terms: Float[np.ndarray, "K N"], focal_px: float, rigid: EpipolarFit
) -> tuple[EpipolarFit, RowShift | None]:
    """Refine a fit with a shift of the rows. Return it unchanged, and no shift, if that gains little."""
    problem = _Problem(first, second, terms, focal_px)
    matrix = rigid.matrix
    shift = np.zeros((2, len(terms)))
    measured = problem.measure(matrix, shift)
    for scale_px in _SCALES_PX:
        proposed = _take_step(problem, matrix, shift, measured, scale_px)
        after = problem.measure(*proposed)
        if _total_cost(after, proposed[1], scale_px) < _total_cost(measured, shift, scale_px):
            matrix, shift = proposed
            measured = after
        if np.abs(shift).max() < MIN_SHIFT_PX:
            return rigid, None
    fit = rate_distances(matrix, np.abs(measured.distances_px) / LINE_PX)
    is_better = fit.cost < min(MAX_COST_FRAC * rigid.cost, rigid.cost - MIN_GAIN)
    return (fit, shift) if is_better else (rigid, None)


def _total_cost(measured: _Residuals, shift: RowShift, scale_px: float) -> float:
    losses = geman_mcclure_loss((measured.distances_px / scale_px) ** 2)
    return float(losses.sum() + STIFFNESS * (shift**2).sum())


def _take_step(
    problem: _Problem, matrix: Matrix, shift: RowShift, measured: _Residuals, scale_px: float
) -> tuple[Matrix, RowShift]:
    """Take a Gauss-Newton step in the shift and in the seven directions that keep the matrix's rank."""
    distances_px, first, second = measured
    left, values, right = np.linalg.svd(matrix)
    by_matrix = ((left.T @ second)[:, None] * (right @ first)).reshape(9, -1)[1:8]
    by_shift = ((matrix.T[:2] @ second)[:, None] * problem.terms).reshape(shift.size, -1) / problem.focal_px
    slopes = np.concatenate([by_matrix, by_shift])
    weighted = slopes * geman_mcclure_weight((distances_px / scale_px) ** 2) / scale_px**2
    prior = np.r_[np.full(7, 1e-3), np.full(shift.size, STIFFNESS)]
    gradient = weighted @ distances_px + prior * np.r_[np.zeros(7), shift.ravel()]
    step = -np.linalg.lstsq(weighted @ slopes.T + np.diag(prior), gradient)[0]
    moved = left @ (np.diag(values) + np.r_[0, step[:7], 0].reshape(3, 3)) @ right
    return with_rank_two(moved.reshape(1, 9))[0], shift + step[7:].reshape(shift.shape)
