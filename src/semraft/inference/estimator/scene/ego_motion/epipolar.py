"""The robust fit of a fundamental matrix to matched rays."""

from typing import NamedTuple

import numpy as np
from jaxtyping import Float

from semraft.inference.estimator.scene.ego_motion.robust import geman_mcclure_loss, geman_mcclure_weight
from semraft.sample.geometry.matrix import Matrix

type Rays = Float[np.ndarray, "3 N"]
type Matrices = Float[np.ndarray, "_ 3 3"]

LINE_PX = 0.5
"""Maximum Sampson distance of an inlier of the fundamental matrix."""
HYPOTHESES = 200
"""The number of samples in a round of RANSAC."""
MAX_ROUNDS = 8
"""The budget is limited, unlike in OpenCV's MAGSAC, which can take a minute for a stationary camera."""
CLEAN_SAMPLES = 3
"""The rounds end once this many samples without an outlier are expected."""
_SAMPLE_SIZE = 8
_REFINED = 4
"""Several hypotheses are refined, because the best fit to eight noisy points may lead to a local minimum."""


class EpipolarFit(NamedTuple):
    """A fundamental matrix of rays, and how well it explains their matches."""

    matrix: Matrix
    inlier_frac: float
    cost: float
    """The mean robust loss, from 0 to 1."""


def rate_distances(matrix: Matrix, distances: Float[np.ndarray, " N"]) -> EpipolarFit:
    """Describe a matrix by the Sampson distances of the matches, in units of an inlier's limit."""
    return EpipolarFit(matrix, float(np.mean(distances < 1)), float(geman_mcclure_loss(distances**2).mean()))


def fit_fundamental(first: Rays, second: Rays, tolerance: float, guess: Matrix | None = None) -> EpipolarFit:
    """Fit the fundamental matrix by RANSAC and reweighted least squares. Fewer inliers get more samples."""
    equations = (second[:, None] * first[None]).reshape(9, -1).T
    step = max(1, len(equations) // 300)
    some = first[:, ::step], second[:, ::step]
    kept = np.zeros((0, 3, 3)) if guess is None else guess[None]
    # A good initial guess needs no other hypotheses, and fewer iterations.
    if len(kept) and np.median(sampson_distances(kept, *some)[0]) < 2 * tolerance:
        return _refine(kept, first, second, equations, tolerance, iterations=5)
    rng = np.random.default_rng(0)
    for rounds in range(1, MAX_ROUNDS + 1):
        samples = equations[rng.integers(len(equations), size=(HYPOTHESES, _SAMPLE_SIZE))]
        matrices = with_rank_two(np.linalg.qr(samples.transpose(0, 2, 1), "complete")[0][..., -1])
        costs = np.minimum(sampson_distances(matrices, *some)[0], 2 * tolerance).sum(axis=1)
        best = matrices[np.argsort(costs, kind="stable")[: _REFINED - len(kept)]]
        fit = _refine(np.concatenate([kept, best]), first, second, equations, tolerance, iterations=10)
        if rounds * HYPOTHESES * fit.inlier_frac**_SAMPLE_SIZE > CLEAN_SAMPLES:
            break
        kept = fit.matrix[None]
    return fit


def _refine(
    matrices: Matrices, first: Rays, second: Rays, equations: np.ndarray, tolerance: float, iterations: int
) -> EpipolarFit:
    """Refine each matrix, and return the step with the lowest cost, which a projection may raise."""
    fits = []
    for remaining in range(iterations, -1, -1):
        distances, norms = sampson_distances(matrices, first, second)
        distances /= tolerance
        best = geman_mcclure_loss(distances**2).sum(axis=1).argmin()
        fits.append(rate_distances(matrices[best], distances[best]))
        if remaining:
            weights = geman_mcclure_weight(distances**2) / norms**2
            matrices = with_rank_two(np.linalg.eigh((equations.T * weights[:, None]) @ equations)[1][..., 0])
    return min(fits, key=lambda fit: fit.cost)


def with_rank_two(entries: Float[np.ndarray, "M 9"]) -> Float[np.ndarray, "M 3 3"]:
    """Return the nearest singular matrices."""
    left, values, right = np.linalg.svd(entries.reshape(-1, 3, 3))
    values[:, 2] = 0
    return np.asarray((left * values[:, None]) @ right)


def sampson_distances(
    matrices: Float[np.ndarray, "M 3 3"], first: Rays, second: Rays
) -> tuple[Float[np.ndarray, "M N"], Float[np.ndarray, "M N"]]:
    """Compute the Sampson distance of each match for each fundamental matrix, and its normalizing factor."""
    lines2 = (matrices.reshape(-1, 3) @ first).reshape(len(matrices), 3, -1)
    lines1 = (matrices[..., :2].transpose(0, 2, 1).reshape(-1, 3) @ second).reshape(len(matrices), 2, -1)
    norms = np.sqrt(lines2[:, 0] ** 2 + lines2[:, 1] ** 2 + lines1[:, 0] ** 2 + lines1[:, 1] ** 2 + 1e-30)
    return np.abs(np.einsum("mkn,kn->mn", lines2, second)) / norms, norms
