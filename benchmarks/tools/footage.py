"""Synthetic drives of many kinds with exact ground truth, for the benchmarks, the selector and the tests."""

import math
import random
from collections.abc import Iterator
from dataclasses import dataclass, replace
from itertools import pairwise
from typing import get_args

import cv2
import numpy as np
from benchmarks.tools.conditions import compress_video
from jaxtyping import Float32, Float64, Shaped

from semraft.data.synthetic.world import geometry, layout, photograph, route
from semraft.data.synthetic.world.bodies import ROAD, SKY, SceneBuilder, Street
from semraft.data.synthetic.world.dashcam import Part, draw_cockpit
from semraft.data.synthetic.world.drive import FIELD_OF_VIEW_DEG, FRAMES_PER_S, Drive
from semraft.data.synthetic.world.driving_scene import CAMERA_PASSED_M, CONDITIONS, draw_daylight
from semraft.data.synthetic.world.textures import Split, texture_bank
from semraft.ops.bounds import in_frame
from semraft.ops.warp import match_positions
from semraft.sample import IGNORE_LABEL, FlowSample, Image, Mask

_LONG_M = 300.0
"""Longer patches are the ground and the solid lines."""


@dataclass(frozen=True, kw_only=True, slots=True)
class Motion(route.Motion):
    """A motion whose speed and height may change.

    Attributes:
        acceleration: The change of speed in meters per second squared. A car that brakes comes to a stop.
        slope: The gradient of a hill that begins halfway along the drive.
    """

    acceleration: float = 0.0
    slope: float = 0.0

    def distance_m(self, time_s: float) -> float:
        if self.acceleration < 0:
            time_s = min(time_s, self.speed / -self.acceleration)
        return time_s * (self.speed + self.acceleration * time_s / 2)


@dataclass(frozen=True, kw_only=True, slots=True)
class Dashcam:
    """The parts that are fixed to the camera, and the quality of its recording.

    Attributes:
        hood: Whether a glossy hood covers the bottom of the image.
        body: Whether a part of the car's body covers a side or a corner.
        reflections: The brightness of the dashboard's reflection in the windshield, from 0 to 1.
        text: Whether a time stamp is printed on the image.
        bars: Whether the image has black bars along two edges.
        drops: The number of raindrops on the windshield.
        quality: The JPEG quality from 1 to 100, or None for no compression.
        crf: The constant rate factor of H.264, or None for separate images.
    """

    hood: bool = False
    body: bool = False
    reflections: float = 0.0
    text: bool = False
    bars: bool = False
    drops: int = 0
    quality: int | None = None
    crf: float | None = None


@dataclass(frozen=True, kw_only=True, slots=True)
class Footage:
    """The kind of a drive. The default is a clean front camera in town on a clear day.

    Attributes:
        field_of_view_deg: The angle that the image's width covers.
        condition: One of `CONDITIONS`. At night, only the reach of the headlights is bright.
        flat_asphalt: Whether the road has almost no texture apart from its markings.
        dark_regions: Whether about a third of the roadside and the vehicles is nearly black.
        plain_sky: Whether the sky has no clouds.
        gloss: The reflectivity of the vehicles' paint, from 0 to 1.
    """

    motion: Motion = Motion()
    dashcam: Dashcam = Dashcam()
    frames_per_s: float = FRAMES_PER_S
    field_of_view_deg: float = FIELD_OF_VIEW_DEG
    condition: str = "clear"
    flat_asphalt: bool = False
    dark_regions: bool = False
    plain_sky: bool = False
    gloss: float = 0.0


@dataclass(frozen=True, kw_only=True, slots=True)
class DrivePair:
    """Two consecutive frames of a drive and their ground truth.

    Attributes:
        sample: The images, flow and labels. The flow is also valid in the sky and on the `fixed` pixels.
        fixed: The opaque pixels that are fixed to the camera. Their flow is 0.
        rotation: With `translation_m`, the motion `X2 = rotation @ X1 + translation_m` of a static point.
        inverse_depth: The inverse depth in frame 1, per meter. It is 0 in the sky and on the fixed pixels.
        road_plane: The vector whose product with `inv(intrinsics) @ (x, y, 1)` is the road's inverse depth.
        depth_ratio: The depth of each pixel's point in frame 2, divided by its depth in frame 1.
    """

    sample: FlowSample
    fixed: Mask
    intrinsics: Float64[np.ndarray, "3 3"]
    rotation: Float64[np.ndarray, "3 3"]
    translation_m: Float64[np.ndarray, "3"]
    inverse_depth: Float32[np.ndarray, "H W"]
    road_plane: Float64[np.ndarray, "3"]
    depth_ratio: Float32[np.ndarray, "H W"]
    footage: Footage

    def time_to_collision_s(self, pixels: Mask) -> float:
        """Compute the time from frame 1 until an object reaches the camera's plane. It may be infinite."""
        approach = 1 - float(np.median(self.depth_ratio[pixels]))
        return 1 / (approach * self.footage.frames_per_s) if approach > 0 else math.inf


@dataclass(frozen=True)
class HillRoute(route.Route):
    """A route that rises by `slope` from the place `hill_m` along the street on."""

    slope: float
    hill_m: float

    def rise_m(self, z: np.ndarray) -> np.ndarray:
        """Return the height of the street at these places along it."""
        return np.asarray(self.slope * np.maximum(z - self.hill_m, 0))

    def suspension(self, z: float, speed: float) -> tuple[float, float, float]:
        lift, pitch, roll = super().suspension(z, speed)
        rear, front = self.rise_m(z + np.array([-1.4, 1.4]))
        return lift - (rear + front) / 2, pitch + (front - rear) / 2.8, roll

    def patches_at(self, time_s: float) -> Shaped[np.ndarray, " Q"]:
        """Shear each patch onto the hill, except for the sky and the ground."""
        now = super().patches_at(time_s)
        is_low = (now["label"] == SKY) | (np.abs(now["down"][:, 2]) > _LONG_M)
        z = now["position1"][:, 2] + now["corner"][:, 2] * np.cos(now["turn1"][:, 0])
        now["corner"][:, 1] -= np.where(is_low, 0, self.rise_m(z))
        for edge in ("right", "down"):
            ends = z + now[edge][:, 2] * np.cos(now["turn1"][:, 0])
            now[edge][:, 1] -= np.where(is_low, 0, self.rise_m(ends) - self.rise_m(z))
        return now


def build_street(
    scene: SceneBuilder, street: Street, motion: route.Motion, duration_s: float
) -> Shaped[np.ndarray, " Q"]:
    """Sample the patches of a street with traffic that is long enough for a drive."""
    kinds = ("city", "city", "suburb", "suburb", "country")
    kind = "country" if motion.speed > 20 else scene.rng.choice(kinds)
    surroundings = route.build_surroundings(scene, street, kind, motion, duration_s)
    _add_traffic(scene, street, motion, duration_s)
    return np.concatenate([surroundings, scene.take_patches()])


def _add_traffic(scene: SceneBuilder, street: Street, motion: route.Motion, duration_s: float) -> None:
    """Add oncoming, overtaking and preceding vehicles."""
    rng, length = scene.rng, motion.distance_m(duration_s)
    for lane, x in enumerate(street.lane_x):
        if lane == street.own_lane:
            gap = rng.uniform(10, 45)
            if rng.random() < 0.6:
                closing = min(rng.uniform(-2, 6), (gap - 8) / duration_s)
                route.add_vehicle(
                    scene, x, gap, 0.0, max(motion.speed - closing, length / duration_s - closing, 0.0)
                )
            continue
        oncoming = lane < len(street.lane_x) // 2
        speed = max(rng.uniform(0.6, 1.4) * motion.speed, rng.uniform(2, 9))
        if lane in (0, len(street.lane_x) - 1) and motion.speed < 15 and rng.random() < 0.25:
            speed = 0.0
        passed = length - (-speed if oncoming else speed) * duration_s
        z, spacing = min(passed, 0) - rng.uniform(20, 45), rng.uniform(15, 70)
        while z < max(passed, 0) + 60:
            route.add_vehicle(scene, x + rng.uniform(-0.2, 0.2), z, math.pi * oncoming, speed)
            z += rng.uniform(10, spacing)


def draw_route(scene: SceneBuilder, footage: Footage, duration_s: float) -> route.Route:
    """Sample a route with the crossing traffic, the separate markings and the hill that a footage needs."""
    rng, motion, length = scene.rng, footage.motion, footage.motion.distance_m(duration_s)
    street = layout.draw_street(rng)
    patches = build_street(scene, street, motion, duration_s)
    if not length or (duration_s < 0.5 and motion.speed < 12 and rng.random() < 0.2):
        for side in rng.sample((-1, 1), rng.randrange(1, 3)):
            ahead_m = length + 12 + 2 * side + rng.uniform(-3, 3)
            z = math.copysign(ahead_m, math.cos(math.radians(motion.yaw_deg)))
            route.add_vehicle(scene, -side * rng.uniform(-3, 8), z, side * math.pi / 2, rng.uniform(3, 12))
    if footage.flat_asphalt:
        add_markings(scene, street, *motion.seen_m(duration_s))
    path = route.draw_route(rng, np.concatenate([patches, scene.take_patches()]), motion)
    return add_hill(path, motion.slope, length / 2) if motion.slope else path


def add_markings(scene: SceneBuilder, street: Street, start: float, end: float) -> None:
    """Paint a solid line along each edge of the road and dashes between the lanes."""
    body, period = layout.static_body(0, 0, ROAD), scene.rng.uniform(9, 15)
    lines = [(x, start - 200, end - start + 400) for x in (street.left + 0.2, street.right - 0.2)]
    for x in street.lane_x[1:]:
        places = np.arange(start + scene.rng.uniform(0, period), end, period)
        lines += [(x - street.lane_width / 2, z, period / 4) for z in places]
    for x, z, length in lines:
        edges = ((x - 0.07, -0.002, z + length), (0.14, 0.0, 0.0), (0.0, 0.0, -length))
        scene.place(body, edges, "plain", tint=(400, 410, 420), tile_m=4)


def add_hill(path: route.Route, slope: float, hill_m: float) -> HillRoute:
    """Add a hill to a level route. The ground gets a second, inclined copy."""
    hill = path.patches[np.abs(path.patches["down"][:, 2]) > _LONG_M]
    hill["corner"][:, 1] -= slope * (hill["corner"][:, 2] - hill_m)
    hill["down"][:, 1] -= slope * hill["down"][:, 2]
    patches = np.concatenate([path.patches, hill])
    return HillRoute(patches, path.motion, path.height_m, path.tilt, path.phases, slope, hill_m)


def draw_drops(rng: random.Random, count: int, size: tuple[int, int]) -> Float32[np.ndarray, "H W 1"]:
    """Sample raindrops as a factor on the light. A drop is dark at its top and bright below."""
    height, width = size
    drops = np.zeros(size, np.float32)
    for _ in range(count):
        center = rng.randrange(width), rng.randrange(height)
        radius = max(round(width * rng.uniform(0.003, 0.012)), 1)
        for start, value in ((0, 0.25), (180, -0.5)):
            cv2.ellipse(drops, center, (radius + 1, radius), 0, start, start + 180, (value,), -1)
    return 1 + cv2.GaussianBlur(drops, (3, 3), 0.6)[..., None]


def compress_jpeg(image: Image, quality: int | None) -> Image:
    """Return an image with the artifacts of JPEG compression, or unchanged if `quality` is None."""
    if quality is None:
        return image
    encoded = cv2.imencode(".jpg", image[..., ::-1], (cv2.IMWRITE_JPEG_QUALITY, quality))[1]
    return np.ascontiguousarray(cv2.imdecode(encoded, cv2.IMREAD_COLOR)[..., ::-1])


def draw_footage(seed: int, index: int) -> Footage:
    """Sample a kind of drive: any camera, speed, weather and quality."""
    rng = random.Random(f"footage/{seed}/{index}")
    side = rng.choice((-1, 1)) * rng.uniform(50, 125)
    yaw_deg = rng.choices((rng.gauss(0, 3), rng.gauss(180, 3), side), (0.65, 0.1, 0.25))[0]
    speed = rng.choices((0.0, rng.uniform(2, 15), rng.uniform(20, 33)), (0.1, 0.65, 0.25))[0]
    turn_rate = rng.uniform(0.1, 0.4) if speed < 20 and rng.random() < 0.25 else rng.uniform(0, 0.04)
    dashcam = Dashcam(
        hood=yaw_deg != side and rng.random() < 0.4,
        body=rng.random() < (0.6 if yaw_deg == side else 0.1),
        reflections=rng.uniform(0.05, 0.4) if rng.random() < 0.2 else 0.0,
        text=rng.random() < 0.2,
        bars=rng.random() < 0.1,
        quality=rng.randrange(25, 90) if rng.random() < 0.6 else None,
    )
    return Footage(
        motion=Motion(speed=speed, turn_rate=turn_rate, yaw_deg=yaw_deg),
        dashcam=dashcam,
        frames_per_s=rng.choice((25.0, 30.0) if speed > 20 else (10.0, 10.0, 15.0, 25.0, 30.0)),
        field_of_view_deg=rng.uniform(55, 95),
        condition=rng.choices(CONDITIONS, (0.45, 0.25, 0.12, 0.13, 0.05))[0],
        flat_asphalt=rng.random() < 0.5,
        dark_regions=rng.random() < 0.3,
        plain_sky=rng.random() < 0.5,
        gloss=rng.uniform(0.1, 0.45) if rng.random() < 0.6 else 0.0,
    )


def drive(
    seed: int,
    index: int,
    size: tuple[int, int],
    split: Split = "train",
    *,
    frames: int = 2,
    footage: Footage | None = None,
) -> Iterator[DrivePair]:
    """Render a drive of `frames` frames with the given height and width, and yield its pairs in turn.

    Without `footage`, its kind is `draw_footage(seed, index)`. The street also depends on `frames`.
    """
    footage = footage or draw_footage(seed, index)
    name = f"{split}/drive-{index:05d}"
    rng, bank = random.Random(f"{name}/{seed}"), texture_bank(split)
    path = draw_route(SceneBuilder(rng, bank), footage, frames / footage.frames_per_s)
    patches, daylight = path.patches, draw_daylight(rng, footage.condition)
    tints = daylight.tints(patches).astype(np.float32)
    looks = photograph.draw(rng, patches)._replace(gloss=footage.gloss)
    if footage.flat_asphalt:
        looks.contrast[patches["label"] == ROAD] = rng.uniform(0, 0.06)
    if footage.flat_asphalt or footage.motion.slope:  # Shadows fall on level ground only.
        looks = looks._replace(shadow_left=1.0)
    if footage.plain_sky:
        looks.contrast[patches["label"] == SKY] = rng.uniform(0, 0.1)
    if footage.dark_regions:
        dark = np.array([rng.random() < 0.35 for _ in patches]) & ~np.isin(patches["label"], (ROAD, SKY))
        tints[dark] *= rng.uniform(0.05, 0.25)
    parts = [part for part in get_args(Part) if getattr(footage.dashcam, part)]
    cockpit = draw_cockpit(rng, size, parts, footage.dashcam.reflections)
    fixed, drops = cockpit.fixed, draw_drops(rng, footage.dashcam.drops, size)
    filmed = Drive(path, daylight, looks, split, size, footage.field_of_view_deg)

    def film(frame: int) -> tuple[geometry.Projection, Image]:
        view, color = filmed.render(frame / footage.frames_per_s, tints)
        if footage.condition == "night":
            color *= np.clip(7 * view.inverse_depth, 0.3, 1)[..., None]
        image = cockpit.record(filmed.expose(rng, frame, cockpit.cover(color * drops)))
        return view, compress_jpeg(image, footage.dashcam.quality)

    recorded = map(film, range(frames))
    if footage.dashcam.crf is not None:
        views, images = zip(*recorded, strict=True)
        recorded = zip(
            views, compress_video(images, footage.dashcam.crf, round(footage.frames_per_s)), strict=True
        )
    for number, ((first, image1), (second, image2)) in enumerate(pairwise(recorded)):
        sample, depth_ratio = _annotate(first, second, patches, fixed, (image1, image2))
        before, after, focal_px = first.camera, second.camera, first.camera.focal_px
        yield DrivePair(
            sample=replace(sample, id=f"{name}-{number:04d}", scene=f"world/{name}"),
            fixed=fixed,
            intrinsics=np.array(
                [[focal_px, 0, (size[1] - 1) / 2], [0, focal_px, (size[0] - 1) / 2], [0, 0, 1]]
            ),
            rotation=after.rotation @ before.rotation.T,
            translation_m=after.rotation @ (before.position - after.position),
            inverse_depth=first.inverse_depth * ~(fixed | (sample.labels1 == SKY)),
            road_plane=before.rotation[:, 1] / -before.position[1],
            depth_ratio=depth_ratio,
            footage=footage,
        )


def _annotate(
    first: geometry.Projection,
    second: geometry.Projection,
    patches: np.ndarray,
    fixed: Mask,
    images: tuple[Image, Image],
) -> tuple[FlowSample, Float32[np.ndarray, "H W"]]:
    """Compute the ground truth of two views behind the fixed pixels, and the ratio of their depths."""
    flow, depth_ratio, occluded = geometry.flow_and_occlusion(first, second, patches["ellipse"])
    valid = fixed | (depth_ratio > first.inverse_depth * CAMERA_PASSED_M)
    flow[fixed | ~valid], depth_ratio[fixed] = 0, 1
    x, y = match_positions(flow.astype(np.float64))
    height, width = fixed.shape
    occluded |= fixed[np.rint(y).clip(0, height - 1).astype(int), np.rint(x).clip(0, width - 1).astype(int)]

    def seen(field: str, view: geometry.Projection, on_fixed: int) -> np.ndarray:
        values = patches[field].copy()[view.patch]
        values[fixed] = on_fixed
        return np.asarray(values)

    sample = FlowSample(
        id="",
        scene="",
        dataset="world",
        image1=images[0],
        image2=images[1],
        flow=flow,
        valid=valid,
        valid_noc=valid & in_frame(x, y),
        labels1=seen("label", first, IGNORE_LABEL),
        labels2=seen("label", second, IGNORE_LABEL),
        instances1=seen("instance", first, 0),
        instances2=seen("instance", second, 0),
        occluded1=occluded & ~fixed,
        moving1=seen("moving", first, False),
    )
    return sample, depth_ratio
