"""Render a street with blocks, and with cars that have the shape that semraft assumes.

It tests and explains the fit, but says nothing about real cars. It shares only the vertices with that fit.
"""

from functools import cache
from itertools import product
from typing import NamedTuple

import numpy as np
from scipy import ndimage
from scipy.spatial import ConvexHull

from semraft import Instances
from semraft.inference.estimator.scene.cars.shape import build_solids
from semraft.sample.geometry.lens import centered_intrinsics

SIZE = 176, 480
CAMERA_HEIGHT_M, TRAVEL_M, WALL_M, END_M = 1.5, 0.5, 9.0, 60.0
DIMENSIONS = np.array([0.5, -0.5, 0, 0.5, 0, 1, 0.5])
_NOISE = np.random.default_rng(0).normal(size=(32, 32, 32))


class CarFrame(NamedTuple):
    image: np.ndarray
    flow: np.ndarray
    """The flow to the next frame."""
    mask: np.ndarray

    def objects(self, name: str = "car") -> Instances:
        return Instances(self.mask.astype(np.int32), (name,), track_ids=np.array([7]))


def find_entries(vertices: np.ndarray, rays: np.ndarray) -> np.ndarray:
    """Return the depth at which each ray (..., 3) enters the hull of some vertices, or infinity."""
    planes = ConvexHull(vertices).equations.astype(np.float32)
    slopes = np.tensordot(planes[:, :3] / -planes[:, 3:], rays.astype(np.float32), (1, -1))
    nearness = slopes[planes[:, 3] > 0].min(axis=0)
    hits = nearness > slopes[planes[:, 3] < 0].max(axis=0).clip(0)
    return np.where(hits, 1 / nearness.clip(1e-6), np.inf)


def _texture(points: np.ndarray) -> np.ndarray:
    coordinates = np.moveaxis(points, -1, 0)
    return sum(
        ndimage.map_coordinates(_NOISE, coordinates * scale, order=1, mode="grid-wrap") for scale in (1.3, 4)
    )


class Thing(NamedTuple):
    """A car or a block that moves along its heading. Its position is that of frame 0."""

    right_m: float
    ahead_m: float
    heading_rad: float = 0.0
    speed_m: float = 0.0
    block_m: tuple[float, float, float] | None = None
    """The width, the height and the length of a block. Default: a car, whose glass mirrors distant things."""
    color: tuple[int, int, int] = (150, 70, 60)
    shadow_m: float = 0.0
    """How far its shadow reaches beyond it."""

    def build_solids(self) -> list[np.ndarray]:
        if self.block_m is None:
            return build_solids(DIMENSIONS)
        return [np.array(list(product((-0.5, 0.5), (-1, -0.05), (-0.5, 0.5)))) * self.block_m]


@cache
def render_street(
    frame: int, things: tuple[Thing, ...], size: tuple[int, int] = SIZE
) -> tuple[np.ndarray, np.ndarray, np.ndarray]:
    """Return the image of one frame, its flow, and the number of the thing in each pixel."""
    lens = centered_intrinsics(size)
    pixels = np.dstack(np.indices(size)[::-1])
    rays = np.dstack([pixels, np.ones(size)]) @ np.linalg.inv(lens).T
    travel = np.array([0, 0, TRAVEL_M])
    nearness = np.maximum(rays[..., 1] / CAMERA_HEIGHT_M, abs(rays[..., 0]) / WALL_M)
    depths = 1 / nearness.clip(1 / (END_M - frame * TRAVEL_M))
    street = rays * depths[..., None]
    image = np.dstack([140 + 30 * _texture(street + frame * travel)] * 3)
    ids = np.zeros(size, np.int32)
    steps = np.zeros_like(rays)

    for number, thing in enumerate(things, 1):
        cos, sin = np.cos(thing.heading_rad), np.sin(thing.heading_rad)
        axes = np.array([[cos, 0, -sin], [0, 1, 0], [sin, 0, cos]])
        step = thing.speed_m * axes[2]
        position = (thing.right_m, CAMERA_HEIGHT_M, thing.ahead_m) + frame * (step - travel)
        solids = thing.build_solids()
        if thing.shadow_m:
            beyond_m = abs((street - position) @ axes.T) - abs(solids[0]).max(axis=0) * (1, 0, 1)
            image[(ids == 0) & (beyond_m < (thing.shadow_m, 0.01, thing.shadow_m)).all(axis=2)] *= 0.12
        body, *cabin = (find_entries(solid @ axes + position, rays) for solid in solids)
        entries = np.minimum.reduce([body, *cabin])
        mask = entries < depths
        depths[mask] = entries[mask]
        ids[mask] = number
        steps[mask] = step
        on_thing = rays[mask] * depths[mask, None] - position
        image[mask] = thing.color + 25 * _texture(2.5 * on_thing)[:, None]
        is_glass = mask & (entries < body)
        image[is_glass] = (50, 70, 100) + 15 * _texture(12 * rays[is_glass])[:, None]

    moved = (rays * depths[..., None] - travel + steps) @ lens.T
    flow = moved[..., :2] / moved[..., 2:] - pixels
    return image.clip(0, 255).astype(np.uint8), flow.astype(np.float32), ids


def render_car(
    frame: int,
    right_m: float,
    ahead_m: float,
    heading_rad: float,
    speed_m: float,
    size: tuple[int, int] = SIZE,
) -> CarFrame:
    """Render one frame of a street with one car, which starts at this position."""
    image, flow, ids = render_street(frame, (Thing(right_m, ahead_m, heading_rad, speed_m),), size)
    return CarFrame(image, flow, ids > 0)
