"""Colors and lighting of the layered scenes: palettes, fog, exposure, blur and noise."""

import colorsys
import math
import random
from typing import NamedTuple

import numpy as np
from jaxtyping import Float32, Float64

type Color = tuple[float, float, float]
_LEVELS = np.linspace(0, 1, 256)


class Light(NamedTuple):
    """The lighting and exposure of a scene. Pairs hold one value per frame, except for `smear_px`."""

    brightness: float
    contrast: float
    tint: Color
    fog_frac: float = 0.0
    """Fraction of fog in the background's color."""
    fog_color: Color = (0.0, 0.0, 0.0)
    blur_px: tuple[float, float] = (0.5, 0.5)
    """Standard deviation of each frame's Gaussian blur."""
    gain: tuple[float, float] = (1.0, 1.0)
    offset: tuple[float, float] = (0.0, 0.0)
    slope: tuple[Color, Color] = ((0.0, 0.0, 0.0), (0.0, 0.0, 0.0))
    """Each frame's relative change in brightness across its width, across its height, and toward its
    corners."""
    smear_px: tuple[float, float] = (0.0, 0.0)
    """Length of the motion blur along x and y, the same in both frames."""
    noise: float = 0.0
    """Noise level in gray levels. The standard deviation grows with brightness, from half this value at
    black."""
    noise_seed: int = 0


def draw_light(rng: random.Random) -> Light:
    """Sample the lighting of a clear scene, which is the same in both frames."""
    brightness = rng.choices((rng.uniform(0.75, 1.2), rng.uniform(0.35, 0.75)), (0.85, 0.15))[0]
    warm = rng.gauss(0, 0.06)
    blur_px = rng.uniform(0.4, 0.7)
    contrast, tint = rng.uniform(0.9, 1.5), (1 + warm, 1 + rng.gauss(0, 0.02), 1 - warm)
    return Light(brightness, contrast, tint, blur_px=(blur_px, blur_px))


def with_effects(light: Light, rng: random.Random, camera_px: tuple[float, float]) -> Light:
    """Randomly add fog, blur, motion blur, exposure changes, uneven lighting and noise to the lighting.

    Args:
        camera_px: The flow at the frame's center.
    """
    fog = rng.uniform(90, 230)
    change, offset = (rng.gauss(0, 0.06), rng.gauss(0, 4)) if rng.random() < 0.4 else (0.0, 0.0)
    slope_x, slope_y, slope_out = (rng.gauss(0, 0.12) for _ in range(3))
    drift = 0.03 if rng.random() < 0.5 else 0.0
    blurs = [*light.blur_px]
    if rng.random() < 0.2:
        blurs[0] = blurs[1] = blurs[0] + rng.expovariate(2)
    if rng.random() < 0.1:
        blurs[rng.randrange(2)] += rng.uniform(0.3, 1.2)
    open_frac = rng.uniform(0.05, 0.5) if rng.random() < 0.2 else 0.0
    open_frac = min(open_frac, 12 / max(math.hypot(*camera_px), 1e-9))
    return light._replace(
        fog_frac=rng.uniform(0.1, 0.85) if rng.random() < 0.25 else 0.0,
        fog_color=(fog, fog * rng.uniform(0.97, 1.02), fog * rng.uniform(0.97, 1.08)),
        blur_px=(blurs[0], blurs[1]),
        gain=(1.0, math.exp(change)),
        offset=(0.0, offset),
        slope=(
            (slope_x, slope_y, slope_out),
            (slope_x + rng.gauss(0, drift), slope_y + rng.gauss(0, drift), slope_out),
        ),
        smear_px=(open_frac * camera_px[0], open_frac * camera_px[1]),
        noise=rng.expovariate(1 / 3) if rng.random() < 0.7 else 0.0,
        noise_seed=rng.getrandbits(32),
    )


def draw_palette(rng: random.Random, channels: int) -> Float64[np.ndarray, "256 3"]:
    """Sample a palette that maps a texture's levels, per channel if it is RGB, to unlit, unclamped colors.

    A palette interpolates two to four colors around a base color. As in photographs, low and high contrast
    are equally frequent and the saturation is moderate.
    """
    if channels == 3:
        contrast, offset = rng.uniform(0.5, 1.2), rng.gauss(0, 15)
        colors = (_LEVELS[:, None] - 0.5) * 255 * contrast + 127 + offset + np.zeros(3)
    else:
        contrast = 15 + 330 * rng.betavariate(1.2, 1.4)
        grey = 105 + (rng.random() - 0.5) * (330 - 0.6 * contrast)
        hue, saturation = rng.random(), 0.85 * rng.betavariate(1.2, 2.2)
        varied = rng.choice((0.03, 0.08, 0.3))
        knots = rng.choice((2, 2, 3, 4))
        direction = rng.choice((-1, 1))
        places = [-0.1, *sorted(rng.random() for _ in range(knots - 2)), 1.1]
        path = []
        for place in places:
            red, green, blue = colorsys.hsv_to_rgb(
                hue + rng.gauss(0, varied), saturation * rng.uniform(0.4, 1.4), 1
            )
            value = grey + direction * contrast * (place - 0.5) + (knots > 2) * rng.gauss(0, 0.2) * contrast
            luminance = 0.299 * red + 0.587 * green + 0.114 * blue
            path.append([value * part / luminance for part in (red, green, blue)])
        colors = np.stack([np.interp(_LEVELS, places, channel) for channel in zip(*path, strict=True)], 1)
    return np.asarray(colors)


def apply_light(
    colors: Float64[np.ndarray, "N 256 3"], depths: Float64[np.ndarray, " N"], light: Light
) -> Float32[np.ndarray, "N 256 3"]:
    """Apply lighting and fog to the palettes of layers at depths of 0 to 1. The result is 0 to 255.

    A film-like tone curve compresses shadows and highlights, so that no large area is pure black or white.
    """
    toned = 125 + 120 * np.tanh(light.contrast / 130 * (colors - 125))
    seen = toned * (light.brightness * np.array(light.tint))
    if light.fog_frac > 0:
        fog = light.fog_frac * depths[:, None, None] ** 1.5
        seen = (1 - fog) * seen + fog * np.array(light.fog_color)
    return np.asarray(np.clip(seen, 0, 255), np.float32)
