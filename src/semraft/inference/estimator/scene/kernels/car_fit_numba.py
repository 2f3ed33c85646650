"""The robust Gauss-Newton iteration for a car's state, which `cars.fit` describes."""

import math

import numpy as np

from semraft.inference.estimator.scene.cars.car_state import SIZE
from semraft.inference.estimator.scene.kernels.car_view_numba import (
    Faces,
    measure_gaps,
    move_surface,
    place_car,
)
from semraft.ops.kernels.compiled import kernel

type Arrays = tuple[np.ndarray, ...]
type Terms = tuple[Faces, np.ndarray, Arrays, Arrays]
"""The faces, the projection, the outline and the matches."""

MAX_STEP_STDS = 2.0
"""No entry changes by more than this multiple of its prior's standard deviation in one step."""
MAX_STRIDE = 1.7
"""Reweighted steps are too short, so they are lengthened by up to this factor while the cost falls."""
BEHIND_WEIGHT = 0.5
"""The weight of a match that lies behind the surface, as reflections and things behind glass do."""
MIN_GAIN = 0.02
"""The iteration ends if the cost falls by less than this."""


@kernel
def _linearize(state: np.ndarray, terms: Terms) -> tuple[float, np.ndarray]:
    """Return the Cauchy cost, and the reweighted derivatives with the residuals as their last row."""
    faces, projection, outline, matches = terms
    placed = place_car(state, faces, projection)
    outline_rays, precisions, outline_weights = outline
    rays, wanted, whitening, weights = matches
    groups, count = len(outline_weights), len(weights)
    rows = np.empty((SIZE + 1, groups + 2 * count), np.float32)
    cost = 0.0

    gaps, slopes = measure_gaps(placed, faces, outline_rays)
    members = len(gaps) // groups
    for group in range(groups):
        ray = group * members
        for other in range(ray, ray + members):
            if gaps[other] < gaps[ray]:
                ray = other
        precision = precisions[1 if gaps[ray] > 0 else 0, group]
        squared = (gaps[ray] * precision) ** 2
        cost += outline_weights[group] * math.log(1 + squared) / 2
        factor = precision * math.sqrt(outline_weights[group] / (1 + squared))
        rows[SIZE, group] = factor * gaps[ray]
        for entry in range(SIZE):
            rows[entry, group] = factor * slopes[entry, ray]
    if count == 0:
        return cost, rows

    targets, derivatives = move_surface(placed, faces, rays)[:2]
    factors = np.empty((2, count), np.float32)
    for ray in range(count):
        x, y = targets[0, ray] - wanted[0, ray], targets[1, ray] - wanted[1, ray]
        first = whitening[0, 0, ray] * x + whitening[0, 1, ray] * y
        second = whitening[1, 0, ray] * x + whitening[1, 1, ray] * y
        share = BEHIND_WEIGHT if first < 0 else 1.0
        across = 1 + second * second
        both = across + first * first
        cost += weights[ray] * (share * math.log(both) + (1 - share) * math.log(across)) / 2
        factors[0, ray] = math.sqrt(weights[ray] * share / both)
        factors[1, ray] = math.sqrt(weights[ray] * (share / both + (1 - share) / across))
        rows[SIZE, groups + ray] = factors[0, ray] * first
        rows[SIZE, groups + count + ray] = factors[1, ray] * second
    for entry in range(SIZE):
        for axis in range(2):
            row = rows[entry, groups + axis * count :]
            for ray in range(count):
                of_x = whitening[axis, 0, ray] * derivatives[0, entry, ray]
                row[ray] = factors[axis, ray] * (of_x + whitening[axis, 1, ray] * derivatives[1, entry, ray])
    return cost, rows


@kernel
def _solve_step(rows: np.ndarray, offsets: np.ndarray, std: np.ndarray, lower: np.ndarray) -> np.ndarray:
    """Solve the normal equations in units of `std`, and store their Cholesky factor in `lower`."""
    step = np.empty(SIZE)
    for row in range(SIZE + 1):  # The last row is the right-hand side, which the same loop substitutes.
        out = step if row == SIZE else lower[row]
        for column in range(min(row + 1, SIZE)):
            total = 0.0
            for index in range(rows.shape[1]):
                total += np.float64(rows[row, index]) * rows[column, index]
            total *= std[column]
            total = total + offsets[column] if row == SIZE else total * std[row] + (row == column)
            for earlier in range(column):
                total -= out[earlier] * lower[column, earlier]
            out[column] = math.sqrt(total) if row == column else total / lower[column, column]
    for row in range(SIZE - 1, -1, -1):
        for later in range(row + 1, SIZE):
            step[row] -= lower[later, row] * step[later]
        step[row] /= lower[row, row]
    return step


@kernel
def fit_state(
    state: np.ndarray, mean: np.ndarray, std: np.ndarray, terms: Terms, iterations: int, lower: np.ndarray
) -> float:
    """Improve a state in place, under a Gaussian prior, and return its cost.

    `lower` gets the Cholesky factor of the cost's Hessian, in units of `std`.
    """
    trial = np.empty(SIZE)
    offsets = np.empty(SIZE)
    step = np.zeros(SIZE)
    least = np.inf
    stride = 1.0
    for _ in range(iterations + 1):
        longest = MAX_STEP_STDS
        for entry in range(SIZE):
            longest = max(longest, abs(step[entry]))
        prior = 0.0
        for entry in range(SIZE):
            trial[entry] = state[entry] - stride * MAX_STEP_STDS / longest * step[entry] * std[entry]
            offsets[entry] = (trial[entry] - mean[entry]) / std[entry]
            prior += offsets[entry] ** 2 / 2
        cost, rows = _linearize(trial, terms)
        gain = least - cost - prior
        if not gain > 0:
            stride /= 3
            continue
        least = cost + prior
        for entry in range(SIZE):
            state[entry] = trial[entry]
        step = _solve_step(rows, offsets, std, lower)
        stride = min(1.4 * stride, MAX_STRIDE)
        if gain < MIN_GAIN:
            break
    return least
