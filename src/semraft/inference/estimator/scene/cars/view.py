"""A car as the camera of a pair sees it. `cars.car_state` defines the axes."""

from typing import NamedTuple

import numpy as np
from jaxtyping import Float, Float32, Int32

from semraft.inference.estimator.scene.cars.car_state import State
from semraft.inference.estimator.scene.cars.shape import build_faces
from semraft.inference.estimator.scene.correspondence.matching import Map
from semraft.inference.estimator.scene.kernels.car_view_numba import move_surface, place_car
from semraft.sample.geometry.camera import to_homogeneous
from semraft.sample.geometry.matrix import Matrix
from semraft.sample.geometry.types import CameraMotion

type Pixels = Float[np.ndarray, "2 _"]
type Rays = Float32[np.ndarray, "3 _"]
"""Directions along the road's axes, scaled to a depth of 1 in front of the camera."""


class Surface(NamedTuple):
    """The points of a car that some rays hit. A ray that misses the car takes the depth of its outline."""

    targets: Float32[np.ndarray, "2 N"]
    derivatives: Float32[np.ndarray, "2 entries N"]
    """The derivatives of the targets by the state."""
    relief: Float32[np.ndarray, "2 N"]
    """How far a target moves if the surface is dented, in pixels per meter."""
    depths_m: Float32[np.ndarray, " N"]
    gaps_m: Float32[np.ndarray, " N"]
    """How far a ray passes outside the car. It is negative inside the outline."""
    faces: Int32[np.ndarray, " N"]

    @property
    def is_cabin(self) -> np.ndarray:
        """The mask of the points above the belt line, most of which are glass."""
        return self.faces >= build_faces().first_of_cabin


class RoadView(NamedTuple):
    """The camera of a pair, relative to the road."""

    to_rays: Matrix
    """The map from the pixels of image 1 to their rays."""
    projection: Matrix
    """The map from rays to the pixels of image 2."""
    focal_px: float
    yaw_rad: float
    """The angle between the camera's axis and its path."""
    travel: float | None
    """The distance that the camera moves, divided by its height. It is None if no road shows that."""

    def rays(self, pixels: Pixels) -> Rays:
        """Return the rays of pixels of image 1."""
        return np.ascontiguousarray(self.to_rays[:, :2] @ pixels + self.to_rays[:, 2:], np.float32)

    def surface(self, state: State, rays: Rays) -> Surface:
        """Cast rays at a car, and follow the points to image 2."""
        faces = tuple(build_faces())
        return Surface(*move_surface(place_car(state, faces, self.projection), faces, rays))

    def transform(self, state: State, points: Rays) -> tuple[np.ndarray, np.ndarray, np.ndarray]:
        """Move points (3, N) with a car.

        Returns:
            The points along the car's axes, their homogeneous pixels in image 2, and the derivatives
            (entries, 3, 1) of those pixels by the entries of the state that are translations.
        """
        maps = place_car(state, tuple(build_faces()), self.projection)[2]
        both = maps[-1, :, :3] @ points + maps[-1, :, 3:]
        return both[:3], both[3:], maps[:-1, 3:, 3:]


def find_view(camera: CameraMotion, road: Map | None) -> RoadView | None:
    """Combine the camera's motion with the road's parallax. Return None if it moves mainly up or down."""
    down = np.array([0.0, 1, 0])
    forward = np.array([0.0, 0, 1])
    travel: float | None = 0.0
    if camera.translation.any():
        forward = -np.linalg.solve(camera.rotation, camera.translation)
        forward /= np.linalg.norm(forward)
        travel = None
    if road is not None:
        y, x = 2 * np.mgrid[: road.shape[0] : 8, : road.shape[1] : 8].reshape(2, -1)
        slopes = np.linalg.lstsq(to_homogeneous(np.c_[x, y]), road[::8, ::8].ravel())[0]
        down = camera.intrinsics.T @ slopes
        travel = float(np.linalg.norm(down))
    right = np.cross(down, forward)
    if not np.linalg.norm(right) > 0.5 * np.linalg.norm(down):
        return None
    right /= np.linalg.norm(right)
    axes = np.array([right, np.cross(forward, right), forward])
    return RoadView(
        to_rays=axes @ np.linalg.inv(camera.intrinsics),
        projection=camera.intrinsics @ camera.rotation @ axes.T,
        focal_px=float(camera.intrinsics[1, 1]),
        yaw_rad=float(np.arctan2(forward[0], forward[2])),
        travel=travel,
    )
