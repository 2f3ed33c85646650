"""Numba kernels that find the pixels of frame 1 that land on one place of frame 2 (`ops.collisions`).

A pixel is named by its index in the flattened image, and -1 means no pixel.
"""

import numpy as np

from semraft.ops.kernels.compiled import exact_kernel, expanded
from semraft.ops.kernels.cpu.segments_numba import find_root

MIN_JUMP_PX = 0.3
"""Two pixels can belong to different surfaces if their flows differ by more than this."""
MAX_SLOPE = 0.9
"""A larger change of the flow per pixel is a motion boundary, and not the deformation of a surface."""
FOOTPRINT_PX = 0.7
"""Half the side of a pixel's square. It exceeds 0.5, because an outline lies anywhere between two pixels."""
MAX_ARRIVALS = 8
"""The number of pixels per place that are examined. It bounds the time for a flow that collapses."""
MAX_RELATIVE_CHANGE = 0.4
"""Neighbors belong to one overlap if their motions relative to their rivals differ by at most this much."""


@exact_kernel
def land(flow, valid):
    """Move every valid pixel to the place, or pixel of frame 2, that is nearest to its match.

    Returns:
        The place of each pixel, or -1 if it is invalid or leaves the frame.
        The last pixel that arrived at each place.
        For each pixel, the pixel that arrived at its place before it.
        A uint8 mask of the places where different flows arrived.
    """
    height, width = valid.shape
    vectors = flow.reshape(-1, 2)
    places = np.full(valid.size, -1, np.int32)
    last = np.full(valid.size, -1, np.int32)
    earlier = np.empty(valid.size, np.int32)
    contested = np.zeros(valid.size, np.uint8)
    for row in range(height):
        for column in range(width):
            x = np.float32(column) + flow[row, column, 0]
            y = np.float32(row) + flow[row, column, 1]
            if valid[row, column] and 0 <= x <= width - 1 and 0 <= y <= height - 1:
                pixel = np.uint32(row * width + column)
                place = np.uint32(int(y + 0.5) * width + int(x + 0.5))
                other = last[place]
                places[pixel] = place
                earlier[pixel] = other
                last[place] = pixel
                if other >= 0 and _jump(vectors, pixel, other) > MIN_JUMP_PX:
                    contested[place] = 1
    return places, last, earlier, contested


@exact_kernel
def select(places, chosen):
    """Return the pixels that land on a place where the mask `chosen` is set, in ascending order."""
    pixels = np.empty(places.size, np.int32)
    count = 0
    for pixel in range(places.size):
        if places[pixel] >= 0 and chosen[np.uint32(places[pixel])]:
            pixels[count] = pixel
            count += 1
    return pixels[:count]


@exact_kernel
def color_changes(image1, image2, flow, pixels):
    """Subtract each pixel's color from frame 2's bilinear color at its match, which must be in the frame."""
    height, width, _ = image1.shape
    changes = np.empty((pixels.size, 3), np.float32)
    for number in range(pixels.size):
        row = np.uint32(pixels[number]) // np.uint32(width)
        column = np.uint32(pixels[number]) % np.uint32(width)
        x = np.float32(column) + flow[row, column, 0]
        y = np.float32(row) + flow[row, column, 1]
        left, top = np.uint32(x), np.uint32(y)
        right, bottom = np.uint32(min(left + 1, width - 1)), np.uint32(min(top + 1, height - 1))
        across, down = x - np.float32(left), y - np.float32(top)
        for channel in range(3):
            upper = _lerp(image2[top, left, channel], image2[top, right, channel], across)
            lower = _lerp(image2[bottom, left, channel], image2[bottom, right, channel], across)
            changes[number, channel] = _lerp(upper, lower, down) - np.float32(image1[row, column, channel])
    return changes


@exact_kernel
def mismatches(image1, image2, flow, inside, contrast, tolerance):
    """Test in every second row and column whether the color error exceeds `tolerance` plus the contrast."""
    height, width = inside.shape
    wrong = np.zeros(((height + 1) // 2, (width + 1) // 2), np.bool_)
    for half_row in range(wrong.shape[0]):
        for half_column in range(wrong.shape[1]):
            row, column = np.uint32(2 * half_row), np.uint32(2 * half_column)
            if inside[row, column]:
                x = np.uint32(np.float32(column) + flow[row, column, 0] + 0.5)
                y = np.uint32(np.float32(row) + flow[row, column, 1] + 0.5)
                error = 0
                for channel in range(3):
                    error += abs(np.int64(image2[y, x, channel]) - np.int64(image1[row, column, channel]))
                wrong[half_row, half_column] = error > tolerance + contrast[row, column]
    return wrong


@exact_kernel
def find_rivals(flow, valid, pixels, costs, last, earlier):
    """Find, for each pixel, the cheapest of `pixels` on another surface whose footprint contains its match.

    A pixel's footprint is its square, moved and deformed by the flow. A surface therefore does not cover
    itself where it shrinks, and has no gaps where it grows.

    Returns:
        For every pixel of the image, the position of its rival in `pixels`.
    """
    height, width = valid.shape
    vectors = flow.reshape(-1, 2)
    rivals = np.full(valid.size, -1, np.int32)
    for number in range(pixels.size):
        pixel = pixels[number]
        row, column = divmod(pixel, width)
        x, y = column + vectors[pixel, 0], row + vectors[pixel, 1]
        xx, yx = _slope(flow, valid, row, column, 0, 1)
        xy, yy = _slope(flow, valid, row, column, 1, 0)
        xx += 1
        yy += 1
        limit = FOOTPRINT_PX * abs(xx * yy - xy * yx)
        reach_x, reach_y = FOOTPRINT_PX * (abs(xx) + abs(xy)), FOOTPRINT_PX * (abs(yx) + abs(yy))
        for place_y in range(max(int(y - reach_y + 0.5), 0), min(int(y + reach_y + 1.5), height)):
            for place_x in range(max(int(x - reach_x + 0.5), 0), min(int(x + reach_x + 1.5), width)):
                other = last[place_y * width + place_x]
                for _ in range(MAX_ARRIVALS):
                    if other < 0:
                        break
                    if _jump(vectors, pixel, other) > MIN_JUMP_PX:
                        dx = other % width + vectors[other, 0] - x
                        dy = other // width + vectors[other, 1] - y
                        is_inside = max(abs(yy * dx - xy * dy), abs(xx * dy - yx * dx)) <= limit
                        if is_inside and (rivals[other] < 0 or costs[number] < costs[rivals[other]]):
                            rivals[other] = number
                    other = earlier[other]
    return rivals


@exact_kernel
def group_overlaps(pixels, relative, width):
    """Label the 8-connected groups of ascending `pixels` that move alike relative to their rivals."""
    groups = np.arange(pixels.size)
    above = 0
    for number in range(pixels.size):
        pixel = pixels[number]
        while pixels[above] < pixel - width - 1:
            above += 1
        tolerance = MAX_RELATIVE_CHANGE * max(abs(relative[number, 0]), abs(relative[number, 1]))
        for other in (number - 1, above, above + 1, above + 2):
            if not 0 <= other < number or _jump(relative, number, other) > tolerance:
                continue
            if pixel - pixels[other] <= width + 1 and abs(pixel % width - pixels[other] % width) <= 1:
                first, second = find_root(groups, number), find_root(groups, other)
                groups[max(first, second)] = min(first, second)
    for number in range(pixels.size):
        groups[number] = groups[groups[number]]
    return groups


@expanded
def _slope(flow, valid, row, column, down, across):
    """Return the change of the flow per pixel along one axis, from the side on which it is smaller."""
    height, width = valid.shape
    slope_x, slope_y = 0.0, 0.0
    smallest = MAX_SLOPE
    for side in (-1, 1):
        y, x = row + side * down, column + side * across
        if 0 <= y < height and 0 <= x < width and valid[y, x]:
            dx = flow[y, x, 0] - flow[row, column, 0]
            dy = flow[y, x, 1] - flow[row, column, 1]
            if abs(dx) < smallest and abs(dy) < smallest:
                smallest = max(abs(dx), abs(dy))
                slope_x, slope_y = side * dx, side * dy
    return slope_x, slope_y


@expanded
def _jump(vectors, first, second):
    return max(abs(vectors[first, 0] - vectors[second, 0]), abs(vectors[first, 1] - vectors[second, 1]))


@expanded
def _lerp(start, end, weight):
    return np.float32(start) + weight * (np.float32(end) - np.float32(start))
