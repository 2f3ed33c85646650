"""The procedural driving world: deterministic image pairs of a street with exact ground truth.

All randomness is seeded by (seed, split, index). Images are rendered with one sample per pixel, band-limited
textures and a slight lens blur. They have no sensor noise, so that warping frame 2 by the flow reproduces
frame 1; `photograph.py` adds noise on request. The exposure differs by up to 1.5 % between the frames, and
fog is applied to each frame separately. As in real datasets, sky pixels have no valid flow, but they do have
occlusion and labels.
"""

import random
from functools import partial
from typing import NamedTuple

import cv2
import numpy as np
from jaxtyping import Bool, Float32, Float64, Shaped

from semraft.data.synthetic.world import geometry, layout, photograph
from semraft.data.synthetic.world.bodies import SKY, Vector
from semraft.data.synthetic.world.geometry import Projection, RenderCamera
from semraft.data.synthetic.world.layout import Ego
from semraft.data.synthetic.world.render import shade
from semraft.data.synthetic.world.textures import Split, texture_bank
from semraft.ops.bounds import in_frame
from semraft.ops.warp import match_positions
from semraft.sample import FlowSample

CONDITIONS = ("clear", "overcast", "dusk", "night", "fog")
_CONDITION_SHARES = (0.4, 0.2, 0.15, 0.1, 0.15)
_LIGHT: dict[str, tuple[float, Vector, float, float, Vector]] = {
    # Brightness, light color, ambient fraction, fog density per meter, fog color (1 is white).
    "clear": (1.25, (1.03, 1.0, 0.95), 0.5, 1 / 1200, (0.80, 0.86, 0.93)),
    "overcast": (1.1, (0.97, 1.0, 1.02), 0.8, 1 / 700, (0.75, 0.77, 0.80)),
    "dusk": (0.8, (1.15, 0.95, 0.75), 0.55, 1 / 500, (0.55, 0.42, 0.36)),
    "night": (0.6, (0.9, 0.95, 1.15), 0.7, 1 / 120, (0.06, 0.07, 0.11)),
    "fog": (1.1, (1.0, 1.0, 1.0), 0.85, 1 / 80, (0.74, 0.75, 0.77)),
}
CAMERA_PASSED_M = 0.1
"""A point that ends closer than this to the second camera's plane has no valid flow."""


class Daylight(NamedTuple):
    """The light and the fog of a scene."""

    brightness: float
    color: Vector
    ambient: float
    toward_sun: Float64[np.ndarray, "3"]
    fog_color: Float64[np.ndarray, "3"]
    fog_per_m: float

    def tints(self, patches: Shaped[np.ndarray, " Q"]) -> Float64[np.ndarray, "Q 3"]:
        """Compute the factor by which this light multiplies the texture of each patch."""
        lit = layout.sunlight(patches, self.toward_sun, self.ambient)
        lit[patches["label"] == SKY] = min(1 / self.brightness, 1.0)
        return np.asarray(self.brightness * lit[:, None] * patches["tint"] / 255 * self.color)


class Stage(NamedTuple):
    """A scene before rendering: its geometry, motion and lighting."""

    name: str
    """The scene's id in the form `SPLIT/CONDITION-INDEX`, for example `val/clear-00012`."""
    patches: Shaped[np.ndarray, " Q"]
    ego: Ego
    tints: Float64[np.ndarray, "Q 3"]
    fog_color: Float64[np.ndarray, "3"]
    fog_per_m: float
    exposures: tuple[float, float]


def scene_name(seed: int, index: int, split: Split) -> str:
    """Return the id of a scene without building the scene."""
    return _begin(seed, index, split)[2]


def stage(seed: int, index: int, split: Split, interval_s: float = 0.1) -> Stage:
    """Sample all properties of a scene that do not depend on the image size."""
    rng, condition, name = _begin(seed, index, split)
    light = draw_daylight(rng, condition)
    exposures = (1.0, rng.uniform(0.985, 1.015))
    patches, ego = layout.rescale_motion(interval_s, *layout.build(rng, texture_bank(split)))
    return Stage(name, patches, ego, light.tints(patches), light.fog_color, light.fog_per_m, exposures)


def draw_daylight(rng: random.Random, condition: str) -> Daylight:
    """Sample the light of one of the `CONDITIONS`."""
    brightness, light, ambient, fog_per_m, fog_color = _LIGHT[condition]
    brightness *= rng.uniform(0.85, 1.1)
    toward_sun = np.array([rng.gauss(0, 1), -1.2, rng.gauss(0, 1)])
    toward_sun /= np.linalg.norm(toward_sun)
    return Daylight(brightness, light, ambient, toward_sun, 255 * np.array(fog_color), fog_per_m)


def cameras(ego: Ego, size: tuple[int, int]) -> tuple[RenderCamera, RenderCamera]:
    """Return the cameras of both frames. The field of view is at least 80 degrees wide and 53 degrees
    high."""
    lens = partial(RenderCamera, size=size, focal_px=max(0.58 * size[1], 1.0 * size[0]))
    first = lens(position=np.array(ego.position1), rotation=geometry.camera_rotation(*ego.angles1))
    return first, lens(position=np.array(ego.position2), rotation=geometry.camera_rotation(*ego.angles2))


def scene(
    seed: int,
    index: int,
    size: tuple[int, int],
    split: Split = "train",
    *,
    interval_s: float = 0.1,
    photographs: bool = False,
) -> FlowSample:
    """Render one image pair of the world with all of its ground truth.

    `size` is the height and width, at least 64 each. The same (seed, index, split) shows the same street at
    any size of similar aspect ratio. `interval_s` changes only the motion, and `photographs` changes only the
    appearance.
    """
    height, width = size
    if min(size) < 64:
        raise ValueError(f"size: expected height and width of at least 64 px, got {height} x {width}")
    name, patches, ego, tints, fog_color, fog_per_m, exposures = stage(seed, index, split, interval_s)
    looks = photograph.draw(random.Random(f"photograph/{name}/{seed}"), patches) if photographs else None
    contrast = np.ones(len(patches), np.float32) if looks is None else looks.contrast
    views, images = [], []
    for frame, (camera, exposure) in enumerate(zip(cameras(ego, size), exposures, strict=True)):
        view = geometry.view(patches, frame + 1, camera)
        lit, fog = ((exposure * colors).astype(np.float32) for colors in (tints, fog_color))
        light = shade(view, patches, texture_bank(split), lit, fog, fog_per_m, contrast)
        views.append(view)
        if looks is None:
            images.append(np.asarray(cv2.convertScaleAbs(cv2.GaussianBlur(light, (3, 3), 0.55))))
        else:
            images.append(photograph.take(looks, frame, light, view, patches, split))
    flow, valid, occluded1 = _truth(views[0], views[1], patches)
    backward_flow, backward_valid, occluded2 = _truth(views[1], views[0], patches)
    return FlowSample(
        id=name,
        scene=f"world/{name}",
        dataset="world",
        image1=images[0],
        image2=images[1],
        flow=flow,
        valid=valid,
        valid_noc=valid & in_frame(*match_positions(flow.astype(np.float64))),
        backward_flow=backward_flow,
        backward_valid=backward_valid,
        labels1=patches["label"].copy()[views[0].patch],
        labels2=patches["label"].copy()[views[1].patch],
        instances1=patches["instance"].copy()[views[0].patch],
        instances2=patches["instance"].copy()[views[1].patch],
        occluded1=occluded1,
        occluded2=occluded2,
        moving1=patches["moving"].copy()[views[0].patch],
    )


def _truth(
    first: Projection, second: Projection, patches: Shaped[np.ndarray, " Q"]
) -> tuple[Float32[np.ndarray, "H W 2"], Bool[np.ndarray, "H W"], Bool[np.ndarray, "H W"]]:
    """Compute the flow (0 where invalid), the valid mask and the occlusion mask from one view to the
    other."""
    flow, stretch, occluded = geometry.flow_and_occlusion(first, second, patches["ellipse"])
    valid = patches["label"][first.patch] != SKY
    valid &= stretch > first.inverse_depth * CAMERA_PASSED_M
    flow[~valid] = 0
    return flow, valid, occluded


def _begin(seed: int, index: int, split: Split) -> tuple[random.Random, str, str]:
    """Return a scene's random generator, its condition and its id. The condition is always sampled first."""
    if seed < 0 or index < 0:
        raise ValueError(f"seed and index: expected non-negative integers, got {seed} and {index}")
    rng = random.Random(f"{split}/{seed}/{index}")
    condition = rng.choices(CONDITIONS, _CONDITION_SHARES)[0]
    return rng, condition, f"{split}/{condition}-{index:05d}"
