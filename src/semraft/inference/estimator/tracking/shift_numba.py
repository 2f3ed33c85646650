"""The Numba kernel that fits an object's shift to its matches."""

import numpy as np

from semraft.inference.estimator.scene.kernels.fitting_numba import fit_reweighted, solve
from semraft.ops.kernels.compiled import kernel

MAX_STDS = 3.0
"""A match agrees with a shift within this many standard deviations."""
ACROSS_FRAC = 0.01
"""The error across a match's flow, relative to its length."""


@kernel
def fit_shift(rays, ends, nearness, noise, relief, shift, normal, misses):
    """Fit a `shift` (3) to rotated `rays` (N, 3) and their `ends` (N, 2) by reweighted least squares.

    A point's own depth changes the length of its flow by the fraction `relief`, but not its direction. This
    adds to the `normal` matrix (3, 3), and writes the squared `misses` (N) in standard deviations.
    """
    count = len(rays)
    equations = np.empty((count, 2, 4))
    for at in range(count):
        flow_x = ends[at, 0] * rays[at, 2] - rays[at, 0]
        flow_y = ends[at, 1] * rays[at, 2] - rays[at, 1]
        length = np.hypot(flow_x, flow_y)
        x, y = (flow_x / length, flow_y / length) if length > 0 else (1.0, 0.0)
        for axis in range(2):
            spread = np.hypot(noise, length * (ACROSS_FRAC if axis else relief))
            equation = equations[at, axis]
            equation[0] = nearness[at] * x / spread
            equation[1] = nearness[at] * y / spread
            equation[2] = -equation[0] * ends[at, 0] - equation[1] * ends[at, 1]
            equation[3] = (x * flow_x + y * flow_y) / spread
            x, y = y, -x

    # Each pair of points gives a start, so that a minority on the background cannot pull the fit.
    least_cost = np.inf
    for at in range(count):
        system = np.eye(3, 4)
        _add_group(system, equations[at], 1.0)
        _add_group(system, equations[(at + count * 3 // 8 + 1) % count], 1.0)
        trial = solve(system)
        fit_reweighted(equations, np.empty(0), 2, 1.0, trial, misses)
        cost = np.minimum(misses, MAX_STDS**2).sum()
        if cost < least_cost:
            least_cost = cost
            shift[0], shift[1], shift[2] = trial
    fit_reweighted(equations, np.full(4, MAX_STDS), 2, 1.0, shift, misses)
    for at in range(count):
        _add_group(normal, equations[at], 1 / (1 + misses[at] / MAX_STDS**2) ** 2)


@kernel
def _add_group(system, group, weight):
    for equation in group:
        for row in range(system.shape[0]):
            for column in range(system.shape[1]):
                system[row, column] += weight * equation[row] * equation[column]
