"""Exact forward and backward flow and occlusion of layered scenes, computed from the layers' geometry."""

import numpy as np
from jaxtyping import Bool, Float32

from semraft.data.synthetic.shapes.layer_render import Rendered
from semraft.data.synthetic.shapes.layered_scene import Layers
from semraft.data.synthetic.shapes.outlines import OutlineBank
from semraft.data.synthetic.shapes.points import distances, move, onto_surface, project
from semraft.ops.kernels.compiled import exact_kernel


def flow_and_occlusion(
    layers: Layers, frame: int, seen: Rendered, other: Rendered, outlines: OutlineBank
) -> tuple[Float32[np.ndarray, "H W 2"], Bool[np.ndarray, "H W"], Bool[np.ndarray, "H W"]]:
    """Compute the flow from frame 0 or 1 to the other frame.

    A point is hidden if any layer in front of its layer covers it. The outlines are tested only near borders.
    Elsewhere, the layer at the nearest pixel of the other frame gives the answer.

    Returns:
        The flow, the mask of matches that are hidden or out of frame, and the mask of matches inside the
            frame.
    """
    flow = np.empty((*seen.layer.shape, 2), np.float32)
    occluded, stays = np.empty(seen.layer.shape, bool), np.empty(seen.layer.shape, bool)
    asked = np.empty((4, seen.layer.size))
    count = _follow(
        layers, frame, seen.layer, other.layer.ravel(), other.near.ravel(), flow, occluded, stays, asked
    )
    _cover(layers, 1 - frame, outlines.fields, asked[:, :count].copy(), occluded.reshape(-1))
    return flow, occluded, stays


@exact_kernel
def _follow(layers, frame, layer, other_layer, near, flow, occluded, stays, asked):
    """Compute every pixel's flow, processing runs of pixels on the same layer together.

    The matches near a border are written to `asked` as (centered column, centered row, pixel index, layer),
    and their count is returned.
    """
    to_plane, from_plane, shears, shear_count = layers[:4]
    height, width = layer.shape
    middle_x, middle_y = (width - 1) / 2, (height - 1) / 2
    x, y = np.empty(width), np.empty(width)
    run_x, run_y = np.empty(width), np.empty(width)
    # Without AVX-512, a loop that converts them is not vectorized.
    columns = np.arange(width).astype(np.float32)
    questions = 0
    at, half = np.empty(width, np.int32), np.float32(0.5)
    last_x, last_y = np.float32(width - 1), np.float32(height - 1)
    for row in range(height):
        seen, hidden, in_frame, vectors = layer[row], occluded[row], stays[row], flow[row].ravel()
        start = 0
        while start < width:
            k, stop = seen[start], start + 1
            while stop < width and seen[np.uint64(stop)] == k:
                stop += 1
            count, first = stop - start, np.uint64(start)
            for i in range(np.uint64(count)):
                run_x[i], run_y[i] = columns[first + i] - middle_x, row - middle_y
            project(to_plane, frame, k, run_x, run_y, count)
            move(shears, shear_count, frame, k, run_x, run_y, count)
            project(from_plane, 1 - frame, k, run_x, run_y, count)
            for i in range(np.uint64(count)):
                x[first + i], y[first + i] = run_x[i], run_y[i]
            start = stop
        for i in range(width):
            u, v = np.float32(x[i] - (columns[i] - middle_x)), np.float32(y[i] - (row - middle_y))
            vectors[2 * i], vectors[2 * i + 1] = u, v
        for i in range(width):
            # Use the stored float32 flow, so that flow and mask agree at the frame's border.
            end_x, end_y = columns[i] + vectors[2 * i], np.float32(row) + vectors[2 * i + 1]
            inside = (end_x >= 0) & (end_x <= last_x) & (end_y >= 0) & (end_y <= last_y)
            in_frame[i] = inside
            at[i] = np.int32(end_y + half) * np.int32(width) + np.int32(end_x + half) if inside else -1
        for i in range(width):
            if at[i] < 0:
                hidden[i] = True
            elif near[np.uint64(at[i])]:
                hidden[i] = False
                asked[0, questions], asked[1, questions] = x[i], y[i]
                asked[2, questions], asked[3, questions] = row * width + i, seen[i]
                questions += 1
            else:
                hidden[i] = other_layer[np.uint64(at[i])] < seen[i]
    return questions


@exact_kernel
def _cover(layers, frame, fields, asked, occluded):
    """Mark as occluded each pixel in `asked` whose match is covered by a layer in front of its layer."""
    to_plane, _, shears, shear_count, boxes, outline, form = layers[:7]
    count = asked.shape[1]
    points, places, behind = np.empty((3, count)), np.empty(count, np.int64), np.empty(count, np.bool_)
    middle_x, middle_y = (boxes[frame, -1, 3] - 1) / 2, (boxes[frame, -1, 1] - 1) / 2
    for j in range(outline.size - 1):
        top, bottom = boxes[frame, j, 0] - middle_y, boxes[frame, j, 1] - middle_y
        left, right = boxes[frame, j, 2] - middle_x, boxes[frame, j, 3] - middle_x
        inside = 0
        for i in range(count):  # This loop has no branches, so it is vectorized.
            x, y = asked[0, i], asked[1, i]
            behind[i] = (asked[3, i] > j) & (left <= x) & (x < right) & (top <= y) & (y < bottom)
        for i in range(count):
            if behind[i]:
                points[0, inside], points[1, inside], places[inside] = asked[0, i], asked[1, i], i
                inside += 1
        onto_surface(to_plane, shears, shear_count, frame, j, points[0], points[1], inside)
        distances(outline, form, fields, j, points[0], points[1], points[2], inside)
        for i in range(inside):
            if points[2, i] < 0:
                occluded[np.int64(asked[2, places[i]])] = True
                asked[3, places[i]] = -1  # Skip this pixel for the remaining layers.
