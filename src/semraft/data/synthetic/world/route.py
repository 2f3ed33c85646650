"""The street of a drive, its traffic, and the camera's path along it as a function of time."""

import math
import random
from dataclasses import dataclass

import numpy as np
from jaxtyping import Float64, Shaped

from semraft.data.synthetic.world import bodies, layout
from semraft.data.synthetic.world.bodies import BUILDING, CAR, LARGE_VEHICLE, PERSON, SKY, THIN, VEGETATION
from semraft.data.synthetic.world.geometry import camera_rotation

_BLOCK_M = 75.0
"""Length of the roadside that `layout` fills with poles and trees."""
_STEP_S = 0.1
"""The time between the two poses of a patch."""


@dataclass(frozen=True, kw_only=True, slots=True)
class Motion:
    """How the car drives and where its camera looks.

    Attributes:
        speed: The speed in meters per second.
        turn_rate: The largest rate of turning at that speed, in radians per second.
        yaw_deg: The camera's direction: 0 is forward, 90 is to the right and 180 is backward.
    """

    speed: float = 12.0
    turn_rate: float = 0.02
    yaw_deg: float = 0.0

    def distance_m(self, time_s: float) -> float:
        """Compute the distance that the car has driven after `time_s` seconds."""
        return time_s * self.speed

    def seen_m(self, duration_s: float) -> tuple[float, float]:
        """Return the start and the end of the part of the street that the camera sees during a drive."""
        ahead = math.cos(math.radians(self.yaw_deg))
        return -_BLOCK_M * (2 if ahead < -0.3 else 1), self.distance_m(duration_s) + _BLOCK_M * (1 + ahead)


@dataclass(frozen=True)
class Route:
    """A street with its traffic at time 0, and the camera's path."""

    patches: Shaped[np.ndarray, " Q"]
    motion: Motion
    height_m: float
    tilt: tuple[float, float]
    """The pitch and roll of the camera's mounting, in radians."""
    phases: tuple[float, ...]

    def suspension(self, z: float, speed: float) -> tuple[float, float, float]:
        """Return the car's lift, pitch and roll. They vary with distance, so a stationary car is still."""
        lift, pitch, roll = (
            size * math.sin(rate * z / speed + phase)
            for size, rate, phase in zip((0.008, 0.003, 0.002), (9, 7, 5), self.phases[1:], strict=True)
        )
        return lift, pitch, roll

    def pose(self, time_s: float) -> tuple[Float64[np.ndarray, "3"], Float64[np.ndarray, "3 3"]]:
        """Return the camera's position and its world-to-camera rotation."""
        z, speed = self.motion.distance_m(time_s), max(self.motion.speed, 3.0)
        bend = abs(self.motion.turn_rate) / speed
        sway_m = min(0.6, 0.05 / max(bend, 1e-9))
        per_m = math.sqrt(bend / sway_m)
        winding = per_m * z + self.phases[0]
        lift, pitch, roll = self.suspension(z, speed)
        car = camera_rotation(math.atan(sway_m * per_m * math.cos(winding)), pitch, roll)
        mounting = camera_rotation(math.radians(self.motion.yaw_deg), *self.tilt)
        return np.array([sway_m * math.sin(winding), lift - self.height_m, z]), mounting @ car

    def patches_at(self, time_s: float) -> Shaped[np.ndarray, " Q"]:
        """Return the patches with their first pose at the given time."""
        now = self.patches.copy()
        now["position1"] += (now["position2"] - now["position1"]) * time_s / _STEP_S
        rates = np.array([0.5, 4.0])  # Vehicles sway slowly about their heading, and legs swing.
        now["turn1"] += (now["turn2"] - now["turn1"]) * np.sin(rates * time_s) / (rates * _STEP_S)
        now["position1"][now["label"] == SKY] = self.pose(time_s)[0]
        return now


def draw_route(rng: random.Random, patches: Shaped[np.ndarray, " Q"], motion: Motion) -> Route:
    """Sample the camera's mounting and its path along a street."""
    phases = tuple(rng.uniform(0, 2 * math.pi) for _ in range(4))
    height_m, tilt = rng.uniform(1.15, 1.9), (rng.gauss(-0.02, 0.05), rng.gauss(0, 0.015))
    return Route(patches, motion, height_m, tilt, phases)


def speeds_m_s(patches: Shaped[np.ndarray, " Q"]) -> Float64[np.ndarray, " Q"]:
    """Compute the speed of each patch's body over the ground."""
    return np.asarray(np.linalg.norm(patches["position2"] - patches["position1"], axis=1) / _STEP_S)


def build_surroundings(
    scene: bodies.SceneBuilder, street: bodies.Street, kind: str, motion: Motion, duration_s: float
) -> Shaped[np.ndarray, " Q"]:
    """Sample the sky, the ground and the roadsides of a "city", "suburb" or "country" street."""
    yaw, length = math.radians(motion.yaw_deg), motion.distance_m(duration_s)
    origin = (0.0, 0.0, 0.0)
    layout.add_sky_and_ground(scene, street, layout.Ego(origin, origin, origin, origin))
    ground = scene.take_patches()
    ground["turn1"][0, 0] = ground["turn2"][0, 0] = yaw
    ground["texel_count"][1:, 1] *= (length + 4_000) / -ground["down"][1:, 2]
    ground["corner"][1:, 2], ground["down"][1:, 2] = length + 2_000, -length - 4_000
    starts = np.arange(*motion.seen_m(duration_s), _BLOCK_M) + scene.rng.uniform(0, 30)
    blocks = [_block(scene, street, kind, z, yaw) for z in starts]
    return np.concatenate([ground, *blocks])


def _block(
    scene: bodies.SceneBuilder, street: bodies.Street, kind: str, z: float, yaw: float
) -> Shaped[np.ndarray, " Q"]:
    """Sample both roadsides from `z` on, for a camera that looks in the direction `yaw`."""
    for side in (-1, 1):
        layout.add_roadside(scene, street, side, kind)
    if kind != "country":
        bodies.add_people(scene, street)
    block = scene.take_patches()
    block = block[block["position1"][:, 2] < _BLOCK_M - 10]
    hills = block["right"][:, 0] > 100
    for edge, axis in (("right", 0), ("down", 1)):  # Sidewalks and barriers end where the next block starts.
        share = np.minimum(_BLOCK_M / np.maximum(np.abs(block[edge][:, 2]), 1e-9), 1)
        block["corner"][:, 2] += np.minimum(block[edge][:, 2], 0) * (1 - share)
        block[edge][:, 2] *= share
        block["texel_count"][:, axis] *= share
    flat = np.isin(block["label"], (VEGETATION, THIN, PERSON))
    for frame in "12":
        block[f"position{frame}"][:, 2] += z
        block[f"turn{frame}"][flat, 0] += yaw
        # A hill stands parallel to the street, so that the car never reaches it.
        block[f"turn{frame}"][hills, 0] = np.sign(block["position1"][hills, 0]) * math.pi / 2
    sides = np.flatnonzero(block["label"] == BUILDING)[::2]
    far_ends = block[sides + 1]
    far_ends["corner"][:, 2] += np.abs(block["right"][sides, 2])
    far_ends["closed"] = False
    return np.concatenate([block, far_ends])


def add_vehicle(scene: bodies.SceneBuilder, x: float, z: float, heading: float, speed: float) -> None:
    """Add a car or a large vehicle that drives at `speed` meters per second."""
    large = scene.rng.random() < 0.12
    turn = scene.rng.gauss(0, 0.002) * (speed > 0)
    body = bodies.moving_body(scene, x, z, heading, speed * _STEP_S, 0.0, LARGE_VEHICLE if large else CAR)
    add_parts = bodies.add_large_vehicle if large else bodies.add_car
    add_parts(scene, body._replace(turn2=(heading + turn, 0.0)))
