"""Numba kernels that fit a plane to the weighted neighbors of each pixel."""

import numpy as np

from semraft.ops.kernels.compiled import expanded, kernel

MOMENTS = 10
"""The number of products of two of 1, x, y and the value."""
RIDGE = 0.1
"""Added to the variance of the positions, so that a single point or a line also gives a plane."""
EPIPOLE_RADIUS = 10.0
"""The distance from the epipole within which its prior fades, because the slope would be unbounded."""


@kernel
def weighted_moments(values, weights, moments):
    """Write the weighted products of 1, x, y and the value (`h w MOMENTS`)."""
    for y in range(values.shape[0]):
        for x in range(values.shape[1]):
            weight = np.float64(weights[y, x])
            value = values[y, x]
            out = moments[y, x]
            out[0], out[1], out[2], out[3] = weight, weight * x, weight * y, weight * value
            out[4], out[5], out[6] = out[1] * x, out[1] * y, out[2] * y
            out[7], out[8], out[9] = out[1] * value, out[2] * value, out[3] * value


@kernel
def planes_of_moments(moments, epipole, along_path, ground, upright, fit):
    """Solve for each pixel's least-squares plane from its moment sums, and write the plane's value there.

    Two priors act on the slope. The plane should be 0 at the homogeneous point `epipole`, with a weight of
    `along_path` times the mean squared residual of the plane without priors. If its centroid lies above
    `ground`, it should also be constant along y, with the weight `upright`.
    """
    height, width = fit.shape
    for y in range(height):
        for x in range(width):
            sums = moments[y, x]
            scale = 1 / (sums[0] + 1e-300)
            mean_x, mean_y, mean = sums[1] * scale, sums[2] * scale, sums[3] * scale
            xx, yy = sums[4] * scale - mean_x**2 + RIDGE, sums[6] * scale - mean_y**2 + RIDGE
            xy = sums[5] * scale - mean_x * mean_y
            vx, vy = sums[7] * scale - mean * mean_x, sums[8] * scale - mean * mean_y
            slope_x, slope_y = _solve_slopes(xx, xy, yy, vx, vy)
            scatter = max(sums[9] * scale - mean**2 - slope_x * vx - slope_y * vy, 0.0)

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
