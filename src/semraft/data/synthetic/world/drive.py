"""Drives through the procedural world, filmed frame by frame with a dashcam."""

import math
import random
from collections.abc import Iterator
from itertools import pairwise
from pathlib import Path
from typing import Any, NamedTuple

import av
import numpy as np
from jaxtyping import Float32

from semraft.data.synthetic.shapes.palettes import Light
from semraft.data.synthetic.shapes.photo import develop
from semraft.data.synthetic.world import geometry, photograph, route
from semraft.data.synthetic.world.bodies import SceneBuilder
from semraft.data.synthetic.world.dashcam import Cockpit, draw_cockpit
from semraft.data.synthetic.world.driving_scene import CAMERA_PASSED_M, Daylight, draw_daylight
from semraft.data.synthetic.world.example_labels import label_objects, to_coco
from semraft.data.synthetic.world.example_street import draw_example_route
from semraft.data.synthetic.world.render import shade
from semraft.data.synthetic.world.textures import Split, texture_bank
from semraft.sample import Flow, Image, Mask
from semraft.sample.geometry.camera import STATED, Camera
from semraft.storage.atomic import atomic_write

FRAMES_PER_S, FIELD_OF_VIEW_DEG = 20.0, 75.0
GOOD_EXPOSURE = Light(brightness=1.25, contrast=1.1, tint=(1.0, 1.0, 1.0), noise=2.0)
"""The example video's light. Training images are often dim or blurred on purpose."""


class Drive(NamedTuple):
    """A route, its light, and the camera that films it."""

    path: route.Route
    daylight: Daylight
    looks: photograph.Looks
    split: Split
    size: tuple[int, int]
    field_of_view_deg: float = FIELD_OF_VIEW_DEG

    @property
    def focal_px(self) -> float:
        """The focal length. It is longer than the field of view asks for if the frames are tall."""
        height, width = self.size
        return max(width / 2 / math.tan(math.radians(self.field_of_view_deg) / 2), 0.7 * height)

    @property
    def camera(self) -> Camera:
        """The true lens and height."""
        height, width = self.size
        intrinsics = np.diag([self.focal_px, self.focal_px, 1.0])
        intrinsics[:2, 2] = (width - 1) / 2, (height - 1) / 2
        return Camera(
            size=self.size, intrinsics=intrinsics, height_m=self.path.height_m, height_certainty=STATED
        )

    def view(self, time_s: float) -> geometry.Projection:
        """Return the patches that the camera sees at a time."""
        position, rotation = self.path.pose(time_s)
        camera = geometry.RenderCamera(
            size=self.size, focal_px=self.focal_px, position=position, rotation=rotation
        )
        return geometry.view(self.path.patches_at(time_s), 1, camera)

    def render(
        self, time_s: float, tints: Float32[np.ndarray, "Q 3"]
    ) -> tuple[geometry.Projection, Float32[np.ndarray, "H W 3"]]:
        """Return the view at a time, and the light that reaches the windshield from patches with `tints`."""
        view = self.view(time_s)
        patches = self.path.patches
        fog = self.daylight.fog_color.astype(np.float32), self.daylight.fog_per_m
        color = shade(view, patches, texture_bank(self.split), tints, *fog, self.looks.contrast)
        photograph.add_shadows_and_reflections(self.looks, color, view, patches, self.split)
        return view, color

    def expose(self, rng: random.Random, frame: int, color: Float32[np.ndarray, "H W 3"]) -> Image:
        """Convert the light of a frame to an image with new sensor noise."""
        return develop(color, self.looks.light._replace(noise_seed=rng.getrandbits(32)), min(frame, 1))


class VideoTruth(NamedTuple):
    """What the renderer knows about a video."""

    speed_m_s: float
    camera: Camera
    labels: dict[str, Any]
    """The people and vehicles of all frames, as a COCO document."""


def write_video(
    path: Path, codec: str, options: dict[str, str], *, frames: int, size: tuple[int, int], seed: int
) -> VideoTruth:
    """Write a drive through town, filmed over the hood, with the given encoder of FFmpeg.

    Raises:
        ValueError: There are fewer than 2 frames, or a side is odd or below 64 px.
    """
    if frames < 2 or min(size) < 64 or size[0] % 2 or size[1] % 2:
        raise ValueError(
            "a video needs at least 2 frames with even sides of at least 64 px, "
            f"got {frames} of {size[0]} x {size[1]}"
        )
    drive, cockpit, rng = _draw_example(frames, size, seed)
    course = drive.path
    tints = drive.daylight.tints(course.patches).astype(np.float32)
    objects = []
    path.parent.mkdir(parents=True, exist_ok=True)
    with atomic_write(path) as file, av.open(file, "w", path.suffix.lower()[1:]) as video:
        stream = video.add_stream(codec, round(FRAMES_PER_S), dict(options))
        assert isinstance(stream, av.VideoStream)
        stream.codec_context.height, stream.codec_context.width = size
        stream.codec_context.pix_fmt = "yuvj420p" if codec == "mjpeg" else "yuv420p"
        for frame in range(frames):
            view, color = drive.render(frame / FRAMES_PER_S, tints)
            image = cockpit.record(drive.expose(rng, frame, cockpit.cover(color)))
            video.mux(stream.encode(av.VideoFrame.from_ndarray(image, format="rgb24")))
            objects.append(label_objects(view, course.patches, cockpit.car))
        video.mux(stream.encode(None))
    return VideoTruth(course.motion.speed, drive.camera, to_coco(objects, size))


def video_flows(*, frames: int, size: tuple[int, int], seed: int) -> Iterator[tuple[Flow, Mask]]:
    """Yield the true flow and its valid pixels for each pair of the video that `write_video` writes."""
    drive, cockpit, _ = _draw_example(frames, size, seed)
    for first, second in pairwise(drive.view(frame / FRAMES_PER_S) for frame in range(frames)):
        flow, depth_ratio, _ = geometry.flow_and_occlusion(first, second, drive.path.patches["ellipse"])
        valid = cockpit.fixed | (depth_ratio > first.inverse_depth * CAMERA_PASSED_M)
        flow[cockpit.fixed | ~valid] = 0
        yield flow, valid


def _draw_example(frames: int, size: tuple[int, int], seed: int) -> tuple[Drive, Cockpit, random.Random]:
    """Return the example video's drive and cockpit, and the generator for its sensor noise."""
    rng = random.Random(f"val/drive-00000/{seed}")
    course = draw_example_route(SceneBuilder(rng, texture_bank("val")), (frames + 1) / FRAMES_PER_S)
    daylight = draw_daylight(rng, "clear")._replace(ambient=0.7)
    looks = photograph.draw(rng, course.patches)._replace(light=GOOD_EXPOSURE, gloss=0.1)
    drive = Drive(course, daylight, looks, "val", size)
    cockpit = draw_cockpit(rng, size, ("hood", "text"), speed_km_h=3.6 * course.motion.speed)
    return drive, cockpit, rng
