"""Photographic effects for the driving world, which real images have and flat rendered patches lack.

Most surfaces have low contrast, shadows fall on the ground, and wet roads and glass reflect distant objects.
The images are noisy, sometimes blurred, and darker on one side. None of these effects changes the
ground-truth flow.
"""

import math
import random
from functools import lru_cache
from typing import NamedTuple

import cv2
import numpy as np
from jaxtyping import Float32, Float64, Shaped, UInt8

from semraft.data.synthetic.shapes.palettes import Light, draw_light, with_effects
from semraft.data.synthetic.shapes.photo import develop
from semraft.data.synthetic.world.bodies import CAR, ROAD, SIDEWALK, SKY, TERRAIN
from semraft.data.synthetic.world.geometry import Projection, RenderCamera
from semraft.data.synthetic.world.textures import SIDE, Split, noise, texture_bank

_SHADOWS_END_M = 15.0
"""Distance beyond which shadows fade, because a pixel there covers more than one shadow edge."""


class Looks(NamedTuple):
    """The contrast, lighting, shadows and reflections of a scene's photographs."""

    contrast: Float32[np.ndarray, " Q"]
    """Texture contrast of each patch, from 0 to 1."""
    light: Light
    shadow_left: float
    """Fraction of the light that remains in a shadow."""
    shadow_edge: float
    """Noise threshold above which the ground is in shadow, in standard deviations from the mean."""
    shadow_m: float
    """Period of the shadow pattern on the ground, in meters."""
    shadow_turn: float
    mirrored: tuple[float, float]
    """Reflectivity of the road and of glass, from 0 to 1."""
    gloss: float = 0.0
    """Reflectivity of the vehicles' paint, from 0 to 1."""


def draw(rng: random.Random, patches: Shaped[np.ndarray, " Q"]) -> Looks:
    """Sample the photographic effects of a scene."""
    contrast = np.array([0.1 + 0.8 * rng.betavariate(1.2, 1.8) for _ in patches], np.float32)
    contrast[patches["label"] == SKY] = 1
    light = with_effects(draw_light(rng), rng, (0.0, 0.0))
    exposure = math.exp(rng.gauss(0.1, 0.25))
    return Looks(
        contrast=contrast,
        light=light._replace(gain=(exposure * light.gain[0], exposure * light.gain[1])),
        shadow_left=rng.uniform(0.3, 0.8) if rng.random() < 0.5 else 1.0,
        shadow_edge=rng.uniform(-0.5, 1.0),
        shadow_m=rng.uniform(10, 40),
        shadow_turn=rng.uniform(0, 2 * math.pi),
        mirrored=(rng.uniform(0.1, 0.5) if rng.random() < 0.15 else 0.0, rng.uniform(0, 0.5)),
    )


def take(
    looks: Looks,
    frame: int,
    color: Float32[np.ndarray, "H W 3"],
    view: Projection,
    patches: Shaped[np.ndarray, " Q"],
    split: Split,
) -> UInt8[np.ndarray, "H W 3"]:
    """Turn the rendered `color` of frame 0 or 1 into a photograph. `color` is modified in place."""
    add_shadows_and_reflections(looks, color, view, patches, split)
    return develop(color, looks.light, frame)


def add_shadows_and_reflections(
    looks: Looks,
    color: Float32[np.ndarray, "H W 3"],
    view: Projection,
    patches: Shaped[np.ndarray, " Q"],
    split: Split,
) -> None:
    """Darken the ground, and mirror the distance in wet roads, glass and paint, in place."""
    seen = patches["label"][view.patch]
    if looks.shadow_left < 1:
        level = _seen_by(view.camera, _shadow_noise(split), _onto_ground(view.camera, looks), cv2.BORDER_WRAP)
        depth = np.clip((level - np.float32(looks.shadow_edge)) * 4, 0, 1)
        depth *= np.minimum(view.inverse_depth * np.float32(_SHADOWS_END_M), 1)
        depth *= np.isin(seen, (ROAD, SIDEWALK, TERRAIN))
        color *= (1 - (1 - np.float32(looks.shadow_left)) * depth)[..., None]
    glass = np.isin(patches["texture"], texture_bank(split).kinds["cabin"])[view.patch]
    light = color.copy()
    shiny = (seen == ROAD, glass, (seen >= CAR) & ~glass)
    for share, surface, axis in zip((*looks.mirrored, looks.gloss), shiny, (1, 0, 0), strict=True):
        if share > 0 and surface.any():
            mirror = _seen_by(view.camera, light, _mirrored(view.camera, axis), cv2.BORDER_REFLECT)
            color[surface] += np.float32(share) * (mirror - color)[surface]


def _seen_by(
    camera: RenderCamera, picture: Shaped[np.ndarray, "..."], places: Float64[np.ndarray, "3 3"], border: int
) -> Shaped[np.ndarray, "..."]:
    """Sample an image through a homography that is applied to the camera's centered pixel coordinates."""
    height, width = camera.size
    centred = np.array([[1, 0, (1 - width) / 2], [0, 1, (1 - height) / 2], [0, 0, 1]])
    flags = cv2.INTER_LINEAR | cv2.WARP_INVERSE_MAP
    view = cv2.warpPerspective(picture, places @ centred, (width, height), flags=flags, borderMode=border)
    return np.asarray(view)


def _mirrored(camera: RenderCamera, axis: int) -> Float64[np.ndarray, "3 3"]:
    """Return the homography from centered pixels to the pixels that show their distant mirror reflection."""
    height, width = camera.size
    flip = np.eye(3)
    flip[axis, axis] = -1
    lens = np.diag([camera.focal_px, camera.focal_px, 1])
    back = np.array([[1, 0, (width - 1) / 2], [0, 1, (height - 1) / 2], [0, 0, 1]])
    return np.asarray(back @ lens @ camera.rotation @ flip @ camera.rotation.T @ np.linalg.inv(lens))


def _onto_ground(camera: RenderCamera, looks: Looks) -> Float64[np.ndarray, "3 3"]:
    """Return the homography from centered pixels to texels of the shadow noise on the plane y = 0."""
    x, y, z = camera.position
    rays = camera.rotation.T @ np.diag([1 / camera.focal_px, 1 / camera.focal_px, 1])
    ground = np.array([[-y, x, 0], [0, z, -y], [0, 1, 0]])
    per_m = SIDE / looks.shadow_m
    cosine, sine = per_m * math.cos(looks.shadow_turn), per_m * math.sin(looks.shadow_turn)
    onto_noise = np.array([[cosine, -sine, 0], [sine, cosine, 0], [0, 0, 1]])
    return np.asarray(onto_noise @ ground @ rays)


@lru_cache(maxsize=2)
def _shadow_noise(split: Split) -> Float32[np.ndarray, "256 256"]:
    """Return periodic noise with mean 0 and standard deviation 1. High values become shadows."""
    level = noise(np.random.default_rng(17), split, 8)
    return np.asarray((level - level.mean()) / level.std(), np.float32)
