"""Numba kernels of a drive: the road's patches and the hood's outline."""

import numpy as np

from semraft.ops.kernels.compiled import expanded, finite_kernel


@finite_kernel
def match_patches(image, patches, far, dips, epipole, levels, step_px, costs):
    """Write the mean squared difference of each patch (P, lines, samples) at each level to `costs` (P, L).

    A sample is compared with `image` at `far + level * dip * epipole`, and the mean difference of each line
    is removed. The result is scaled as if both had the contrast of the patch, so that flat places are not
    preferred. Levels that are less than `step_px` apart in the image are interpolated.
    """
    lines, samples = patches.shape[1:]
    right, bottom = np.float32(image.shape[1] - 1.001), np.float32(image.shape[0] - 1.001)
    for patch in range(len(patches)):
        last, last_x, last_y = 0, np.float32(-1e9), np.float32(-1e9)
        for at in range(len(levels)):
            center_x, center_y = _project(far, dips, epipole, patch, lines // 2, samples // 2, levels[at])
            if (center_x - last_x) ** 2 + (center_y - last_y) ** 2 < step_px**2 and at < len(levels) - 1:
                continue
            total, energy, own = np.float32(0), np.float32(0), np.float32(0)
            for line in range(lines):
                a, b, aa, ab, bb = np.float32(0), np.float32(0), np.float32(0), np.float32(0), np.float32(0)
                for sample in range(samples):
                    x, y = _project(far, dips, epipole, patch, line, sample, levels[at])
                    x, y = min(max(x, np.float32(0)), right), min(max(y, np.float32(0)), bottom)
                    column, row, one = np.uint32(x), np.uint32(y), np.uint32(1)
                    x, y = x - np.float32(column), y - np.float32(row)
                    upper = image[row, column] + x * (image[row, column + one] - image[row, column])
                    lower = image[row + one, column] + x * (
                        image[row + one, column + one] - image[row + one, column]
                    )
                    here, there = patches[patch, line, sample], upper + y * (lower - upper)
                    a, b = a + here, b + there
                    aa, ab, bb = aa + here * here, ab + here * there, bb + there * there
                aa, ab, bb = aa - a * a / samples, ab - a * b / samples, bb - b * b / samples
                total, energy, own = total + aa - 2 * ab + bb, energy + aa + bb, own + aa
            costs[patch, at] = 2 * own * total / (energy + 1e-3) / (lines * samples)
            for between in range(last + 1, at):
                share = (levels[between] - levels[last]) / (levels[at] - levels[last])
                costs[patch, between] = costs[patch, last] + share * (costs[patch, at] - costs[patch, last])
            last, last_x, last_y = at, center_x, center_y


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
