"""The forward warp that tells where each point of image 2 was in image 1."""

import math

import numpy as np

from semraft.ops.kernels.compiled import kernel

MAX_STRETCH = 1.5
"""Neighbors whose flows differ by more steps of the grid lie on two surfaces."""


@kernel
def find_sources(flow, nearness, sources):
    """Fill `sources` (2, H, W) with the x and y from which a flow (H, W, 2) reaches each point.

    Where several surfaces arrive, the nearest one wins. Where none does, the background has come into view.
    """
    height, width = nearness.shape
    front = np.full((height, width), -np.inf, np.float32)
    for row in range(height):
        for column in range(width):
            u, v = flow[row, column, 0], flow[row, column, 1]
            # A surface that grows must cover the points up to its next sample.
            zoom_x = _to_zoom(flow[row, min(column + 1, width - 1), 0] - u)
            zoom_y = _to_zoom(flow[min(row + 1, height - 1), column, 1] - v)
            left, top = column + u - 0.5, row + v - 0.5
            for y in range(max(math.ceil(top), 0), min(math.ceil(top + zoom_y), height)):
                for x in range(max(math.ceil(left), 0), min(math.ceil(left + zoom_x), width)):
                    if nearness[row, column] > front[y, x]:
                        front[y, x] = nearness[row, column]
                        sources[0, y, x] = column + (x - column - u) / zoom_x
                        sources[1, y, x] = row + (y - row - v) / zoom_y
    for row in range(height):
        _fill_holes(front[row], flow[row], row, sources[0, row], sources[1, row])


@kernel
def _to_zoom(stretch):
    return 1 + stretch if 0 < stretch < MAX_STRETCH else 1.0


@kernel
def _fill_holes(front, flow, row, source_x, source_y):
    """Give each hole of a row the source of its farther end."""
    width = len(front)
    start = 0
    while start < width:
        stop = start
        while stop < width and front[stop] == -np.inf:
            stop += 1
        is_enclosed = start > 0 and stop < width
        for x in range(start, stop):
            if is_enclosed:
                end = start - 1 if front[start - 1] < front[stop] else stop
                source_x[x], source_y[x] = source_x[end], source_y[end]
            else:  # What enters the image continues what was at its border.
                source_x[x], source_y[x] = x - flow[x, 0], row - flow[x, 1]
        start = stop + 1
