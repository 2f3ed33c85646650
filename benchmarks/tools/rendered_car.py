"""Render a street with one car that has the shape that semraft assumes.

It tests and explains the fit, but says nothing about real cars. It shares only the vertices with that fit.
"""

from functools import cache
from typing import NamedTuple

import numpy as np
from scipy import ndimage
from scipy.spatial import ConvexHull

from semraft import Instances
from semraft.geometry.lens import centered_intrinsics
from semraft.inference.scene.cars.shape import build_solids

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
    at = np.moveaxis(points, -1, 0)
    return sum(ndimage.map_coordinates(_NOISE, at * scale, order=1, mode="grid-wrap") for scale in (1.3, 4))


@cache
def render_car(
    frame: int,
    right_m: float,
    ahead_m: float,
    heading_rad: float,
    speed_m: float,
    size: tuple[int, int] = SIZE,
) -> CarFrame:
    """Render one frame. The car starts at this position, and its glass mirrors distant things."""
    lens = centered_intrinsics(size)
    pixels = np.dstack(np.indices(size)[::-1])
    rays = np.dstack([pixels, np.ones(size)]) @ np.linalg.inv(lens).T
    cos, sin = np.cos(heading_rad), np.sin(heading_rad)
    axes = np.array([[cos, 0, -sin], [0, 1, 0], [sin, 0, cos]])
    travel = np.array([0, 0, TRAVEL_M])
    position = (right_m, CAMERA_HEIGHT_M, ahead_m) + frame * (speed_m * axes[2] - travel)

    body, cabin = (find_entries(solid @ axes + position, rays) for solid in build_solids(DIMENSIONS))
    nearness = np.maximum(rays[..., 1] / CAMERA_HEIGHT_M, abs(rays[..., 0]) / WALL_M)
    street = 1 / nearness.clip(1 / (END_M - frame * TRAVEL_M))
    mask = np.minimum(body, cabin) < street
    points = rays * np.minimum.reduce([body, cabin, street])[..., None]

    image = np.dstack([140 + 30 * _texture(points + frame * travel)] * 3)
    image[mask] = (150, 70, 60) + 25 * _texture(2.5 * (points[mask] - position))[:, None]
    image[cabin < body] = (50, 70, 100) + 15 * _texture(12 * rays[cabin < body])[:, None]
    moved = (points - travel + mask[..., None] * speed_m * axes[2]) @ lens.T
    flow = moved[..., :2] / moved[..., 2:] - pixels
    return CarFrame(image.clip(0, 255).astype(np.uint8), flow.astype(np.float32), mask)
