"""Numba kernels for the driving world's geometry: the visible patch at each pixel, and its motion.

The kernels do not use `fastmath`, so every processor computes the same scene.
"""

import numpy as np

from semraft.ops.kernels.compiled import exact_kernel

EDGE_BAND = 1.02
"""A pixel outside a patch is uncertain within this distance of an edge, because the edge may then cross a
cell that has the pixel as a corner. The unit is the cell's width along the edge's normal, |n_x| + |n_y|."""
BORDER_TOLERANCE_PX = 1e-3
"""A match this far outside the frame still counts as inside, which absorbs rounding for a static camera."""


@exact_kernel
def find_nearest(order, boxes, edges, ellipse, x, y, patch, nearest, beside):
    """Write each pixel's nearest patch and its inverse depth. Ties go to the first patch in `order`.

    `edges` are the affine functions of the pixel that `geometry` derives. `beside` receives the inverse depth
    of the nearest patch that ends next to the pixel.
    """
    band = np.float32(EDGE_BAND)
    along = np.empty(5, np.float32)
    for q in order:
        left, right, top, bottom = boxes[q]
        for row in range(top, bottom):
            for k in range(5):
                along[k] = edges[q, k, 1] * y[row] + edges[q, k, 2]
            for column in range(left, right):
                inverse_depth = along[4] + edges[q, 4, 0] * x[column]
                if inverse_depth <= nearest[row, column]:
                    continue
                a, b = along[0] + edges[q, 0, 0] * x[column], along[1] + edges[q, 1, 0] * x[column]
                c, d = along[2] + edges[q, 2, 0] * x[column], along[3] + edges[q, 3, 0] * x[column]
                margin = a * a - b * b - c * c if ellipse[q] else min(min(a, b), min(c, d))
                if margin >= 0:
                    nearest[row, column], patch[row, column] = inverse_depth, q
                elif margin > -band:
                    beside[row, column] = max(beside[row, column], inverse_depth)


@exact_kernel
def follow(
    matches, shifts, x, y, patch, other_patch, uncertain, order, reach, surfaces, boxes, ellipse,
    flow, stretch, occluded,
):  # fmt: skip
    """Write each pixel's flow, depth ratio and occlusion, from the view of `patch` to that of `other_patch`.

    Most matches fall between four certain pixels that show the same patch, which is then visible in the whole
    cell. Proof: suppose that another patch were in front somewhere in the cell. Inverse depth is affine, so
    its plane would be in front at one of the corners. The patch cannot contain that corner, so it would end
    within the cell and the corner would be uncertain. All other matches are tested against every patch.
    """
    height, width = patch.shape
    least, tolerance = np.float32(1e-6), np.float32(BORDER_TOLERANCE_PX)
    last_x, last_y = np.float32(width - 1 + BORDER_TOLERANCE_PX), np.float32(height - 1 + BORDER_TOLERANCE_PX)
    for row in range(height):
        down = np.float32(y[row])
        for column in range(width):
            source_patch, across = patch[row, column], np.float32(x[column])
            m = shifts[source_patch]
            change = m[2, 0] * across + m[2, 1] * down
            ratio = change + m[2, 2]
            divisor = max(ratio, least)
            u = (m[0, 0] * across + m[0, 1] * down + m[0, 2] - across * change) / divisor
            v = (m[1, 0] * across + m[1, 1] * down + m[1, 2] - down * change) / divisor
            flow[row, column, 0], flow[row, column, 1], stretch[row, column] = u, v, ratio
            end_x, end_y = u + np.float32(column), v + np.float32(row)
            if not (ratio > 0 and -tolerance < end_x < last_x and -tolerance < end_y < last_y):
                occluded[row, column] = True
                continue
            i, j = min(max(int(end_y), 0), height - 2), min(max(int(end_x), 0), width - 2)
            target_patch, certain = other_patch[i, j], True
            for corner in ((i, j), (i, j + 1), (i + 1, j), (i + 1, j + 1)):
                certain &= other_patch[corner] == target_patch and not uncertain[corner]
            if certain:
                occluded[row, column] = target_patch != source_patch
            else:
                occluded[row, column] = _is_covered(
                    matches[source_patch], x[column], y[row], source_patch, x[0], y[0], order, reach,
                    surfaces, boxes, ellipse,
                )  # fmt: skip


@exact_kernel
def _is_covered(match, x, y, source_patch, left, top, order, reach, surfaces, boxes, ellipse):
    """Return whether another patch hides a pixel's point at its exact position in the other view."""
    across = match[0, 0] * x + match[0, 1] * y + match[0, 2]
    down = match[1, 0] * x + match[1, 1] * y + match[1, 2]
    depth = match[2, 0] * x + match[2, 1] * y + match[2, 2]
    x, y = across / depth, down / depth
    source_surface = surfaces[source_patch]
    source_inverse = source_surface[0, 0] * x + source_surface[0, 1] * y + source_surface[0, 2]
    source_inverse *= 1 + 1e-6  # Faces that share an edge must not hide each other there.
    for q in order:
        if reach[q] <= source_inverse:
            return False
        # Inside the frame, a box extends at least one pixel beyond its patch on every side.
        if q == source_patch or not (
            boxes[q, 0] - 1 < x - left < boxes[q, 1] and boxes[q, 2] - 1 < y - top < boxes[q, 3]
        ):
            continue
        m = surfaces[q]
        inverse = m[0, 0] * x + m[0, 1] * y + m[0, 2]
        if inverse > source_inverse:
            s, t = m[1, 0] * x + m[1, 1] * y + m[1, 2], m[2, 0] * x + m[2, 1] * y + m[2, 2]
            if ellipse[q]:
                covered = (2 * s - inverse) ** 2 + (2 * t - inverse) ** 2 <= inverse**2
            else:
                covered = 0 <= s <= inverse and 0 <= t <= inverse
            if covered:
                return True
    return False
