"""Numba kernels that compute the features of images, and compare them at points and in patches."""

import numpy as np

from semraft.ops.kernels.compiled import exact_kernel, kernel
from semraft.ops.kernels.cpu.vectors import lane_max, lane_sum, load, store, where

BLOCK = 32
"""The number of patches of image 2 that are compared with a patch of image 1 at once."""


@kernel
def normalize_contrast(padded, window, noise, out):
    """Write each value minus its window's mean, divided by `noise` plus the window's standard deviation."""
    width, share = out.shape[1], np.float32(1 / window**2)
    # Running sums would drift in float32, so each sum is formed again.
    columns, sums = np.empty((2, padded.shape[1]), np.float32), np.empty((2, width), np.float32)
    for y in range(out.shape[0]):
        columns[:], sums[:] = 0, 0
        for offset in range(window):
            row = padded[y + offset]
            for x in range(len(row)):
                value = row[x] - np.float32(128)
                columns[0, x] += value
                columns[1, x] += value * value
        for offset in range(window):
            values, squares = columns[0, offset:], columns[1, offset:]
            for x in range(width):
                sums[0, x] += values[x]
                sums[1, x] += squares[x]
        center = padded[y + window // 2, window // 2 :]
        for x in range(width):
            mean = sums[0, x] * share
            out[y, x] = (center[x] - np.float32(128) - mean) / (
                np.sqrt(abs(sums[1, x] * share - mean * mean)) + noise
            )


@kernel
def match_costs(sources, features, is_open, targets, neutral, costs, cells):
    """Write the cost of matching `sources` (`h w 4`) with `features` (`H W 4`), interpolated at `targets`.

    The cost is the mean absolute difference of the first three features, at most 1. It is `neutral` outside
    the image and where `is_open`, which may be empty, is 0. Each of `cells` (`h/2 w/2 5`), which may be empty
    too, gets the sums over its 2 x 2 points of the four differences and of the points that are inside.
    """
    height, width = features.shape[:2]
    zero, half, right, bottom = np.float32(0), np.float32(0.5), np.float32(width - 1), np.float32(height - 1)
    shares = load(np.array([1 / 3, 1 / 3, 1 / 3, 0], np.float32), 0, 4)
    places, parts = np.empty((2, costs.shape[1]), np.int32), np.empty((3, costs.shape[1]), np.float32)
    for y in range(costs.shape[0]):
        xs, ys = targets[0, y], targets[1, y]
        for x in range(len(xs)):  # On its own, this loop is vectorized.
            u, v = xs[x], ys[x]
            parts[2, x] = (u >= 0) & (v >= 0) & (u <= right) & (v <= bottom)
            u, v = min(u, right) if u > 0 else zero, min(v, bottom) if v > 0 else zero
            left, top = min(np.int32(u), np.int32(width - 2)), min(np.int32(v), np.int32(height - 2))
            places[0, x], places[1, x] = top * width + left, np.int32(v + half) * width + np.int32(u + half)
            parts[0, x], parts[1, x] = u - np.float32(left), v - np.float32(top)
        for x in range(len(xs)):
            at, across, down, is_inside = 4 * places[0, x], parts[0, x], parts[1, x], parts[2, x] > 0
            if is_open.size:
                is_inside &= load(is_open, places[1, x], 1)[0] > 0
            upper, lower = load(features, at, 4), load(features, at + 4 * width, 4)
            upper += (load(features, at + 4, 4) - upper) * across
            lower += (load(features, at + 4 * width + 4, 4) - lower) * across
            apart = upper + (lower - upper) * down - load(sources, 4 * (y * costs.shape[1] + x), 4)
            apart = max(apart, 0 - apart)
            costs[y, x] = min(lane_sum(apart * shares), np.float32(1)) if is_inside else neutral
            if y >> 1 < cells.shape[0] and x >> 1 < cells.shape[1]:
                at = 5 * ((y >> 1) * cells.shape[1] + (x >> 1))
                store(cells, at, load(cells, at, 4) + apart)
                cells[y >> 1, x >> 1, 4] += np.float32(is_inside)


@exact_kernel
def vector_lengths(vectors, lengths):
    """Write the length of each vector (`2 N`)."""
    x, y = vectors[0], vectors[1]
    for at in range(len(lengths)):
        lengths[at] = np.sqrt(x[at] * x[at] + y[at] * y[at])


@exact_kernel
def transform_points(matrix, points, planes):
    """Write the product of a matrix (`rows 3`) with each point (`2 N`), whose third coordinate is 1."""
    x, y = points[0], points[1]
    for row in range(len(matrix)):
        a, b, c = matrix[row, 0], matrix[row, 1], matrix[row, 2]
        plane = planes[row]
        for at in range(len(plane)):
            plane[at] = a * x[at] + b * y[at] + c


@kernel
def unit_patches(padded, points, side, patches):
    """Write the patch at each point, with a mean of 0 and a norm of 1, as `N/BLOCK side*side BLOCK`."""
    for number in range(points.shape[1]):
        x, y = points[0, number], points[1, number]
        for row in range(side):
            for column in range(side):
                patches[number // BLOCK, row * side + column, number % BLOCK] = padded[y + row, x + column]
    for at in range(0, patches.size, side * side * BLOCK):
        mean = squares = load(patches, at, BLOCK) * 0
        for k in range(at, at + side * side * BLOCK, BLOCK):
            mean += load(patches, k, BLOCK) / (side * side)
        for k in range(at, at + side * side * BLOCK, BLOCK):
            squares += (load(patches, k, BLOCK) - mean) * (load(patches, k, BLOCK) - mean)
        norms = np.empty(BLOCK, np.float32)
        store(norms, 0, squares)
        scale = 1 / (load(np.sqrt(norms), 0, BLOCK) + 1e-3)
        for k in range(at, at + side * side * BLOCK, BLOCK):
            store(patches, k, (load(patches, k, BLOCK) - mean) * scale)


@kernel
def best_correlations(patches1, patches2, points1, points2, reach_x, reach_y, best, best_scores, rivals):
    """Write the best match within reach of each patch of image 1, and the best score of each of image 2.

    `patches1` is `N pixels`, and `patches2` is from `unit_patches`, with `points2` padded to whole blocks.
    Blocks that are out of reach are skipped, so the points of a block should lie close together.
    """
    pixels, scores = patches1.shape[1], np.empty(BLOCK, np.float32)
    for first in range(0, points2.shape[1], BLOCK):
        xs, ys = load(points2, first, BLOCK), load(points2, points2.shape[1] + first, BLOCK)
        for i in range(len(patches1)):
            x, y = points1[0, i], points1[1, i]
            is_near = min(reach_x - max(xs - x, x - xs), reach_y - max(ys - y, y - ys)) >= 0
            if lane_sum(where(is_near, (xs & 0) + 1, 0)):
                score = load(rivals, first, BLOCK) * 0
                for k in range(pixels):
                    score += load(patches2, first * pixels + k * BLOCK, BLOCK) * patches1[i, k]
                score = where(is_near, score, 0)
                store(rivals, first, max(load(rivals, first, BLOCK), score))
                if lane_max(score) > best_scores[i]:
                    store(scores, 0, score)
                    best[i], best_scores[i] = first + scores.argmax(), lane_max(score)
