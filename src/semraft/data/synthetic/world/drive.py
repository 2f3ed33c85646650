"""Drives through the procedural world: many frames of a dashcam, with exact ground truth for each pair."""

import math
import random
from collections.abc import Iterator
from dataclasses import dataclass, replace
from itertools import pairwise
from pathlib import Path

import av
import numpy as np
from jaxtyping import Float32, Float64

from semraft.data.synthetic.shapes.photo import develop
from semraft.data.synthetic.world import geometry, photograph, route
from semraft.data.synthetic.world.bodies import ROAD, SKY
from semraft.data.synthetic.world.dashcam import Dashcam, draw_cockpit
from semraft.data.synthetic.world.driving_scene import CAMERA_PASSED_M, CONDITIONS, draw_daylight
from semraft.data.synthetic.world.render import shade
from semraft.data.synthetic.world.route import Motion
from semraft.data.synthetic.world.textures import Split, texture_bank
from semraft.ops.bounds import in_frame
from semraft.ops.warp import match_positions
from semraft.sample import IGNORE_LABEL, FlowSample, Image, Mask
from semraft.storage.atomic import atomic_write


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

    motion: Motion = Motion()  # noqa: RUF009 (frozen)
    dashcam: Dashcam = Dashcam()  # noqa: RUF009 (frozen)
    frames_per_s: float = 20.0
    field_of_view_deg: float = 75.0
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
    duration_s = frames / footage.frames_per_s
    path = route.build(rng, bank, footage.motion, duration_s, dashes=footage.flat_asphalt)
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
    cockpit = draw_cockpit(rng, footage.dashcam, size)
    fixed, fog = cockpit.fixed, daylight.fog_color.astype(np.float32)
    focal_px = max(size[1] / 2 / math.tan(math.radians(footage.field_of_view_deg) / 2), 0.7 * size[0])

    def film(frame: int) -> tuple[geometry.View, Image]:
        time_s = frame / footage.frames_per_s
        position, rotation = path.pose(time_s)
        camera = geometry.Camera(size=size, focal_px=focal_px, position=position, rotation=rotation)
        view = geometry.view(path.patches_at(time_s), 1, camera)
        color = shade(view, patches, bank, tints, fog, daylight.fog_per_m, looks.contrast)
        photograph.add_shadows_and_reflections(looks, color, view, patches, split)
        if footage.condition == "night":
            color *= np.clip(7 * view.inverse_depth, 0.3, 1)[..., None]
        light = looks.light._replace(noise_seed=rng.getrandbits(32))
        return view, cockpit.record(develop(cockpit.cover(color), light, min(frame, 1)))

    for number, ((first, image1), (second, image2)) in enumerate(pairwise(map(film, range(frames)))):
        sample, depth_ratio = _annotate(first, second, patches, fixed, (image1, image2))
        before, after = first.camera, second.camera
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


def write_video(
    path: Path, codec: str, options: dict[str, str], *, frames: int, size: tuple[int, int], seed: int
) -> None:
    """Write a drive through town, filmed over the hood, with the given encoder of FFmpeg.

    Raises:
        ValueError: The file exists, there are fewer than 2 frames, or a side is odd or below 64 px.
    """
    if path.exists():
        raise ValueError(f"{path} exists and will not be overwritten: choose a new file")
    if frames < 2 or min(size) < 64 or size[0] % 2 or size[1] % 2:
        raise ValueError(
            "a video needs at least 2 frames with even sides of at least 64 px, "
            f"got {frames} of {size[0]} x {size[1]}"
        )
    footage = Footage(dashcam=Dashcam(hood=True, text=True), gloss=0.1)
    path.parent.mkdir(parents=True, exist_ok=True)
    kind = path.suffix.lower()[1:]
    with atomic_write(path) as file, av.open(file, "w", kind) as video:
        stream = video.add_stream(codec, round(footage.frames_per_s), dict(options))
        assert isinstance(stream, av.VideoStream)
        stream.height, stream.width = size
        stream.pix_fmt = "yuvj420p" if codec == "mjpeg" else "yuv420p"
        for pair in drive(seed, 0, size, "val", frames=frames + 1, footage=footage):
            video.mux(stream.encode(av.VideoFrame.from_ndarray(pair.sample.image1, format="rgb24")))
        video.mux(stream.encode(None))


def _annotate(
    first: geometry.View, second: geometry.View, patches: np.ndarray, fixed: Mask, images: tuple[Image, Image]
) -> tuple[FlowSample, Float32[np.ndarray, "H W"]]:
    """Compute the ground truth of two views behind the fixed pixels, and the ratio of their depths."""
    flow, depth_ratio, occluded = geometry.flow_and_occlusion(first, second, patches["ellipse"])
    valid = fixed | (depth_ratio > first.inverse_depth * CAMERA_PASSED_M)
    flow[fixed | ~valid], depth_ratio[fixed] = 0, 1
    x, y = match_positions(flow.astype(np.float64))
    height, width = fixed.shape
    occluded |= fixed[np.rint(y).clip(0, height - 1).astype(int), np.rint(x).clip(0, width - 1).astype(int)]

    def seen(field: str, view: geometry.View, on_fixed: int) -> np.ndarray:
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
