"""Numba kernels of the scene estimation: edge-aware filtering, parallax and the selection."""

import numpy as np

from semraft.ops.kernels.compiled import expanded, kernel
from semraft.ops.kernels.cpu.vectors import lane_sum, load, store, where

LANES = 8
"""The number of proposals that the selection has room for."""


@kernel
def spread_along_links(values, row_links, column_links, channels):
    """Filter `values` (`h w C`) in place with the domain transform (Gastal and Oliveira, SIGGRAPH 2011).

    A link is the weight, from 0 to 1, with which a pixel is blended with the next one in its row or column.
    `channels` is any tuple of C integers, whose length is known when the kernel is compiled.
    """
    height, width, count = values.shape
    for turn in range(4):
        back = turn & 1
        for row in range(height):
            y, before = (height - 1 - row, height - row) if back else (row, row - 1)
            last = load(values, (y * width + back * (width - 1)) * count, channels)
            for column in range(width):
                x = width - 1 - column if back else column
                link = row_links[y, np.uint32(x - 1 + back)] if column else np.float32(0)
                here = last = load(values, (y * width + x) * count, channels) * (1 - link) + last * link
                if row:
                    other = load(values, (before * width + x) * count, channels)
                    here += (other - here) * column_links[np.uint32(min(y, before)), np.uint32(x)]
                store(values, (y * width + x) * count, here)


@kernel
def targets_of_parallax(far, epipole, parallax, least, out):
    """Write `far + parallax * epipole` (`3 N`), divided by its third row, which is at least `least`.

    The limit acts on the parallax, because a larger divisor alone would move a target off its epipolar line.
    """
    x, y, z = epipole[0], epipole[1], epipole[2]
    for at in range(len(parallax)):
        depth = far[2, at] + parallax[at] * z
        limited = (least - far[2, at]) / z if depth < least < far[2, at] else parallax[at]
        out[0, at] = (far[0, at] + limited * x) / max(depth, least)
        out[1, at] = (far[1, at] + limited * y) / max(depth, least)


@kernel
def parallax_of_targets(far, epipole, targets, out):
    """Write the parallax that best explains each target (`2 N`), and the flow per unit of parallax."""
    x, y, z = epipole[0], epipole[1], epipole[2]
    for at in range(targets.shape[1]):
        u, v = targets[0, at], targets[1, at]
        rate = np.sqrt((u * z - x) ** 2 + (v * z - y) ** 2) + np.float32(1e-3)
        along = (u * z - x) * (far[0, at] - u * far[2, at]) + (v * z - y) * (far[1, at] - v * far[2, at])
        out[0, at], out[1, at] = along / (rate * rate), rate


@kernel
def count_arrivals(targets, cost, cell_px, counts, lowest):
    """Count the targets in each cell of image 2, and write the lowest cost among them."""
    height, width = counts.shape
    for y in range(targets.shape[1]):
        for x in range(targets.shape[2]):
            u, v = targets[0, y, x] / cell_px, targets[1, y, x] / cell_px
            if 0 <= u < width and 0 <= v < height:
                counts[int(v), int(u)] += 1
                lowest[int(v), int(u)] = min(lowest[int(v), int(u)], cost[y, x])


@kernel
def weigh_proposals(cells, fits, weights):
    """Write the half grid's weights (`h w LANES`): those of the nearest cells, times a point's `fits`."""
    height, width = cells.shape[:2]
    for y in range(weights.shape[0]):
        rows = min(y >> 1, height - 1), min(max((y >> 1) - 1 + 2 * (y & 1), 0), height - 1)
        for x in range(weights.shape[1]):
            near, far = min(x >> 1, width - 1), min(max((x >> 1) - 1 + 2 * (x & 1), 0), width - 1)
            weight = 9 * load(cells, LANES * (rows[0] * width + near), LANES)
            weight += 3 * load(cells, LANES * (rows[0] * width + far), LANES)
            weight += 3 * load(cells, LANES * (rows[1] * width + near), LANES)
            weight += load(cells, LANES * (rows[1] * width + far), LANES)
            weight *= load(fits, LANES * (y * weights.shape[1] + x), LANES)
            store(weights, LANES * (y * weights.shape[1] + x), weight / lane_sum(weight))


@kernel
def blend_proposals(
    input_flow, xs, ys, weights, columns, rows, scale, objects, grid_objects, out, input_share
):
    """Write the weighted mean of each pixel's heaviest group of proposals within 1 px + 3 % of one of them.

    Proposal 0 is `input_flow` at full resolution. The targets `xs` and `ys` of the others and all
    `weights` are on the half grid (`h w LANES`). `columns` and `rows` are the pixels' positions on it, and
    `scale` converts its flow. A pixel is interpolated only from the points of its own object, if there are
    any among the nearest four.
    """
    height, width = grid_objects.shape
    zero, one, two = np.float32(0), np.float32(1), np.float32(2)
    lanes = load(np.arange(LANES).astype(np.float32), 0, LANES)
    for y in range(len(rows)):
        top = np.uint32(min(int(rows[y]), height - 2))
        low, down = top + np.uint32(1), rows[y] - np.float32(top)
        for x in range(len(columns)):
            left = np.uint32(min(int(columns[x]), width - 2))
            right, across = left + np.uint32(1), columns[x] - np.float32(left)
            b, d = (one - down) * across, down * across
            a, c = one - down - b, down - d
            if objects.size:
                label = objects[y, x]
                same = a * (grid_objects[top, left] == label), b * (grid_objects[top, right] == label)
                same_low = c * (grid_objects[low, left] == label), d * (grid_objects[low, right] == label)
                share = same[0] + same[1] + same_low[0] + same_low[1]
                if 0 < share < 0.999:
                    a, b, c, d = same[0] / share, same[1] / share, same_low[0] / share, same_low[1] / share
            at, corners = LANES * (top * width + left), (a, b, c, d)
            w = _interpolate(weights, at, LANES * width, corners)
            u = (_interpolate(xs, at, LANES * width, corners) - two * (np.float32(left) + b + d)) * scale[0]
            v = (_interpolate(ys, at, LANES * width, corners) - two * (np.float32(top) + c + d)) * scale[1]
            w = where(w >= 0.04, w, 0)
            u = where(lanes >= 1, u, input_flow[y, x, 0])
            v = where(lanes >= 1, v, input_flow[y, x, 1])
            heaviest = zero
            for i in range(LANES):
                if w[i] > 0:
                    du, dv = u - u[i], v - v[i]
                    reach = one + np.float32(0.03) * (abs(u[i]) + abs(v[i]))
                    group = where(max(du, 0 - du) + max(dv, 0 - dv) < reach, w, 0)
                    total = lane_sum(group)
                    if total > heaviest:
                        heaviest, group = total, group * (one / total)
                        out[y, x, 0], out[y, x, 1] = u[i] + lane_sum(group * du), v[i] + lane_sum(group * dv)
                        input_share[y, x] = group[0]
                    if total > 0.6:  # No other group can be heavier by much.
                        break


@expanded
def _interpolate(values, at, pitch, corners):
    upper = load(values, at, LANES) * corners[0] + load(values, at + LANES, LANES) * corners[1]
    return (
        upper
        + load(values, at + pitch, LANES) * corners[2]
        + load(values, at + pitch + LANES, LANES) * corners[3]
    )
