"""Numba kernels of a drive: the road's patches and the hood's outline."""

import numpy as np

from semraft.ops.kernels.compiled import expanded, finite_kernel
from semraft.ops.kernels.cpu.vectors import load


@finite_kernel
def match_patches(image, patches, far, dips, epipole, levels, step_px, costs):
    """Write the mean squared difference of each patch (P, lines, samples) at each level to `costs` (P, L).

    A sample is compared with `image` at `far + level * dip * epipole`, and the mean difference of each line
    is removed. The result is scaled as if both had the contrast of the patch, so that flat places are not
    preferred. Levels that are less than `step_px` apart in the image are interpolated.
    """
    lines, samples = patches.shape[1:]
    tried = np.empty_like(levels)
    for patch in range(len(patches)):
        count = 0
        last_x = last_y = np.float32(-1e9)
        for level in levels:
            x, y = _project(far, dips, epipole, patch, lines // 2, samples // 2, level)
            if (x - last_x) ** 2 + (y - last_y) ** 2 >= step_px**2 or level == levels[-1]:
                tried[count] = level
                count += 1
                last_x, last_y = x, y
        tried_costs = _compare_patch(image, patches, far, dips, epipole, patch, tried[:count])
        below = 0
        for index, level in enumerate(levels):
            below += level > tried[below + 1]
            share = (level - tried[below]) / (tried[below + 1] - tried[below])
            costs[patch, index] = tried_costs[below] + share * (tried_costs[below + 1] - tried_costs[below])


@finite_kernel
def _compare_patch(image, patches, far, dips, epipole, patch, levels):
    """Return the costs of one patch. The inner loops run over the levels, so that they are vectorized."""
    lines, samples = patches.shape[1:]
    height, width = image.shape
    places = np.empty(len(levels), np.int32)
    parts = np.empty((2, len(levels)), np.float32)
    image_grays = np.empty_like(levels)
    sums, products, squares = np.zeros_like(levels), np.zeros_like(levels), np.zeros_like(levels)
    energy = np.float32(0)
    for line in range(lines):
        mean = np.float32(patches[patch, line].mean())
        for sample in range(samples):
            patch_gray = patches[patch, line, sample] - mean
            energy += patch_gray * patch_gray
            for k in range(len(levels)):
                x, y = _project(far, dips, epipole, patch, line, sample, levels[k])
                x = min(max(x, np.float32(0)), np.float32(width - 1.001))
                y = min(max(y, np.float32(0)), np.float32(height - 1.001))
                places[k] = np.int32(y) * width + np.int32(x)
                parts[0, k], parts[1, k] = x - np.floor(x), y - np.floor(y)
            for k in range(len(levels)):
                neighbors = load(image, places[k], 2)
                neighbors += (load(image, places[k] + width, 2) - neighbors) * parts[1, k]
                image_grays[k] = neighbors[0] + (neighbors[1] - neighbors[0]) * parts[0, k] - mean
            for k in range(len(levels)):
                sums[k] += image_grays[k]
                products[k] += image_grays[k] * patch_gray
                squares[k] += image_grays[k] * image_grays[k]
        for k in range(len(levels)):
            squares[k] -= sums[k] ** 2 / samples
            sums[k] = 0
    return 2 * energy * (energy + squares - 2 * products) / (energy + squares + 1e-3) / (lines * samples)


@expanded
def _project(far, dips, epipole, patch, line, sample, level):
    move = level * dips[patch, line, sample]
    scale = np.float32(1) / (far[2, patch, line, sample] + move * epipole[2])
    x = (far[0, patch, line, sample] + move * epipole[0]) * scale
    y = (far[1, patch, line, sample] + move * epipole[1]) * scale
    return x, y


@finite_kernel
def smooth_rows(rows, widths):
    """Smooth each row in place with a two-sided exponential filter that has its own width in entries."""
    for at in range(len(rows)):
        row, keep = rows[at], np.exp(-np.sqrt(2) / widths[at])
        for entry in range(1, len(row)):
            row[entry] += keep * (row[entry - 1] - row[entry])
        for entry in range(len(row) - 2, -1, -1):
            row[entry] += keep * (row[entry + 1] - row[entry])


@finite_kernel
def trace_path(gains, step_costs, path):
    """Write the row in each column of the path with the largest sum of gains, less the costs of its steps."""
    (height, width), reach = gains.shape, len(step_costs) - 1
    totals, sources = np.zeros((width + 1, height), np.float32), np.empty((width, height), np.int64)
    for column in range(width):
        for row in range(height):
            best = np.float32(-1e30)
            for source in range(max(row - reach, 0), min(row + reach + 1, height)):
                total = totals[column, source] - step_costs[abs(source - row)]
                if total > best:
                    best, sources[column, row] = total, source
            totals[column + 1, row] = best + gains[row, column]
    path[width - 1] = totals[width].argmax()
    for column in range(width - 1, 0, -1):
        path[column - 1] = sources[column, path[column]]
