"""Numba kernels of the iterative fits, whose many small steps would cost more in NumPy than their sums."""

import numpy as np

from semraft.ops.kernels.compiled import kernel
from semraft.ops.kernels.cpu.vectors import load


@kernel
def solve(system):
    """Return the solution of positive definite equations (M, M + 1), which this overwrites."""
    count = len(system)
    for pivot in range(count):
        for row in range(count):
            factor = system[row, pivot] / system[pivot, pivot] * (row != pivot)
            for column in range(count + 1):
                system[row, column] -= factor * system[pivot, column]
    solution = np.empty(count)
    for row in range(count):
        solution[row] = system[row, count] / system[row, row]
    return solution


@kernel
def _add_equation(system, equation, weight):
    """Add an equation (M + 1), whose last entry is its right side, to normal equations (M, M + 1)."""
    for row in range(len(system)):
        for column in range(len(equation)):
            system[row, column] += weight * equation[row] * equation[column]


@kernel
def fit_reweighted(equations, scales, power, ridge, solution, misses):
    """Improve the `solution` (M) of groups of equations (N, K, M + 1) by reweighted least squares.

    There is one iteration for each of `scales`. A group whose squared miss is r has the weight
    `(1 + r / scale**2) ** -power`. `misses` (N) gets the final squared misses.
    """
    count = len(solution)
    for iteration in range(len(scales) + 1):
        system = ridge * np.eye(count, count + 1)
        for group in range(len(equations)):
            misses[group] = 0
            for equation in equations[group]:
                miss = equation[count]
                for at in range(count):
                    miss -= equation[at] * solution[at]
                misses[group] += miss * miss
            if iteration < len(scales):
                weight = 1 / (1 + misses[group] / scales[iteration] ** 2) ** power
                for equation in equations[group]:
                    _add_equation(system, equation, weight)
        if iteration < len(scales):
            for at, value in enumerate(solve(system)):
                solution[at] = value


@kernel
def align_motion(features, wanted, terms, base, slope_gain, coefficients):
    """Take robust Gauss-Newton steps until the brightness at `coefficients @ terms + base` is `wanted`.

    `features` (H, W, 4) hold the brightness, and its slopes times `slope_gain`. `terms` is (N, M). The
    loss is Cauchy's.
    """
    height, width = features.shape[:2]
    count = terms.shape[1]
    equation = np.empty(2 * count + 1)
    for _ in range(8):
        system = np.zeros((2 * count, 2 * count + 1))
        for point in range(len(terms)):
            x, y = base[0, point], base[1, point]
            for k in range(count):
                x, y = x + coefficients[0, k] * terms[point, k], y + coefficients[1, k] * terms[point, k]
            if 0 <= x <= width - 1 and 0 <= y <= height - 1:
                left, top = min(int(x), width - 2), min(int(y), height - 2)
                offset = 4 * (top * width + left)
                upper, lower = load(features, offset, 4), load(features, offset + 4 * width, 4)
                upper += (load(features, offset + 4, 4) - upper) * (x - left)
                lower += (load(features, offset + 4 * width + 4, 4) - lower) * (x - left)
                target_features = upper + (lower - upper) * (y - top)
                for k in range(count):
                    term = terms[point, k] / slope_gain
                    equation[k], equation[count + k] = target_features[1] * term, target_features[2] * term
                residual = equation[2 * count] = wanted[point] - target_features[0]
                _add_equation(system, equation, 1 / (1 + (residual / 0.3) ** 2))
        damping = 1e-6
        largest = 0.0
        for k in range(2 * count):
            damping += 1e-3 * system[k, k] / (2 * count)
        for k in range(2 * count):
            system[k, k] += damping
        for k, step in enumerate(solve(system)):
            coefficients[k // count, k % count] += step
            largest = max(largest, abs(step))
        if largest < 0.02:
            break


@kernel
def grow_group(starts, ends, is_near, tolerance_px, least, motion, group):
    """Fit an affine `motion` (2, 3) to more and more matches (2, N), and return whether `least` remain.

    In each round, `group` becomes the matches that fit and that are near a member that fits. The fit tends
    toward a translation where the matches span only a few pixels.
    """
    fits = np.empty_like(group)
    equation = np.ones(4)
    for _ in range(4):
        for at in range(len(group)):
            x = motion[0, 0] * starts[0, at] + motion[0, 1] * starts[1, at] + motion[0, 2] - ends[0, at]
            y = motion[1, 0] * starts[0, at] + motion[1, 1] * starts[1, at] + motion[1, 2] - ends[1, at]
            fits[at] = x * x + y * y < tolerance_px**2
        seeds = [at for at in range(len(group)) if group[at] and fits[at]]
        size = 0
        for at in range(len(group)):
            group[at] = False
            if fits[at]:
                for seed in seeds:
                    group[at] |= is_near[at, seed]
            size += group[at]
        if size < least:
            return False
        for axis in range(2):
            system = np.zeros((3, 4))
            system[0, 0] = system[1, 1] = 50
            for at in range(len(group)):
                if group[at]:
                    equation[0], equation[1] = starts[0, at], starts[1, at]
                    equation[3] = ends[axis, at] - starts[axis, at]
                    _add_equation(system, equation, 1.0)
            for k, value in enumerate(solve(system)):
                motion[axis, k] = value + (k == axis)
    return True


@kernel
def fit_epipolar(first, second, focal_px, scale_px, precision, expected, rotation, translation, misses):
    """Write the distances of matched rays (N, 3) from their epipolar lines, and return a Gauss-Newton step.

    The step (6) is in the rotation and the translation. The loss is Cauchy's with the scale `scale_px`. The
    translation has a Gaussian prior with the mean `expected` and the inverse variances `precision` (3).
    """
    t = translation
    ray = np.empty(3)
    row = np.empty(7)
    system = np.eye(6, 7)
    for axis in range(3):
        system[3 + axis, 3 + axis] = precision[axis]
        system[3 + axis, 6] = precision[axis] * (expected[axis] - t[axis])
    for at in range(len(first)):
        x, y = second[at, 0], second[at, 1]
        for axis in range(3):
            ray[axis] = (
                rotation[axis, 0] * first[at, 0] + rotation[axis, 1] * first[at, 1] + rotation[axis, 2]
            )
        line_x, line_y, line_z = y * t[2] - t[1], t[0] - x * t[2], x * t[1] - y * t[0]
        scale = focal_px / (np.sqrt(line_x * line_x + line_y * line_y) + 0.02)
        miss = misses[at] = scale * (line_x * ray[0] + line_y * ray[1] + line_z * ray[2])
        row[0] = scale * (ray[1] * line_z - ray[2] * line_y)
        row[1] = scale * (ray[2] * line_x - ray[0] * line_z)
        row[2] = scale * (ray[0] * line_y - ray[1] * line_x)
        row[3] = scale * (ray[1] - ray[2] * y) - miss * t[0]
        row[4] = scale * (ray[2] * x - ray[0]) - miss * t[1]
        row[5] = scale * (ray[0] * y - ray[1] * x) - miss * t[2]
        row[6] = -miss
        # The errors of neighboring tracks are not independent, so each counts as less than one measurement.
        _add_equation(system, row, 1 / 9 / (scale_px * scale_px + miss * miss))
    return solve(system)
