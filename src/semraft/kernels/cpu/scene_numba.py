"""Numba kernels of the scene estimation: plane sweep, semi-global matching, filtering and selection.

Volumes are `h w L`, with the L levels of a pixel next to each other, so that the inner loops use SIMD.
"""

from typing import no_type_check

import numpy as np

from semraft.kernels.compiled import njit

_LARGE = 16000
"""A path cost that is never the minimum and to which a penalty can be added in 16 bits."""


@njit(cache=True, nogil=True, fastmath=True, error_model="numpy")
@no_type_check
def sweep_costs(codes1, codes2, far, epipole, levels, outside_cost, max_cost, costs):
    """Write the matching cost of each pixel of `codes1` at each level of parallax.

    A code packs three features of 8 bits, and the cost is the sum of their absolute differences. A pixel is
    compared with the pixel of `codes2` that is nearest to `far + level * epipole`.
    """
    height, width = codes2.shape
    right, bottom, half = np.float32(width - 1), np.float32(height - 1), np.float32(0.5)
    flat = codes2.reshape(-1)
    places, matches = np.empty(len(levels), np.int32), np.empty(len(levels), np.uint32)
    along_x, along_y, along_z = levels * epipole[0], levels * epipole[1], levels * epipole[2]
    for y in range(codes1.shape[0]):
        for x in range(codes1.shape[1]):
            far_x, far_y, far_z = far[0, y, x], far[1, y, x], far[2, y, x]
            for k in range(len(levels)):
                scale = np.float32(1) / max(far_z + along_z[k], np.float32(0.3))
                u, v = (far_x + along_x[k]) * scale, (far_y + along_y[k]) * scale
                inside = (u >= 0) & (v >= 0) & (u <= right) & (v <= bottom)
                places[k] = np.int32(np.int32(v + half) * width + np.int32(u + half)) if inside else -1
            for k in range(len(levels)):
                matches[k] = flat[np.uint32(max(places[k], 0))]
            code, out = codes1[y, x], costs[y, x]
            for k in range(len(levels)):
                match = matches[k]
                total = _byte_distance(code, match, 0) + _byte_distance(code, match, 8)
                total += _byte_distance(code, match, 16)
                out[k] = min(np.int32(total), np.int32(max_cost)) if places[k] >= 0 else outside_cost


@njit(inline="always")
@no_type_check
def _byte_distance(one, other, shift):
    first, second = np.int32(np.uint8(one >> shift)), np.int32(np.uint8(other >> shift))
    return np.int32(max(first, second) - min(first, second))


@njit(cache=True, nogil=True, fastmath=True, error_model="numpy")
@no_type_check
def average_and_add_priors(costs, levels, slope, expected, pull, lowest, below_cost, out):
    """Write the 3 x 3 mean of `costs`, plus two penalties that reach their full value at 1 / `slope`.

    A level costs up to `pull` more for its distance from `expected`, and up to `below_cost` more for lying
    below `lowest`.
    """
    height, width, count = costs.shape
    one, zero = np.float32(1), np.float32(0)
    columns = np.empty((width, count), np.int16)
    for y in range(height):
        above, here, below = costs[max(y - 1, 0)], costs[y], costs[min(y + 1, height - 1)]
        for x in range(width):
            for k in range(count):
                columns[x, k] = above[x, k] + here[x, k] + below[x, k]
        for x in range(width):
            left, middle, right = columns[max(x - 1, 0)], columns[x], columns[min(x + 1, width - 1)]
            rate, target, weight, floor = slope[y, x], expected[y, x], pull[y, x], lowest[y, x]
            row = out[y, x]
            for k in range(count):
                cost = np.float32(np.int16(left[k] + middle[k] + right[k])) * np.float32(1 / 9)
                cost += weight * min(abs(levels[k] - target) * rate, one)
                cost += below_cost * min(max((floor - levels[k]) * rate, zero), one)
                row[k] = np.int32(cost + np.float32(0.5))


@njit(cache=True, nogil=True)
@no_type_check
def semi_global_costs(costs, row_jumps, column_jumps, step, total):
    """Add to `total` the path costs of semi-global matching (Hirschmueller, TPAMI 2008) in four directions.

    A change by one level costs `step`. A larger change between a pixel and the next one in its row or column
    costs `row_jumps` or `column_jumps` of that pixel.
    """
    height, width, count = costs.shape
    # Each path holds its last two pixels, padded by one level at both ends.
    paths = np.full((2, width + 1, count + 2), _LARGE, np.int16)
    least = np.zeros(width + 1, np.int16)
    for back in range(2):
        for row in range(height):
            y = height - 1 - row if back else row
            for column in range(width):
                x = width - 1 - column if back else column
                jump = column_jumps[y - 1 + back, x] if row else np.int16(0)
                before, after = paths[row & 1, x], paths[1 - (row & 1), x]
                least[x] = _extend_path(before, least[x], step, jump, costs[y, x], after, total[y, x])
                jump = row_jumps[y, x - 1 + back] if column else np.int16(0)
                before, after = paths[column & 1, width], paths[1 - (column & 1), width]
                least[width] = _extend_path(before, least[width], step, jump, costs[y, x], after, total[y, x])


@njit(inline="always")
@no_type_check
def _extend_path(before, least, step, jump, costs, after, total):
    """Extend a path by one pixel and return its new minimum. A jump of 0 starts a path."""
    lowest, ceiling = np.int16(_LARGE), np.int16(least + jump)
    floor = least if jump else np.int16(0)
    ceiling = ceiling if jump else np.int16(0)
    for k in range(len(costs)):
        near = np.int16(min(before[k], before[k + 2]) + step)
        value = np.int16(min(min(before[k + 1], near), ceiling) - floor + costs[k])
        after[k + 1] = value
        total[k] += value
        lowest = min(lowest, value)
    return lowest


@njit(cache=True, nogil=True, fastmath=True, error_model="numpy")
@no_type_check
def best_levels(total, best):
    """Write the level with the lowest cost, refined to sublevel precision by fitting a parabola."""
    count = total.shape[2]
    for y in range(total.shape[0]):
        for x in range(total.shape[1]):
            costs, key = total[y, x], np.int32(1 << 30)
            for k in range(count):
                key = min(key, np.int32(costs[k] << 12 | k))  # A minimum vectorizes, an argmin does not.
            k = min(max(key & 4095, 1), count - 2)
            left, middle, right = np.float32(costs[k - 1]), np.float32(costs[k]), np.float32(costs[k + 1])
            best[y, x] = k + min(max((left - right) / max(2 * (left + right - 2 * middle), 1e-6), -1.0), 1.0)


@njit(cache=True, nogil=True, fastmath=True)
@no_type_check
def spread_along_links(values, row_links, column_links):
    """Filter `values` (`h w C`) in place with the domain transform (Gastal and Oliveira, SIGGRAPH 2011).

    A link is the weight, from 0 to 1, with which a pixel is blended with the next one in its row or column.
    """
    height, width, channels = values.shape
    for turn in range(4):
        back = turn & 1
        for y in range(height):
            for column in range(1, width):
                x, before = (width - 1 - column, width - column) if back else (column, column - 1)
                link, here, other = row_links[y, min(x, before)], values[y, x], values[y, before]
                for channel in range(channels):
                    here[channel] += link * (other[channel] - here[channel])
        for row in range(1, height):
            y, before = (height - 1 - row, height - row) if back else (row, row - 1)
            for x in range(width):
                link, here, other = column_links[min(y, before), x], values[y, x], values[before, x]
                for channel in range(channels):
                    here[channel] += link * (other[channel] - here[channel])


@njit(cache=True, nogil=True, fastmath=True, error_model="numpy")
@no_type_check
def weighted_moments(values, weights, moments):
    """Write the nine weighted products of 1, x, y and the value that the fit of a plane needs."""
    for y in range(values.shape[0]):
        for x in range(values.shape[1]):
            weight, value, out = np.float64(weights[y, x]), values[y, x], moments[y, x]
            out[0], out[1], out[2], out[3] = weight, weight * x, weight * y, weight * value
            out[4], out[5], out[6] = out[1] * x, out[1] * y, out[2] * y
            out[7], out[8] = out[1] * value, out[2] * value


@njit(cache=True, nogil=True, fastmath=True, error_model="numpy")
@no_type_check
def planes_of_moments(moments, ridge, fit):
    """Solve for each pixel's least-squares plane from its moment sums, and write the plane's value there."""
    for y in range(fit.shape[0]):
        for x in range(fit.shape[1]):
            sums = moments[y, x]
            scale = 1 / (sums[0] + 1e-200)
            mean_x, mean_y, mean = sums[1] * scale, sums[2] * scale, sums[3] * scale
            xx, yy = sums[4] * scale - mean_x**2 + ridge, sums[6] * scale - mean_y**2 + ridge
            xy = sums[5] * scale - mean_x * mean_y
            vx, vy = sums[7] * scale - mean * mean_x, sums[8] * scale - mean * mean_y
            rise = (vx * yy - vy * xy) * (x - mean_x) + (vy * xx - vx * xy) * (y - mean_y)
            fit[y, x] = mean + rise / (xx * yy - xy * xy)


@njit(cache=True, nogil=True, fastmath=True, error_model="numpy")
@no_type_check
def best_correlations(patches1, patches2, points1, points2, reach_x, reach_y, best, best_scores, rivals):
    """Write the best match within reach of each patch of image 1, and the best score of each of image 2.

    The points of image 2 are sorted by x.
    """
    for i in range(len(patches1)):
        one, x, y = patches1[i], points1[0, i], points1[1, i]
        for j in range(np.searchsorted(points2[0], x - reach_x), len(patches2)):
            if points2[0, j] > x + reach_x:
                break
            if abs(points2[1, j] - y) <= reach_y:
                other, score = patches2[j], np.float32(0)
                for k in range(len(one)):
                    score += one[k] * other[k]
                rivals[j] = max(rivals[j], score)
                if score > best_scores[i]:
                    best[i], best_scores[i] = j, score


@njit(cache=True, nogil=True, error_model="numpy")
@no_type_check
def count_arrivals(targets, cost, cell_px, counts, lowest):
    """Count the targets in each cell of image 2, and write the lowest cost among them."""
    height, width = counts.shape
    for y in range(targets.shape[1]):
        for x in range(targets.shape[2]):
            u, v = targets[0, y, x] / cell_px, targets[1, y, x] / cell_px
            if 0 <= u < width and 0 <= v < height:
                counts[int(v), int(u)] += 1
                lowest[int(v), int(u)] = min(lowest[int(v), int(u)], cost[y, x])


@njit(cache=True, nogil=True, fastmath=True, error_model="numpy")
@no_type_check
def blend_proposals(given, proposals, weights, columns, rows, objects, grid_objects, out, given_share):
    """Write the weighted mean of each pixel's heaviest group of proposals within 1 px + 3 % of one of them.

    Proposal 0 is the flow `given` at full resolution, and the others (`h w K-1 2`) are on the half grid.
    `weights` (`h w K`) are on the same grid. `columns` and `rows` are the pixels' positions on it. A pixel
    is interpolated only from the points of its own object, if there are any among the nearest four.
    """
    height, width, count = weights.shape
    zero, one, least = np.float32(0), np.float32(1), np.float32(0.04)
    w, u, v = np.empty(count, np.float32), np.empty(count, np.float32), np.empty(count, np.float32)
    for y in range(len(rows)):
        top = np.uint32(min(int(rows[y]), height - 2))
        low, down = top + np.uint32(1), rows[y] - np.float32(top)
        for x in range(len(columns)):
            left = np.uint32(min(int(columns[x]), width - 2))
            right, across = left + np.uint32(1), columns[x] - np.float32(left)
            b, d = (one - down) * across, down * across
            a, c = one - down - b, down - d
            own = objects[y, x]
            same = a * (grid_objects[top, left] == own), b * (grid_objects[top, right] == own)
            same_low = c * (grid_objects[low, left] == own), d * (grid_objects[low, right] == own)
            share = same[0] + same[1] + same_low[0] + same_low[1]
            if 0 < share < 0.999:
                a, b, c, d = same[0] / share, same[1] / share, same_low[0] / share, same_low[1] / share
            w[0], u[0], v[0], used = zero, given[y, x, 0], given[y, x, 1], 1
            for k in range(count):
                weight = a * weights[top, left, k] + b * weights[top, right, k]
                weight += c * weights[low, left, k] + d * weights[low, right, k]
                if weight > least and k == 0:
                    w[0] = weight
                elif weight > least:
                    w[used], n = weight, np.uint32(k - 1)
                    u[used] = a * proposals[top, left, n, 0] + b * proposals[top, right, n, 0]
                    u[used] += c * proposals[low, left, n, 0] + d * proposals[low, right, n, 0]
                    v[used] = a * proposals[top, left, n, 1] + b * proposals[top, right, n, 1]
                    v[used] += c * proposals[low, left, n, 1] + d * proposals[low, right, n, 1]
                    used += 1
            heaviest = zero
            for i in range(0 if w[0] else 1, used):
                reach = one + np.float32(0.03) * (abs(u[i]) + abs(v[i]))
                total, sum_u, sum_v, of_given = zero, zero, zero, zero
                for k in range(used):
                    weight = w[k] if abs(u[k] - u[i]) + abs(v[k] - v[i]) < reach else zero
                    total, of_given = total + weight, weight if k == 0 else of_given
                    sum_u, sum_v = sum_u + weight * (u[k] - u[i]), sum_v + weight * (v[k] - v[i])
                if total > heaviest:
                    heaviest, given_share[y, x] = total, of_given / total
                    out[y, x, 0], out[y, x, 1] = u[i] + sum_u / total, v[i] + sum_v / total
                if total > 0.6:  # No other group can be heavier by much.
                    break
