"""Soft shadows that move independently over the layers without contributing to the flow.

Moving objects cast such shadows in real images, and a network that has never seen one mistakes it for an
object.
"""

import math
import random
from typing import NamedTuple

import numpy as np
from jaxtyping import Float32, Float64, Int64

from semraft.data.synthetic.shapes import layer_motion
from semraft.data.synthetic.shapes.outlines import REACH, SIDE, OutlineBank
from semraft.data.synthetic.shapes.points import distances, project
from semraft.ops.kernels.compiled import exact_kernel


class Shadows(NamedTuple):
    """The shadows of a scene. There may be none."""

    to_plane: Float64[np.ndarray, "2 S 3 3"]
    """The map from each frame's centered pixel coordinates to the samples of the outline's field."""
    outline: Int64[np.ndarray, " S"]
    softness: Float64[np.ndarray, " S"]
    """Width of the soft border, in samples of the field."""
    light: Float64[np.ndarray, " S"]
    """Fraction of the light that remains in the shadow."""


def draw_shadows(
    rng: random.Random, probability: float, size: tuple[int, int], speed_px: float, outlines: OutlineBank
) -> Shadows:
    """With the given probability, sample one to three shadows that each move by about `speed_px`."""
    count = rng.randint(1, 3) if rng.random() < probability else 0
    to_plane = np.zeros((2, count, 3, 3))
    outline, softness, light = np.zeros(count, np.int64), np.zeros(count), np.zeros(count)
    for number in range(count):
        outline[number] = rng.randrange(len(outlines.fields))
        outlines.make(int(outline[number]))
        per_px = REACH / (math.sqrt(size[0] * size[1]) * rng.uniform(0.15, 1.0))
        turn = rng.uniform(0, 2 * math.pi)
        cosine, sine = per_px * math.cos(turn), per_px * math.sin(turn)
        onto = layer_motion.affine(cosine, sine, 0.0, -sine, cosine, 0.0)
        place = rng.uniform(-0.6, 0.6) * size[1], rng.uniform(-0.6, 0.6) * size[0]
        away, way = rng.uniform(0, 2 * math.pi), speed_px * rng.expovariate(1)
        moved = place[0] + way * math.cos(away), place[1] + way * math.sin(away)
        to_plane[0, number] = onto @ layer_motion.shift(-place[0], -place[1])
        to_plane[1, number] = onto @ layer_motion.shift(-moved[0], -moved[1])
        softness[number] = per_px * rng.uniform(1, 5) + (rng.random() < 0.4) * rng.uniform(0, 15)
        light[number] = rng.uniform(0.35, 0.9)
    return Shadows(to_plane, outline, softness, light)


def cast(shadows: Shadows, frame: int, outlines: OutlineBank, color: Float32[np.ndarray, "H W 3"]) -> None:
    """Cast the shadows on frame 0 or 1, in place."""
    form = np.zeros((len(shadows.outline), 4))
    arrays = shadows.to_plane, shadows.outline, shadows.softness, shadows.light
    _darken(frame, *arrays, form, outlines.fields, color)


@exact_kernel
def _darken(frame, to_plane, outline, softness, light, form, fields, color):
    height, width, _ = color.shape
    points = np.empty((3, width))
    for k in range(outline.size):
        # The shadow lies within a circle that contains the outline and its soft border. Outside the field,
        # distances may be underestimated by a factor of sqrt(2), so the circle then grows by that factor.
        c, s = to_plane[frame, k, 0, 0], to_plane[frame, k, 0, 1]
        a, b = to_plane[frame, k, 0, 2], to_plane[frame, k, 1, 2]
        square = c * c + s * s
        middle_x, middle_y = (s * b - c * a) / square, -(s * a + c * b) / square
        radius = (REACH + softness[k] / 2 + 1) / math.sqrt(square)
        if softness[k] / 2 > SIDE / 2 - REACH - 2:
            radius *= math.sqrt(2)
        for row in range(height):
            up = row - (height - 1) / 2 - middle_y
            if abs(up) > radius:
                continue
            half, centre = math.sqrt(radius * radius - up * up), middle_x + (width - 1) / 2
            first, last = max(0, math.floor(centre - half)), min(width, math.ceil(centre + half) + 1)
            for column in range(first, last):
                points[0, column - first] = column - (width - 1) / 2
                points[1, column - first] = row - (height - 1) / 2
            count = max(0, last - first)
            project(to_plane, frame, k, points[0], points[1], count)
            distances(outline, form, fields, k, points[0], points[1], points[2], count)
            for i in range(count):
                depth = max(0.0, min(1.0, 0.5 - points[2, i] / softness[k]))
                if depth > 0:
                    left = np.float32(1 - (1 - light[k]) * depth * depth * (3 - 2 * depth))
                    for channel in range(3):
                        color[row, first + i, channel] *= left
