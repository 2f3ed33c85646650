"""Numba kernels that fit a plane to the weighted neighbors of each pixel."""

import numpy as np

from semraft.ops.kernels.compiled import expanded, kernel

MOMENTS = 5
"""The ten products of two of 1, x, y and the value form two groups of this size, for two cores."""
RIDGE = 0.1
"""Added to the variance of the positions, so that a single point or a line also gives a plane."""
EPIPOLE_RADIUS = 10.0
"""The distance from the epipole within which its prior fades, because the slope would be unbounded."""


@kernel
def weighted_moments(start, stop, values, weights, moments):
    """Write the weighted products of 1, x, y and the value (`2 h w MOMENTS`), in a range of rows."""
    for y in range(start, stop):
        for x in range(values.shape[1]):
            weight = np.float64(weights[y, x])
            value = values[y, x]
            low, high = moments[0, y, x], moments[1, y, x]
            low[0], low[1], low[2], low[3] = weight, weight * x, weight * y, weight * value
            high[0], high[1], high[2] = low[1] * x, low[1] * y, low[2] * y
            high[3], high[4], low[4] = low[1] * value, low[2] * value, low[3] * value


@kernel
def planes_of_moments(start, stop, moments, priors, wanted, fit):
    """Solve for each wanted pixel's least-squares plane from its moment sums, and write its value there.

    Two priors act on the slope. The plane should be 0 at the homogeneous point `epipole`, with a weight of
    `along_path` times the mean squared residual of the plane without priors. If its centroid lies above
    `ground`, it should also be constant along y, with the weight `upright`.
    """
    epipole, along_path, ground, upright = priors
    height, width = fit.shape
    for y in range(start, stop):
        for x in range(width):
            if not wanted[y, x]:
                continue
            low, high = moments[0, y, x], moments[1, y, x]
            scale = 1 / (low[0] + 1e-300)
            mean_x, mean_y, mean = low[1] * scale, low[2] * scale, low[3] * scale
            xx, yy = high[0] * scale - mean_x**2 + RIDGE, high[2] * scale - mean_y**2 + RIDGE
            xy = high[1] * scale - mean_x * mean_y
            vx, vy = high[3] * scale - mean * mean_x, high[4] * scale - mean * mean_y
            slope_x, slope_y = _solve_slopes(xx, xy, yy, vx, vy)
            scatter = max(low[4] * scale - mean**2 - slope_x * vx - slope_y * vy, 0.0)

            if mean > ground[min(np.uint32(mean_y), height - 1), min(np.uint32(mean_x), width - 1)]:
                yy += upright
            # The epipole is one more point. Its offset is not divided by z, which is 0 in a side view.
            dx, dy = mean_x * epipole[2] - epipole[0], mean_y * epipole[2] - epipole[1]
            rise = mean * epipole[2]
            weight = along_path[y, x] * scatter / (dx * dx + dy * dy + (EPIPOLE_RADIUS * epipole[2]) ** 2)
            xx += weight * dx * dx
            xy += weight * dx * dy
            yy += weight * dy * dy
            slope_x, slope_y = _solve_slopes(xx, xy, yy, vx + weight * dx * rise, vy + weight * dy * rise)
            fit[y, x] = mean + slope_x * (x - mean_x) + slope_y * (y - mean_y)


@expanded
def _solve_slopes(xx, xy, yy, vx, vy):
    """Solve the normal equations, given the covariances of x, y and the value."""
    scale = 1 / (xx * yy - xy * xy)
    return (vx * yy - vy * xy) * scale, (vy * xx - vx * xy) * scale
