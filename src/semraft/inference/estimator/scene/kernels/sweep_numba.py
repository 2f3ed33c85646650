"""Numba kernels of the plane sweep: matching costs, semi-global matching and the test for occlusion.

Volumes are `h w L`, where the number of levels L is a multiple of `LANES`.
"""

import numpy as np

from semraft.ops.kernels.compiled import expanded, kernel
from semraft.ops.kernels.cpu.vectors import convert, lane_min, load, store, view, where
from semraft.ops.kernels.side_tasks import count_spare_threads, map_side_by_side

LANES = 16
_LARGE = 16000
"""A path cost that is never the minimum and to which a penalty can be added in 16 bits."""


@kernel
def sweep_costs(codes1, codes2, far, epipole, levels, outside_cost, max_cost, costs):
    """Write the matching cost of each pixel of `codes1` at each level of parallax.

    A code packs three features of 8 bits, and the cost is the sum of their absolute differences. A pixel is
    compared with the pixel of `codes2` that is nearest to `far + level * epipole`. If the fourth byte of that
    code is 0, it counts as outside the image.
    """
    height, width = codes2.shape
    flat, count = codes2.reshape(-1), len(levels)
    places, matches = np.zeros(count, np.int32), np.zeros(count, np.uint32)
    along_x, along_y, along_z = levels * epipole[0], levels * epipole[1], levels * epipole[2]
    for y in range(codes1.shape[0]):
        for x in range(codes1.shape[1]):
            far_x, far_y, far_z, code = far[0, y, x], far[1, y, x], far[2, y, x], codes1[y, x]
            base = (y * codes1.shape[1] + x) * count
            for k in range(0, count, LANES):
                scale = 1 / max(load(along_z, k, LANES) + far_z, 0.3)
                u, v = (load(along_x, k, LANES) + far_x) * scale, (load(along_y, k, LANES) + far_y) * scale
                inside = min(min(u, v), min(width - 1 - u, height - 1 - v)) >= 0
                place = convert(v + 0.5, np.int32) * width + convert(u + 0.5, np.int32)
                store(places, k, where(inside, place, -1))
            for k in range(0, count, LANES):
                for lane in range(LANES):
                    matches[np.uint32(k + lane)] = flat[np.uint32(max(places[np.uint32(k + lane)], 0))]
            for k in range(0, count, LANES):
                match = load(matches, k, LANES)
                match_bytes, code_bytes = view(match, np.uint8), view((match & 0) + code, np.uint8)
                diffs = view(max(match_bytes, code_bytes) - min(match_bytes, code_bytes), np.int32)
                total = min((diffs & 255) + (diffs >> 8 & 255) + (diffs >> 16 & 255), max_cost)
                total = where(view(match, np.int32) >> 24 >= 1, total, outside_cost)
                store(
                    costs,
                    base + k,
                    convert(where(load(places, k, LANES) >= 0, total, outside_cost), np.uint8),
                )


@kernel
def average_and_add_priors(costs, slope, expected, pull, lowest, below_cost):
    """Replace `costs` by their 3 x 3 mean, plus two penalties that are full at 1 / `slope` levels.

    A level costs up to `pull` more for its distance from the level `expected`, and up to `below_cost` more
    for lying below the level `lowest`. The mean is rounded, and three costs must add up to less than 256.
    """
    height, width, count = costs.shape
    size, levels = width * count, np.arange(count).astype(np.float32)
    above, columns = costs[0].copy(), np.empty(size, np.uint8)
    for y in range(height):
        for at in range(0, size, LANES):
            here = load(costs, y * size + at, LANES)
            below = load(costs, min(y + 1, height - 1) * size + at, LANES)
            store(columns, at, load(above, at, LANES) + here + below)
            store(above, at, here)
        for x in range(width):
            left, right = max(x - 1, 0) * count, min(x + 1, width - 1) * count
            rate, target, weight, floor = slope[y, x], expected[y, x], pull[y, x], lowest[y, x]
            for k in range(0, count, LANES):
                total = convert(load(columns, x * count + k, LANES), np.uint16)
                total += convert(load(columns, left + k, LANES), np.uint16)
                total += convert(load(columns, right + k, LANES), np.uint16)
                cost, level = (total + 4) * 57 >> 9, load(levels, k, LANES)
                if floor <= k and abs(target - k - np.float32(7.5)) * rate >= 1 + np.float32(7.5) * rate:
                    cost += np.int32(weight + np.float32(0.5))  # Most levels have the same penalty.
                else:
                    penalty = weight * min(max(level - target, target - level) * rate, 1)
                    penalty += below_cost * min(max((floor - level) * rate, 0), 1)
                    cost += convert(convert(penalty + 0.5, np.int32), np.uint16)
                store(costs, y * size + x * count + k, convert(cost, np.uint8))


def semi_global_levels(costs: np.ndarray, penalties: tuple[np.ndarray, ...]) -> np.ndarray:
    """Return the best level under semi-global matching (Hirschmueller, TPAMI 2008) in four directions.

    `penalties` holds the jumps along rows and along columns, and then the steps along both (`2 w`, `2 h`).
    From a pixel to the next, a rise and a fall by one level cost the steps. Any change costs at most the jump
    of that pixel, which is below 256. A parabola refines the level.
    """
    height, width, count = costs.shape
    # The forward and the backward pass meet at this row. Beyond it, each finds the sums of the other.
    middle = height // 2 if count_spare_threads() else height
    sums = np.empty((middle, width, count), np.uint8), np.empty((height - middle, width, count), np.int16)
    # Each column and the current row hold the last two pixels of their path, between large values.
    paths = np.full((2, (2 * width + 3) * (count + LANES)), _LARGE, np.int16)
    least = np.zeros((2, width), np.int16)
    best = np.empty((height, width), np.float32)

    def follow(part: tuple[int, int, int]) -> None:
        back, start, stop = part
        _follow_paths(back, start, stop, costs, penalties, paths[back], least[back], *sums, best)

    map_side_by_side(follow, [(0, 0, middle), (1, 0, height - middle)])
    map_side_by_side(follow, [(0, middle, height), (1, height - middle, height)])
    return best


@kernel
def _follow_paths(back, start, stop, costs, penalties, paths, least, forward, backward, best):
    """Continue the paths down and to the right over some rows, or with `back` from the opposite corner."""
    height, width, count = costs.shape
    row_jumps, column_jumps, row_steps, column_steps = penalties
    pitch = count + LANES
    totals = np.empty(count, np.int16)
    levels = np.arange(count).astype(np.int16)
    for row in range(start, stop):
        y = height - 1 - row if back else row
        row_least = np.int16(0)
        decides = y < len(forward) if back else y >= len(forward)
        column_step = column_steps[back, y - 1 + back], column_steps[1 - back, y - 1 + back]
        for column in range(width):
            x = width - 1 - column if back else column
            at, jump = (y * width + x) * count, column_jumps[y - 1 + back, x] if row else 0
            row_jump = row_jumps[y, x - 1 + back] if column else 0
            row_step = row_steps[back, x - 1 + back], row_steps[1 - back, x - 1 + back]
            above, below = LANES + (2 * x + (row & 1)) * pitch, LANES + (2 * x + 1 - (row & 1)) * pitch
            before = LANES + (2 * width + (column & 1)) * pitch
            after, column_least = LANES + (2 * width + 1 - (column & 1)) * pitch, least[x] * (row > 0)
            lowest = lowest_in_row = lowest_total = (load(levels, 0, LANES) & 0) + _LARGE
            for k in range(0, count, LANES):
                cost = convert(load(costs, at + k, LANES), np.int16)
                down = _passed_on(paths, above + k, column_least, column_step, jump)
                across = _passed_on(paths, before + k, row_least, row_step, row_jump)
                store(paths, below + k, down + cost)
                store(paths, after + k, across + cost)
                lowest = min(lowest, down + cost)
                lowest_in_row = min(lowest_in_row, across + cost)
                both = down + across
                if decides:
                    if back:
                        total = 4 * cost + both + 2 * convert(load(forward, at + k, LANES), np.int16)
                    else:
                        total = 4 * cost + 2 * (both >> 1) + load(backward, at + k - forward.size, LANES)
                    store(totals, k, total)
                    lowest_total = min(lowest_total, total)
                elif back:
                    store(backward, at + k - forward.size, both)
                else:  # The mean of both paths fits into 8 bits, which halves the memory.
                    store(forward, at + k, convert(both >> 1, np.uint8))
            least[x], row_least = lane_min(lowest), lane_min(lowest_in_row)
            if decides:
                winning = lane_min(lowest_total)
                winners = (lowest & 0) + count
                for k in range(0, count, LANES):
                    is_best = winning >= load(totals, k, LANES)
                    winners = min(winners, where(is_best, load(levels, k, LANES), count))
                k = min(max(lane_min(winners), 1), count - 2)
                slope = totals[k - 1] - totals[k + 1]
                curvature = totals[k - 1] + totals[k + 1] - 2 * totals[k]
                best[y, x] = k + min(max(slope / max(2.0 * curvature, 1e-6), -1.0), 1.0)


@expanded
def _passed_on(paths, at, least, step, jump):
    """Return what reaching these levels from the path's last pixel costs. A jump of 0 starts a path."""
    rise, fall = step
    near = min(load(paths, at - 1, LANES) + rise, load(paths, at + 1, LANES) + fall)
    return min(min(load(paths, at, LANES), near) - least, jump)


@kernel
def best_at_same_target(values, targets, cost, use, best):
    """Write the value of the best of the used matches that share a target on the half grid."""
    lowest, winners = np.full(use.shape, np.inf, np.float32), np.empty_like(values)
    for is_reading in range(2):
        for y in range(use.shape[0]):
            for x in range(use.shape[1]):
                best[y, x] = values[y, x]
                if use[y, x]:
                    u, v = int(targets[0, y, x] / 2 + 0.5), int(targets[1, y, x] / 2 + 0.5)
                    if is_reading:
                        best[y, x] = winners[v, u]
                    elif cost[y, x] < lowest[v, u]:
                        lowest[v, u], winners[v, u] = cost[y, x], values[y, x]
