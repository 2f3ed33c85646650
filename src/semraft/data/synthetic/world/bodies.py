"""Rigid bodies of the driving world, such as vehicles and people, built from flat textured patches.

Lengths are in meters. The x axis points right, y down and z forward along the street, and the road surface is
at y = 0. A body's patches are given in its local coordinates, with the origin on the ground and z along its
heading. All random values come from the scene's generator.
"""

import math
import random
from dataclasses import dataclass, field
from typing import NamedTuple

import numpy as np

from semraft.data.synthetic.world.geometry import PATCH
from semraft.data.synthetic.world.textures import SIDE, Number, TextureBank
from semraft.ops.classes import CLASSES

_IDS = [entry.id for entry in CLASSES]
ROAD, SIDEWALK, TERRAIN, BUILDING, BARRIER, THIN, VEGETATION, SKY = _IDS[:8]
PERSON, TWO_WHEELER, CAR, LARGE_VEHICLE = _IDS[8:]

type Vector = tuple[Number, Number, Number]
type Edges = tuple[Vector, Vector, Vector]
"""The corner and the right and down edge vectors of a patch, in its body's coordinates."""


class Body(NamedTuple):
    """A rigid body's position and (yaw, roll) angles in both frames."""

    position1: Vector
    turn1: tuple[Number, Number]
    position2: Vector
    turn2: tuple[Number, Number]
    label: int
    instance: int
    moving: bool


@dataclass(slots=True)
class SceneBuilder:
    """A scene under construction: its patches, its random generator and its textures."""

    rng: random.Random
    bank: TextureBank
    rows: list[np.ndarray] = field(default_factory=list)
    instances: int = 0

    def new_instance(self) -> int:
        self.instances += 1
        return self.instances

    def take_patches(self) -> np.ndarray:
        """Remove the patches that have been placed so far, and return them as one array."""
        rows, self.rows = self.rows, []
        return np.array(rows, PATCH)

    def place(
        self,
        body: Body,
        edges: Edges,
        kind: str,
        *,
        tint: Vector,
        tile_m: Number | tuple[Number, Number] | None = None,
        ellipse: bool = False,
        closed: bool = False,
    ) -> None:
        """Add a patch to the scene.

        The texture repeats every `tile_m` meters, given as one value or one per edge. By default the texture
        covers the patch once.
        """
        corner, right, down = edges
        start, count = (0.0, 0.0), (float(SIDE), float(SIDE))
        if tile_m is not None:
            right_m, down_m = tile_m if isinstance(tile_m, tuple) else (tile_m, tile_m)
            start = (self.rng.random() * SIDE, self.rng.random() * SIDE)
            count = (math.hypot(*right) * (SIDE / right_m), math.hypot(*down) * (SIDE / down_m))
        textures = self.bank.kinds[kind]
        texture = textures[int(self.rng.random() * len(textures))]
        poses = (body.position1, body.turn1, body.position2, body.turn2)
        looks = (texture, start, count, tint, body.label, body.instance, ellipse, closed, body.moving)
        self.rows.append(np.array((corner, right, down, *poses, *looks), PATCH))

    def color(self, darkest: Vector, lightest: Vector, brightness: Number = 1.0) -> Vector:
        """Sample each channel of a color uniformly between two bounds, and scale it by `brightness`."""
        bounds = zip(darkest, lightest, strict=True)
        red, green, blue = (brightness * self.rng.uniform(low, high) for low, high in bounds)
        return red, green, blue


def scale_color(color: Vector, factor: Number) -> Vector:
    return color[0] * factor, color[1] * factor, color[2] * factor


def upright(x: Number, bottom: Number, width: Number, height: Number, z: Number = 0.0) -> Edges:
    """Return a rectangle that faces the camera, centered at `x`, with its lower edge at height `bottom`."""
    return (x - width / 2, -bottom - height, z), (width, 0.0, 0.0), (0.0, height, 0.0)


def box_faces(width: Number, bottom: Number, height: Number, start: Number, end: Number) -> dict[str, Edges]:
    """Return the rear, front, sides and top of a box from z = `start` to `end`. Right x down points
    inward."""
    half, top, length = width / 2, -bottom - height, end - start
    down = (0.0, height, 0.0)
    return {
        "rear": ((-half, top, start), (width, 0.0, 0.0), down),
        "front": ((half, top, end), (-width, 0.0, 0.0), down),
        "right": ((half, top, start), (0.0, 0.0, length), down),
        "left": ((-half, top, end), (0.0, 0.0, -length), down),
        "top": ((-half, top, start), (0.0, 0.0, length), (width, 0.0, 0.0)),
    }


class Street(NamedTuple):
    """A street's cross-section: the lane centers from left to right, the camera's lane and the road edges."""

    lane_x: tuple[float, ...]
    own_lane: int
    left: float
    right: float
    lane_width: float


def add_traffic(scene: SceneBuilder, street: Street, speed: Number, kind: str) -> None:
    """Add vehicles to the lanes, often side by side, so that neighbors share a class but differ in motion."""
    rng = scene.rng
    taken: list[tuple[int, float]] = []
    for number in range(rng.randrange(3, 8)):
        if number and rng.random() < 0.5:  # Next to the previous vehicle.
            lane = taken[-1][0] + rng.choice((-1, 1))
            z = taken[-1][1] + rng.uniform(-2, 2.5)
        else:
            lane, z = rng.randrange(len(street.lane_x)), math.exp(rng.uniform(math.log(5.5), math.log(45)))
        z = max(z, 7.5 if lane == street.own_lane else 4.5)
        is_free = all(lane != other or abs(z - at) >= 9 for other, at in taken)
        if 0 <= lane < len(street.lane_x) and is_free:
            taken.append((lane, z))
            _vehicle(scene, street, lane, z, speed, kind)


def _vehicle(scene: SceneBuilder, street: Street, lane: int, z: Number, speed: Number, kind: str) -> None:
    rng = scene.rng
    oncoming = lane < len(street.lane_x) // 2
    outermost = lane in (0, len(street.lane_x) - 1) and lane != street.own_lane
    x = street.lane_x[lane] + rng.uniform(-0.35, 0.35)
    heading = (math.pi if oncoming else 0.0) + rng.gauss(0, 0.05)
    advance, turn = max(rng.gauss(0.9 * speed if speed else 0.5, 0.35), 0.05), rng.gauss(0, 0.01)
    if oncoming:
        advance = min(advance, 0.9)
    if outermost and kind != "country" and rng.random() < 0.5:  # A parked vehicle.
        advance = turn = 0.0
        x += (-1 if lane == 0 else 1) * (street.lane_width / 2 - 1.15)
    sort = rng.choices(("car", "large", "two-wheeler"), (0.68, 0.12, 0.2))[0]
    if sort == "car":
        add_car(scene, moving_body(scene, x, z, heading, advance, turn, CAR))
    elif sort == "large":
        add_large_vehicle(scene, moving_body(scene, x, z + 3, heading, advance, turn, LARGE_VEHICLE))
    else:
        _two_wheeler(scene, moving_body(scene, x, z, heading, 0.6 * advance, turn, TWO_WHEELER))


def moving_body(
    scene: SceneBuilder, x: Number, z: Number, heading: Number, advance: Number, turn: Number, label: int
) -> Body:
    """Create a body that moves `advance` meters along its heading and turns by `turn` radians per frame."""
    mean = heading + turn / 2
    second = (x + advance * math.sin(mean), 0.0, z + advance * math.cos(mean))
    moving = advance != 0.0 or turn != 0.0
    return Body(
        (x, 0.0, z), (heading, 0.0), second, (heading + turn, 0.0), label, scene.new_instance(), moving
    )


def _box(
    scene: SceneBuilder, body: Body, faces: dict[str, Edges], tint: Vector, sides: str, rear: str, front: str
) -> None:
    """Add a box with separate kinds of texture for its sides, rear and front."""
    kinds = {"rear": rear, "front": front, "top": "plain"}
    for face, edges in faces.items():
        scene.place(body, edges, kinds.get(face, sides), tint=tint, closed=True)


def add_car(scene: SceneBuilder, body: Body) -> None:
    rng = scene.rng
    width, length, height = rng.uniform(1.7, 1.95), rng.uniform(3.7, 4.8), rng.uniform(0.62, 0.78)
    dark = rng.choice((0.3, 0.85))  # Colorful or nearly gray.
    tint = scene.color((dark, dark, dark), (1, 1, 1), rng.uniform(60, 270))
    low = box_faces(width, 0.24, height, -length / 2, length / 2)
    _box(scene, body, low, tint, "car_side", "car_rear", "car_front")
    start = -length / 2 + rng.uniform(0.05, 0.7)
    cabin_height, end = rng.uniform(0.5, 0.62), start + length * rng.uniform(0.5, 0.6)
    cabin = box_faces(width - 0.25, 0.22 + height, cabin_height, start, end)
    _box(scene, body, cabin, tint, "cabin", "cabin", "cabin")
    _wheels(scene, body, width, (-0.31 * length, 0.31 * length), 0.33)


def _wheels(
    scene: SceneBuilder, body: Body, width: Number, places: tuple[Number, Number], radius: Number
) -> None:
    """Add wheels on both sides, slightly outside the body so that it does not hide them."""
    for side in (-1, 1):
        for z in places:
            corner = (side * (width / 2 + 0.03), -2 * radius, z - side * radius)
            edges = (corner, (0.0, 0.0, side * 2 * radius), (0.0, 2 * radius, 0.0))
            scene.place(body, edges, "wheel", tint=(200, 200, 200), ellipse=True, closed=True)


def add_large_vehicle(scene: SceneBuilder, body: Body) -> None:
    rng = scene.rng
    width, length, height = rng.uniform(2.2, 2.5), rng.uniform(6, 10), rng.uniform(2.2, 3.0)
    tint = scene.color((0.6, 0.6, 0.6), (1, 1, 1), rng.uniform(100, 270))
    faces = box_faces(width, 0.4, height, -length / 2, length / 2)
    _box(scene, body, faces, tint, "panel", "panel", "cabin")
    _wheels(scene, body, width, (-0.33 * length, 0.33 * length), 0.46)


def _two_wheeler(scene: SceneBuilder, body: Body) -> None:
    """Add two wheels and a frame in the plane of travel, and a rider as a separate person instance."""
    body = body._replace(turn1=(body.turn1[0] + 0.25, 0.0), turn2=(body.turn2[0] + 0.25, 0.0))
    for z in (-0.55, 0.55):
        wheel = ((0.02, -0.68, z - 0.34), (0.0, 0.0, 0.68), (0.0, 0.68, 0.0))
        scene.place(body, wheel, "wheel", tint=(190, 190, 190), ellipse=True)
    frame = ((0.0, -0.95, -0.45), (0.0, 0.0, 1.0), (0.0, 0.65, 0.0))
    scene.place(body, frame, "car_side", tint=scene.color((40, 40, 40), (250, 250, 250)))
    back = ((-0.25, -0.95, -0.4), (0.5, 0.0, 0.0), (0.0, 0.55, 0.0))
    scene.place(body, back, "car_rear", tint=scene.color((40, 40, 40), (250, 250, 250)))
    rider = body._replace(label=PERSON, instance=scene.new_instance())
    _torso(scene, rider, 0.8, 0.72, z=-0.15)


def add_people(scene: SceneBuilder, street: Street) -> None:
    """Add groups of people on the sidewalks or sometimes on the road, each with an independent motion."""
    rng = scene.rng
    for _ in range(rng.randrange(1, 4)):
        z = math.exp(rng.uniform(math.log(6), math.log(25)))
        crossing = rng.random() < 0.25
        edge, side = (street.left, -1) if rng.random() < 0.5 else (street.right, 1)
        x = rng.uniform(street.left, street.right) if crossing else edge + side * rng.uniform(0.5, 2.0)
        if crossing:
            z = max(z, 10)
        for _ in range(rng.randrange(1, 5)):
            _person(scene, x, z, along=not crossing)
            x += rng.uniform(0.4, 0.9) * side
            z += rng.uniform(-0.6, 0.6)


def _person(scene: SceneBuilder, x: Number, z: Number, *, along: bool) -> None:
    """Add a person with a head, a torso and two legs. The legs swing at the hip, so the motion is not
    rigid."""
    rng = scene.rng
    pace = rng.uniform(0.06, 0.18) * rng.choice((-1, 1)) * (rng.random() < 0.85)
    across = rng.uniform(-0.4, 0.4) if along else rng.uniform(0.8, 1.0)
    second = (x + pace * across, 0.0, z + pace * math.sqrt(1 - across**2))
    turn = (rng.uniform(-0.3, 0.3), 0.0)
    body = Body((x, 0.0, z), turn, second, turn, PERSON, scene.new_instance(), pace != 0.0)
    hip = rng.uniform(0.75, 0.95)
    _torso(scene, body, hip - 0.05, rng.uniform(0.6, 0.75))
    tint = scene.color((0.6, 0.6, 0.6), (1, 1, 1), rng.uniform(50, 240))
    swing, step = rng.uniform(-0.25, 0.25), rng.uniform(0.03, 0.1) * math.copysign(1, pace) * (pace != 0)
    for side in (-1, 1):
        leg = body._replace(
            position1=(x, -hip, z),
            turn1=(turn[0], side * swing),
            position2=(second[0], -hip, second[2]),
            turn2=(turn[0], side * (swing + step)),
        )
        edges = ((side * 0.09 - 0.085, 0.0, 0.01 * side), (0.17, 0.0, 0.0), (0.0, hip, 0.0))
        scene.place(leg, edges, "cloth", tint=tint, tile_m=1.2)


def _torso(scene: SceneBuilder, body: Body, hip: Number, height: Number, z: Number = 0.0) -> None:
    rng = scene.rng
    tint = scene.color((0.5, 0.5, 0.5), (1, 1, 1), rng.uniform(60, 270))
    trunk = upright(0, hip, 0.46, height * 0.85, z - 0.02)
    scene.place(body, trunk, "cloth", tint=tint, tile_m=1.2)
    shoulders = upright(0, hip + height * 0.35, 0.56, height * 0.66, z - 0.04)
    scene.place(body, shoulders, "cloth", tint=tint, tile_m=1.2, ellipse=True)
    skin = scale_color((250, 230, 220), rng.uniform(0.45, 1))
    scene.place(body, upright(0, hip + height, 0.22, 0.28, z - 0.06), "head", tint=skin, ellipse=True)
