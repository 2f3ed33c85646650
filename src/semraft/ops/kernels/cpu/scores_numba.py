"""Numba kernels that sum the errors of a flow. The reference is `semraft.metrics.measure`.

They compute in float64 and add the pixels in raster order, as the reference does, so the sums have its bits.
A flow is passed as (H, 2 W), because the compiler vectorizes only loops whose stride it knows.
"""

import numpy as np

from semraft.ops.kernels.compiled import exact_kernel, expanded, inlined

ERROR, POINTS, FIRST_BIN = range(3)
"""The columns of the table: the sum of the errors, the sum of the WAUC points, and a histogram."""
BIN_ERRORS_PX = np.repeat([0, 1, 2, 3, 4, 5, np.inf], 2)
BIN_LENGTHS_PX = np.tile([np.inf, 0], 7)
"""The error and the true length of one pixel from each bin. All counts treat the pixels of a bin alike."""


@expanded
def _bin_of(error, length):
    grade = (error >= 1) + (error > 1) + (error >= 3) + (error > 3) + (error >= 5) + (error == np.inf)
    return 2 * grade + (error > 0.05 * length)


@expanded
def _length(u, v):
    length = np.sqrt(u * u + v * v)
    return length if length < np.inf else np.inf


@expanded
def _wauc_points(error):
    below = np.ceil(20 * (error if error < 5.5 else 5.5)) - 1
    threshold = below / 20
    level = below if (error <= threshold) | (error <= np.float32(threshold)) else below + 1
    met = 101 - min(max(level, 1.0), 101.0)
    return met * (met + 1) / 2


@exact_kernel
def sum_errors(flow, flow_gt, valid, parts, sizes, class_ids, speed_edges_px, tables):
    """Add each pixel to three tables, and return whether the ground truth is finite everywhere.

    A pixel's motion is its speed range and whether it leaves the frame. The first table divides all pixels by
    their motion. The second divides the valid pixels by their motion and by the maps `parts` (N, H, W), which
    have `sizes` values. The third divides the valid pixels by `class_ids`.
    """
    by_motion, by_cell, by_class = tables
    height, width = valid.shape
    errors = np.empty(width, np.float64)
    points = np.empty(width, np.float64)
    bins = np.empty(width, np.uint32)
    motions = np.empty(width, np.uint32)
    cells = np.empty(width, np.uint32)
    slow_px, fast_px = speed_edges_px
    not_finite = 0
    for y in range(height):
        flow_row, gt_row = flow[y], flow_gt[y]
        # The arithmetic has its own loops, because the additions to the tables cannot be vectorized.
        for x in range(width):
            u, v = np.float64(gt_row[2 * x]), np.float64(gt_row[2 * x + 1])
            length = _length(u, v)
            error = _length(flow_row[2 * x] - u, flow_row[2 * x + 1] - v)
            leaves = (x + u < 0) | (x + u > width - 1) | (y + v < 0) | (y + v > height - 1)
            not_finite += length == np.inf
            errors[x] = error
            bins[x] = FIRST_BIN + _bin_of(error, length)
            motions[x] = cells[x] = 2 * ((length >= slow_px) + (length >= fast_px)) + leaves
        for x in range(width):
            points[x] = _wauc_points(errors[x])
        for number in range(len(sizes)):
            part, size = parts[number, y], sizes[number]
            for x in range(width):
                cells[x] = cells[x] * size + min(part[x], size - 1)
        for x in range(width):
            pixel = errors[x], points[x], bins[x]
            _add_pixel(by_motion, motions[x], pixel)
            if valid[y, x]:
                _add_pixel(by_cell, cells[x], pixel)
                _add_pixel(by_class, class_ids[y, x], pixel)
    return not_finite == 0


@inlined
def _add_pixel(table, row, pixel):
    error, points, column = pixel
    table[row, ERROR] += error
    table[row, POINTS] += points
    table[row, column] += 1


@exact_kernel
def select_errors(flow, flow_gt, valid, errors):
    """Write the endpoint errors of the valid pixels to `errors`. A `flow_gt` of None stands for zero flow."""
    height, width = valid.shape
    count = 0
    for y in range(height):
        for x in range(width):
            if valid[y, x]:
                u, v = np.float64(flow[y, 2 * x]), np.float64(flow[y, 2 * x + 1])
                if flow_gt is not None:
                    u, v = u - flow_gt[y, 2 * x], v - flow_gt[y, 2 * x + 1]
                errors[count] = _length(u, v)
                count += 1
