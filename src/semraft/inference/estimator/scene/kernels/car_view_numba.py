"""The kernels that compute a car's outline and flow from its state, with their derivatives.

`cars.car_state` describes the state, and `cars.shape` the faces.
"""

import math

import numpy as np

from semraft.inference.estimator.scene.cars import car_state as at
from semraft.inference.estimator.scene.kernels.car_rays_numba import (
    BACK,
    CLOSEST,
    DEPTH,
    FRONT,
    FRONT_SHARE,
    GAP,
    SEEN,
    cast_rays,
)
from semraft.ops.kernels.compiled import kernel

type Faces = tuple[np.ndarray, np.ndarray, np.ndarray, int]
type Placed = tuple[np.ndarray, np.ndarray, np.ndarray]
"""The planes along the road's axes, the derivatives of their offsets by the dimensions, and the maps."""

MIN_INCIDENCE = 0.15
"""The limit on the cosine between a ray and a normal, which keeps the depth's derivatives finite."""
MIN_DEPTH_RATIO = 0.15
"""The limit on the ratio of a point's depth in image 2 to its depth in image 1."""
_STEP = 1e-6
_VALUE = at.FIRST_DIMENSION


@kernel
def _compute_map(state: np.ndarray, projection: np.ndarray, matrix: np.ndarray) -> None:
    """Compute the affine map (6, 4) from a point to the car's axes and to homogeneous pixels of image 2."""
    cos, sin = math.cos(state[at.HEADING]), math.sin(state[at.HEADING])
    stretch = math.exp(state[at.STRETCH])
    for column in range(4):
        x, y, z, w = 1.0 * (column == 0), 1.0 * (column == 1), 1.0 * (column == 2), 1.0 * (column == 3)
        across = x - w * state[at.X]
        along = stretch * (z - w * state[at.Z]) + state[at.SHEAR] * across
        right = cos * across - sin * along
        ahead = sin * across + cos * along
        down = y - w * state[at.Y]
        matrix[0, column] = right + state[at.ROLL] * down
        matrix[1, column] = down + state[at.PITCH] * ahead - state[at.ROLL] * right
        matrix[2, column] = ahead - state[at.PITCH] * down

        slip = w * state[at.SLIP] + state[at.HEADING_RATE] * ahead - state[at.ROLL_RATE] * down
        lift = w * state[at.LIFT] + state[at.ROLL_RATE] * right - state[at.PITCH_RATE] * ahead
        speed = w * state[at.SPEED] + state[at.PITCH_RATE] * down - state[at.HEADING_RATE] * right
        shift = cos * slip + sin * speed
        x += shift
        y += lift - state[at.PITCH] * speed
        z += (cos * speed - sin * slip - state[at.SHEAR] * shift) / stretch
        z -= w * state[at.TRAVEL] * state[at.Y]
        for row in range(3):
            matrix[3 + row, column] = projection[row, 0] * x + projection[row, 1] * y + projection[row, 2] * z


@kernel
def place_car(state: np.ndarray, faces: Faces, projection: np.ndarray) -> Placed:
    """Build a car's planes. The last of the maps is `_compute_map`'s, and the others are its derivatives."""
    normals, supports, gradients, _ = faces
    maps = np.empty((_VALUE + 1, 6, 4), np.float32)
    exact = np.empty((6, 4))
    nudged = np.empty((6, 4))
    _compute_map(state, projection, exact)
    for entry in range(_VALUE):
        value = state[entry]
        state[entry] += _STEP
        _compute_map(state, projection, nudged)
        state[entry] = value
        for row in range(6):
            for column in range(4):
                maps[entry, row, column] = (nudged[row, column] - exact[row, column]) / _STEP
                maps[_VALUE, row, column] = exact[row, column]

    planes = np.zeros((len(normals), 4), np.float32)
    growth = np.zeros((len(normals), at.SIZE - _VALUE), np.float32)
    for face in range(len(normals)):
        offset = -np.inf
        for vertex in range(supports.shape[1]):
            support = supports[face, vertex]
            for entry in range(at.SIZE - _VALUE):
                support += gradients[face, vertex, entry] * state[_VALUE + entry]
            if support > offset:
                offset = support
                for entry in range(at.SIZE - _VALUE):
                    growth[face, entry] = gradients[face, vertex, entry]
        for row in range(3):
            for column in range(4):
                planes[face, column] += normals[face, row] * exact[row, column]
        planes[face, 3] -= offset
    return planes, growth, maps


@kernel
def _apply(matrix: np.ndarray, rays: np.ndarray, depths: np.ndarray, points: np.ndarray) -> None:
    """Apply an affine map (3, 4) to the points at these depths of the rays."""
    for row in range(3):
        a, b, c, d = matrix[row, 0], matrix[row, 1], matrix[row, 2], matrix[row, 3]
        for ray in range(len(depths)):
            points[row, ray] = (a * rays[0, ray] + b * rays[1, ray] + c * rays[2, ray]) * depths[ray] + d


@kernel
def _differentiate_heights(
    placed: Placed, normals: np.ndarray, rays: np.ndarray, depths: np.ndarray, faces: np.ndarray
) -> np.ndarray:
    """Return the derivatives (SIZE, N) of the height of each point above its face."""
    _, growth, maps = placed
    derivatives = np.zeros((at.SIZE, len(depths)), np.float32)
    normal = np.empty((3, len(depths)), np.float32)
    change = np.empty((3, len(depths)), np.float32)
    for ray in range(len(depths)):
        for row in range(3):
            normal[row, ray] = normals[faces[ray], row]
        for entry in range(at.SIZE - _VALUE):
            derivatives[_VALUE + entry, ray] = -growth[faces[ray], entry]
    for entry in range(at.TRAVEL):
        _apply(maps[entry, :3], rays, depths, change)
        for row in range(3):
            for ray in range(len(depths)):
                derivatives[entry, ray] += normal[row, ray] * change[row, ray]
    return derivatives


@kernel
def measure_gaps(placed: Placed, faces: Faces, rays: np.ndarray) -> tuple[np.ndarray, np.ndarray]:
    """Return how far each ray (3, N) passes outside the car in meters, and the derivatives (SIZE, N)."""
    values, hit = cast_rays(placed[0], faces[3], rays)
    front = _differentiate_heights(placed, faces[0], rays, values[CLOSEST], hit[FRONT])
    derivatives = _differentiate_heights(placed, faces[0], rays, values[CLOSEST], hit[BACK])
    for entry in range(at.SIZE):
        for ray in range(rays.shape[1]):
            derivatives[entry, ray] += values[FRONT_SHARE, ray] * (
                front[entry, ray] - derivatives[entry, ray]
            )
    return values[GAP], derivatives


@kernel
def move_surface(placed: Placed, faces: Faces, rays: np.ndarray) -> tuple[np.ndarray, ...]:
    """Follow the points that the rays (3, N) hit to image 2. Return the fields of `shape.Surface`."""
    planes, _, maps = placed
    count = rays.shape[1]
    values, hit = cast_rays(planes, faces[3], rays)
    depths = values[DEPTH]
    heights = _differentiate_heights(placed, faces[0], rays, depths, hit[SEEN])
    moved = np.empty((3, count), np.float32)
    targets = np.empty((2, count), np.float32)
    relief = np.empty((2, count), np.float32)
    _apply(maps[_VALUE, 3:], rays, depths, moved)
    for ray in range(count):
        incidence = 0.0
        for row in range(3):
            incidence -= planes[hit[SEEN, ray], row] * rays[row, ray]
        nearness = 1 / max(moved[2, ray], MIN_DEPTH_RATIO * depths[ray])
        moved[2, ray] = nearness
        for axis in range(2):
            targets[axis, ray] = moved[axis, ray] * nearness
            parallax = (targets[axis, ray] * maps[_VALUE, 5, 3] - maps[_VALUE, 3 + axis, 3]) * nearness
            relief[axis, ray] = parallax / (depths[ray] * max(incidence, MIN_INCIDENCE))

    derivatives = np.empty((2, at.SIZE, count), np.float32)
    change = np.zeros((3, count), np.float32)
    # The dimensions come first, because they leave `change` at zero.
    for entry in range(at.SIZE - 1, -1, -1):
        if entry < _VALUE:
            _apply(maps[entry, 3:], rays, depths, change)
        for axis in range(2):
            for ray in range(count):
                by_motion = (change[axis, ray] - targets[axis, ray] * change[2, ray]) * moved[2, ray]
                derivatives[axis, entry, ray] = by_motion + relief[axis, ray] * heights[entry, ray]
    return targets, derivatives, relief, depths, values[GAP], hit[SEEN]
