"""Layout of the driving world: the placement of all objects, and the camera's motion.

In frame 1 the camera is above the origin. All random values come from the given generator.
"""

import math
import random
from typing import NamedTuple

import numpy as np
from jaxtyping import Float64, Shaped

from semraft.data.synthetic.world.bodies import (
    BARRIER,
    BUILDING,
    ROAD,
    SIDEWALK,
    SKY,
    TERRAIN,
    THIN,
    VEGETATION,
    Body,
    SceneBuilder,
    Street,
    Vector,
    add_people,
    add_traffic,
    box_faces,
    scale_color,
    upright,
)
from semraft.data.synthetic.world.textures import SIDE, Number, TextureBank

SKY_DISTANCE_M = 5000.0


class Ego(NamedTuple):
    """The camera's position (x, y, z) and angles (yaw, pitch, roll) in both frames."""

    position1: Vector
    angles1: Vector
    position2: Vector
    angles2: Vector


def build(rng: random.Random, bank: TextureBank) -> tuple[Shaped[np.ndarray, " Q"], Ego]:
    """Sample the patches of one scene and the camera's motion through it."""
    scene = SceneBuilder(rng, bank)
    ego = _ego(rng)
    speed = ego.position2[2] - ego.position1[2]
    street = draw_street(rng)
    kind = rng.choices(("city", "suburb", "country"), (0.45, 0.35, 0.2))[0]
    add_sky_and_ground(scene, street, ego)
    for side in (-1, 1):
        add_roadside(scene, street, side, kind)
    add_traffic(scene, street, speed, kind)
    if kind != "country":
        add_people(scene, street)
    return scene.take_patches(), ego


def rescale_motion(
    interval_s: float, patches: Shaped[np.ndarray, " Q"], ego: Ego
) -> tuple[Shaped[np.ndarray, " Q"], Ego]:
    """Rescale all motion, which is sampled for 0.1 s, linearly to an interval of `interval_s` seconds."""
    if interval_s == 0.1:  # The arithmetic below would not be bit-identical.
        return patches, ego
    patches, share = patches.copy(), interval_s / 0.1
    for pose in ("position", "turn"):
        patches[f"{pose}2"] = patches[f"{pose}1"] + share * (patches[f"{pose}2"] - patches[f"{pose}1"])
    position2 = _further(ego.position1, ego.position2, share)
    return patches, ego._replace(position2=position2, angles2=_further(ego.angles1, ego.angles2, share))


def _further(start: Vector, end: Vector, share: float) -> Vector:
    x, y, z = (first + share * (second - first) for first, second in zip(start, end, strict=True))
    return x, y, z


def _ego(rng: random.Random) -> Ego:
    """Sample the camera's motion at 10 Hz: up to 32 km/h with turns, pitch and roll. 1 in 12 is
    stationary."""
    moves = rng.random() > 1 / 12
    speed = rng.uniform(0.12, 0.9) if moves else 0.0
    heading = rng.gauss(0, 0.06)
    turn = min(max(rng.gauss(0, 0.009), -0.03), 0.03) * moves
    height = rng.uniform(1.3, 1.9)
    pitch, roll = rng.gauss(-0.02, 0.02), rng.gauss(0, 0.01)
    forward = heading + turn / 2
    return Ego(
        (0.0, -height, 0.0),
        (heading, pitch, roll),
        (speed * math.sin(forward), -height + rng.gauss(0, 0.008) * moves, speed * math.cos(forward)),
        (heading + turn, pitch + rng.gauss(0, 0.003) * moves, roll + rng.gauss(0, 0.002) * moves),
    )


def draw_street(rng: random.Random) -> Street:
    lanes = rng.choices((2, 3, 4), (0.3, 0.4, 0.3))[0]
    width = rng.uniform(3.0, 3.6)
    ego_lane = rng.randrange(lanes // 2, lanes)
    left = -(ego_lane + 0.5) * width + rng.uniform(-0.3, 0.3)
    lane_x = tuple(left + (lane + 0.5) * width for lane in range(lanes))
    return Street(lane_x, ego_lane, left, left + lanes * width, width)


def static_body(x: Number, z: Number, label: int) -> Body:
    return Body((x, 0.0, z), (0.0, 0.0), (x, 0.0, z), (0.0, 0.0), label, 0, False)


def add_sky_and_ground(scene: SceneBuilder, street: Street, ego: Ego) -> None:
    """Add the sky, which moves with the camera, and the road, which hides the terrain slightly below it."""
    sky = Body(ego.position1, (0.0, 0.0), ego.position2, (0.0, 0.0), SKY, 0, False)
    edges = ((-25_000.0, -5_500.0, SKY_DISTANCE_M), (50_000.0, 0.0, 0.0), (0.0, 5_700.0, 0.0))
    scene.place(sky, edges, "sky", tint=(250, 250, 250), tile_m=(24 * SIDE, 5_700))
    scene.rows[-1]["texel_start"] = scene.rng.random() * SIDE, 0.0
    ground = ((-2_000.0, 0.06, 2_000.0), (4_000.0, 0.0, 0.0), (0.0, 0.0, -2_010.0))
    tint = scene.color((170, 180, 120), (250, 240, 200))
    scene.place(static_body(0, 0, TERRAIN), ground, "terrain", tint=tint, tile_m=5)
    width = street.right - street.left
    road = ((street.left, 0.0, 500.0), (width, 0.0, 0.0), (0.0, 0.0, -510.0))
    tint = scene.color((0.95, 0.95, 0.93), (1, 1, 1), scene.rng.uniform(170, 250))
    kind = f"road{len(street.lane_x)}"
    scene.place(static_body(0, 0, ROAD), road, kind, tint=tint, tile_m=(width, 11))
    scene.rows[-1]["texel_start"] = 0.0, scene.rng.random() * SIDE


def add_roadside(scene: SceneBuilder, street: Street, side: int, kind: str) -> None:
    """Add one side of the street, from the curb outward: sidewalk or barrier, poles, trees, buildings,
    hills."""
    rng = scene.rng
    edge = street.left if side < 0 else street.right
    if kind == "country":
        walk = 0.0
        if rng.random() < 0.7:
            _barrier_line(scene, edge + side * rng.uniform(0.4, 1.0), rng.uniform(0.6, 0.9))
    else:
        walk = rng.uniform(2.0, 4.5)
        _pavement(scene, edge, side, walk)
        if rng.random() < 0.25:
            _barrier_line(scene, edge + side * (walk + 0.3), rng.uniform(0.8, 1.6))
    verge = edge + side * (walk + 0.5)
    z = rng.uniform(4, 14)
    while z < 75:
        x = edge + side * rng.uniform(0.4, 1.0 + 0.4 * walk)
        if rng.random() < (0.35 if kind == "city" else 0.65):
            _tree(scene, x + side * rng.uniform(0, 3), z)
        else:
            _pole(scene, x, z, side)
        z += rng.uniform(7, 18)
    for _ in range(rng.randrange(2) if kind == "city" else rng.randrange(1, 5)):
        _bush(scene, verge + side * rng.uniform(0.5, 5), rng.uniform(5, 50))
    if kind == "city" or (kind == "suburb" and rng.random() < 0.6):
        _buildings(scene, verge, side, dense=kind == "city")
    hill = static_body(side * rng.uniform(60, 160), 0, VEGETATION)
    height = rng.uniform(8, 30)
    edges = ((-200.0, -height, rng.uniform(180, 400)), (400.0, 0.0, 0.0), (0.0, height + 1, 0.0))
    scene.place(hill, edges, "foliage", tint=(150, 170, 150), tile_m=25)


def _pavement(scene: SceneBuilder, edge: Number, side: int, width: Number) -> None:
    near = edge if side > 0 else edge - width
    body = static_body(0, 0, SIDEWALK)
    tint = scene.color((0.95, 0.95, 0.93), (1, 1, 1), scene.rng.uniform(170, 260))
    top = ((near, -0.14, 300.0), (width, 0.0, 0.0), (0.0, 0.0, -310.0))
    scene.place(body, top, "slabs", tint=tint, tile_m=4.0)
    kerb = ((edge, -0.14, -10.0), (0.0, 0.0, 310.0), (0.0, 0.16, 0.0))
    scene.place(body, kerb, "plain", tint=scale_color(tint, 0.8), tile_m=3)


def _barrier_line(scene: SceneBuilder, x: Number, height: Number) -> None:
    start, length = scene.rng.uniform(-5, 10), scene.rng.uniform(30, 120)
    edges = ((x, -height, start), (0.0, 0.0, length), (0.0, height + 0.05, 0.0))
    tint = scene.color((0.8, 0.8, 0.8), (1, 1, 1), scene.rng.uniform(150, 260))
    scene.place(static_body(0, 0, BARRIER), edges, "barrier", tint=tint, tile_m=(4, height))


def _tree(scene: SceneBuilder, x: Number, z: Number) -> None:
    rng = scene.rng
    body = static_body(x, z, VEGETATION)
    trunk, crown = rng.uniform(1.8, 3.2), rng.uniform(1.3, 2.6)
    edges = upright(0, -0.1, rng.uniform(0.2, 0.45), trunk + crown)
    scene.place(body, edges, "plain", tint=(120, 95, 75), tile_m=2)
    tint = scene.color((130, 160, 110), (240, 250, 200))
    for _ in range(rng.randrange(3, 6)):
        width, height = crown * rng.uniform(0.9, 1.6), crown * rng.uniform(0.9, 1.6)
        shift, rise, depth = (crown * rng.uniform(*span) for span in ((-0.6, 0.6), (0.2, 1.0), (-0.5, 0.5)))
        edges = upright(shift, trunk + rise - 0.3 * height, width, height, z=depth)
        leaves = scale_color(tint, rng.uniform(0.75, 1.1))
        scene.place(body, edges, "foliage", tint=leaves, tile_m=3, ellipse=True)


def _bush(scene: SceneBuilder, x: Number, z: Number) -> None:
    rng = scene.rng
    tint = scene.color((130, 160, 110), (230, 240, 190))
    for _ in range(2):
        width, height = rng.uniform(1.0, 3.5), rng.uniform(0.8, 2.0)
        body = static_body(x + rng.uniform(-1, 1), z + rng.uniform(-0.6, 0.6), VEGETATION)
        edges = upright(0, -0.3 * height, width, height * 1.2)
        scene.place(body, edges, "foliage", tint=tint, tile_m=2.5, ellipse=True)


def _pole(scene: SceneBuilder, x: Number, z: Number, side: int) -> None:
    """Add a lamp post, a sign or a traffic light."""
    rng = scene.rng
    body = static_body(x, z, THIN)
    grey = scale_color((220, 220, 220), rng.uniform(0.4, 1))
    sort = rng.randrange(3)
    height = (rng.uniform(5, 8), rng.uniform(2.2, 3.2), rng.uniform(3, 4.5))[sort]
    scene.place(body, upright(0, -0.1, rng.uniform(0.09, 0.2), height), "plain", tint=grey, tile_m=2)
    if sort == 0:
        arm = upright(-side * 0.9, height - 0.25, 1.8, 0.14, z=0.02)
        scene.place(body, arm, "plain", tint=grey, tile_m=2)
    elif sort == 1:
        plate = upright(0, height - 0.8, rng.uniform(0.6, 1.1), rng.uniform(0.6, 0.9), z=-0.05)
        scene.place(body, plate, "sign", tint=(240, 240, 240), ellipse=rng.random() < 0.5)
    else:
        scene.place(body, upright(0, height - 1, 0.36, 1.0, z=-0.05), "plain", tint=(40, 44, 40), tile_m=1)
        for lamp, tint in enumerate(((250, 60, 40), (250, 190, 40), (60, 230, 90))):
            light = upright(0, height - 0.32 - 0.31 * lamp, 0.24, 0.24, z=-0.07)
            scene.place(body, light, "plain", tint=tint, tile_m=1, ellipse=True)


def _buildings(scene: SceneBuilder, verge: Number, side: int, *, dense: bool) -> None:
    """Add box-shaped buildings along the street, with only the two faces that the camera can see."""
    rng = scene.rng
    z = rng.uniform(-12, 6)
    while z < 140:
        length, height, depth = rng.uniform(8, 22), rng.uniform(4, 22 if dense else 9), rng.uniform(8, 14)
        front = verge + side * (rng.uniform(0, 1.5) if dense else rng.uniform(2, 9))
        body = static_body(front + side * depth / 2, z, BUILDING)
        faces = box_faces(depth, -0.1, height, 0.0, length)
        tint = scene.color((0.75, 0.75, 0.75), (1.05, 1.05, 1.05), rng.uniform(150, 270))
        tile_m = rng.uniform(9, 13), rng.uniform(8, 11)
        for face in ("left" if side > 0 else "right", "rear"):
            scene.place(body, faces[face], "facade", tint=tint, tile_m=tile_m, closed=True)
        z += length + (rng.choices((0.0, 4.0), (0.6, 0.4))[0] if dense else rng.uniform(3, 20))


def sunlight(
    patches: Shaped[np.ndarray, " Q"], toward_sun: Float64[np.ndarray, "3"], ambient: Number
) -> Float64[np.ndarray, " Q"]:
    """Compute each patch's brightness (0..1) in frame 1, as a matte surface under sun and ambient light."""
    outward = np.cross(patches["down"], patches["right"])
    outward /= np.linalg.norm(outward, axis=1, keepdims=True)
    yaw = patches["turn1"][:, 0]
    x = outward[:, 0] * np.cos(yaw) + outward[:, 2] * np.sin(yaw)
    z = outward[:, 2] * np.cos(yaw) - outward[:, 0] * np.sin(yaw)
    facing = x * toward_sun[0] + outward[:, 1] * toward_sun[1] + z * toward_sun[2]
    lit = np.where(patches["closed"], np.maximum(facing, 0), np.abs(facing))
    return np.asarray(ambient + (1 - ambient) * lit)
