"""The street of the example video. Every seed has oncoming traffic, a car ahead and parked cars."""

import math
from dataclasses import replace

import numpy as np

from semraft.data.synthetic.world import bodies, route
from semraft.data.synthetic.world.bodies import CAR, PERSON, SceneBuilder, Street

LANE_M = 3.2
STREET = Street(
    lane_x=(-LANE_M, 0.0, LANE_M), own_lane=1, left=-1.5 * LANE_M, right=1.5 * LANE_M, lane_width=LANE_M
)
"""The left lane has the oncoming traffic, and the right lane the parked cars."""
SEEN_M = 80.0
"""Vehicles are placed so that the street is busy up to this far ahead."""
PITCH_RAD = -0.03
"""The camera looks slightly down, so that the road is visible above the hood."""


def draw_example_route(scene: SceneBuilder, duration_s: float) -> route.Route:
    """Sample a drive at a constant speed along a city street."""
    motion = route.Motion()
    surroundings = route.build_surroundings(scene, STREET, "city", motion, duration_s)
    # Nobody brakes here, so people must stay off the road.
    is_on_road = np.abs(surroundings["position1"][:, 0]) < STREET.right
    surroundings = surroundings[~(is_on_road & (surroundings["label"] == PERSON))]
    _add_traffic(scene, motion.speed, duration_s)
    course = route.draw_route(scene.rng, np.concatenate([surroundings, scene.take_patches()]), motion)
    return replace(course, height_m=round(scene.rng.uniform(1.3, 1.6), 2), tilt=(PITCH_RAD, 0.0))


def _add_traffic(scene: SceneBuilder, speed_m_s: float, duration_s: float) -> None:
    rng = scene.rng
    oncoming_x, own_x, parked_x = STREET.lane_x
    route.add_vehicle(scene, own_x, rng.uniform(16, 22), 0.0, speed_m_s)

    oncoming_m_s = rng.uniform(8, 11)
    z = rng.uniform(16, 24)
    while z < (speed_m_s + oncoming_m_s) * duration_s + SEEN_M:
        route.add_vehicle(scene, oncoming_x, z, math.pi, oncoming_m_s)
        z += rng.uniform(18, 28)

    z = rng.uniform(10, 16)
    while z < speed_m_s * duration_s + SEEN_M:
        bodies.add_car(scene, bodies.moving_body(scene, parked_x + 0.5, z, 0.0, 0.0, 0.0, CAR))
        z += rng.uniform(7, 16)
