"""Numba functions that map arrays of points between frames and layers, in place.

They take arrays so that their loops are vectorized. A point's result does not depend on the other points.
"""

import numpy as np

from semraft.data.synthetic.shapes.outlines import BARS, EVERYWHERE, SIDE
from semraft.ops.kernels.compiled import inlined


@inlined
def project(planes, frame, k, x, y, count):
    """Apply the homography of a frame and layer `k` to the points."""
    a, b, c = planes[frame, k, 0, 0], planes[frame, k, 0, 1], planes[frame, k, 0, 2]
    d, e, f = planes[frame, k, 1, 0], planes[frame, k, 1, 1], planes[frame, k, 1, 2]
    g, h, w = planes[frame, k, 2, 0], planes[frame, k, 2, 1], planes[frame, k, 2, 2]
    for i in range(np.uint64(count)):
        scale = 1 / (g * x[i] + h * y[i] + w)
        x[i], y[i] = (a * x[i] + b * y[i] + c) * scale, (d * x[i] + e * y[i] + f) * scale


@inlined
def bend(shears, k, number, sign, x, y, count):
    """Apply one shear of layer `k` to the points, or invert it if `sign` is -1.

    The wave is an odd piecewise polynomial with period 1, slope 1 at 0, and a continuous second derivative.
    """
    k_x, k_y, phase = shears[k, number, 0], shears[k, number, 1], shears[k, number, 2]
    u_x, u_y = sign * shears[k, number, 3], sign * shears[k, number, 4]
    for i in range(np.uint64(count)):
        turns = k_x * x[i] + k_y * y[i] + phase
        t = turns - np.floor(turns + 0.5)
        square = t * t
        value = t * (1 + square * (-40 / 7 + square * (48 / 7)))
        x[i], y[i] = x[i] + u_x * value, y[i] + u_y * value


@inlined
def move(shears, shear_count, frame, k, x, y, count):
    """Apply the motion shears of layer `k` to points of its plane, from one frame to the other."""
    shears_of_motion = shear_count[k, 0]
    for i in range(shears_of_motion):
        if frame == 0:
            bend(shears, k, i, 1.0, x, y, count)
        else:
            bend(shears, k, shears_of_motion - 1 - i, -1.0, x, y, count)


@inlined
def onto_surface(to_plane, shears, shear_count, frame, k, x, y, count):
    """Map points of a frame to their positions on the surface of layer `k`."""
    project(to_plane, frame, k, x, y, count)
    if frame == 1:
        move(shears, shear_count, 1, k, x, y, count)
    for i in range(shear_count[k, 1]):
        bend(shears, k, 2 + i, 1.0, x, y, count)


@inlined
def distances(outline, form, fields, k, a, b, signed, count):
    """Compute the signed distance, negative inside, from points on a layer's surface to its outline."""
    number = outline[k]
    shift, half_width, period, beyond = form[k, 0], form[k, 1], form[k, 2], form[k, 3]
    if number == EVERYWHERE:
        for i in range(np.uint64(count)):
            signed[i] = -1e9
        return
    if number == BARS:
        for i in range(np.uint64(count)):
            bar = max(-beyond, min(beyond, np.floor(b[i] / period + 0.5)))
            signed[i] = max(abs(a[i]) - shift, abs(b[i] - period * bar) - half_width)
        return
    middle, field = (SIDE - 1) / 2, fields[number].ravel()
    right, down = np.uint64(1), np.uint64(SIDE)
    for i in range(np.uint64(count)):
        column, row = a[i] + middle, b[i] + middle
        inside_x, inside_y = max(0.0, min(SIDE - 1.001, column)), max(0.0, min(SIDE - 1.001, row))
        left, top = np.floor(inside_x), np.floor(inside_y)
        # Converting floats to unsigned integers is slow without AVX-512.
        at = np.uint64(np.int64(top * SIDE + left))
        share_x, share_y = inside_x - left, inside_y - top
        upper, lower = np.float64(field[at]), np.float64(field[at + down])
        upper += share_x * (field[at + right] - upper)
        lower += share_x * (field[at + down + right] - lower)
        value = upper + share_y * (lower - upper)
        value += max(abs(column - inside_x), abs(row - inside_y))  # Outside the field, this is a lower bound.
        signed[i] = abs(value - shift) - half_width if half_width > 0 else value


@inlined
def slopes(to_plane, shears, shear_count, frame, k, x, y, steep, count):
    """Map points like `onto_surface`, and also write the Jacobian: da/dx, da/dy, db/dx, db/dy."""
    of_x, of_y = to_plane[frame, k, 0], to_plane[frame, k, 1]
    g, h, w = to_plane[frame, k, 2, 0], to_plane[frame, k, 2, 1], to_plane[frame, k, 2, 2]
    for i in range(np.uint64(count)):
        scale = 1 / (g * x[i] + h * y[i] + w)
        a = (of_x[0] * x[i] + of_x[1] * y[i] + of_x[2]) * scale
        b = (of_y[0] * x[i] + of_y[1] * y[i] + of_y[2]) * scale
        steep[0, i], steep[1, i] = (of_x[0] - a * g) * scale, (of_x[1] - a * h) * scale
        steep[2, i], steep[3, i] = (of_y[0] - b * g) * scale, (of_y[1] - b * h) * scale
        x[i], y[i] = a, b
    of_motion, of_form = shear_count[k, 0], shear_count[k, 1]
    for step in range(of_motion * frame + of_form):
        number = of_motion - 1 - step if step < of_motion * frame else 2 + step - of_motion * frame
        sign = -1.0 if step < of_motion * frame else 1.0
        k_x, k_y, phase = shears[k, number, 0], shears[k, number, 1], shears[k, number, 2]
        u_x, u_y = sign * shears[k, number, 3], sign * shears[k, number, 4]
        for i in range(np.uint64(count)):
            turns = k_x * x[i] + k_y * y[i] + phase
            t = turns - np.floor(turns + 0.5)
            square = t * t
            slope = 1 + square * (-120 / 7 + square * (240 / 7))
            along_x = slope * (k_x * steep[0, i] + k_y * steep[2, i])
            along_y = slope * (k_x * steep[1, i] + k_y * steep[3, i])
            steep[0, i], steep[1, i] = steep[0, i] + u_x * along_x, steep[1, i] + u_x * along_y
            steep[2, i], steep[3, i] = steep[2, i] + u_y * along_x, steep[3, i] + u_y * along_y
        bend(shears, k, number, sign, x, y, count)
