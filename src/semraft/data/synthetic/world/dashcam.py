"""What a dashcam adds to the street: the car, a reflecting windshield, text and bars."""

import random
from collections.abc import Collection
from typing import Literal, NamedTuple

import cv2
import numpy as np
from jaxtyping import Float32

from semraft.sample import Image, Mask

Part = Literal["hood", "body", "text", "bars"]
"""A glossy hood, the car's body at a side or a corner, a printed time stamp, or black bars at two edges."""


class Cockpit(NamedTuple):
    """The layers that are fixed to the camera and cover every frame."""

    car: Mask
    paint: Float32[np.ndarray, "H W 3"]
    mirror: Float32[np.ndarray, "H W 2"]
    """The position in the street's image that each pixel of the paint reflects."""
    gloss: float
    reflection: Float32[np.ndarray, "H W 1"]
    text: Mask
    bars: Mask

    @property
    def fixed(self) -> Mask:
        """The opaque pixels, which have no flow."""
        return np.asarray(self.car | self.text | self.bars)

    def cover(self, color: Float32[np.ndarray, "H W 3"]) -> Float32[np.ndarray, "H W 3"]:
        """Put the car and the windshield in front of the street's light."""
        if self.car.any():
            mirrored = cv2.remap(color, self.mirror, None, cv2.INTER_LINEAR, borderMode=cv2.BORDER_REFLECT)
            paint = self.paint * np.float32(color[::8, ::8].mean() / 128) + np.float32(self.gloss) * mirrored
            color = np.where(self.car[..., None], paint, color)
        return np.asarray(color + self.reflection * (255 - color) if self.reflection.any() else color)

    def record(self, image: Image) -> Image:
        """Print the text and the bars on an image in place, and return it."""
        image[self.bars], image[self.text] = 0, 240
        return image


def draw_cockpit(
    rng: random.Random,
    size: tuple[int, int],
    parts: Collection[Part],
    reflections: float = 0.0,
    speed_km_h: float = 54.0,
) -> Cockpit:
    """Sample the shapes and colors of a dashcam's fixed parts for frames of the given height and width.

    `reflections` is the brightness of the dashboard's reflection in the windshield, from 0 to 1.
    `speed_km_h` is the speed that the text shows.
    """
    height, width = size
    rows, columns = np.indices(size, np.float32)
    x, y = columns / width, rows / height
    edge = rng.uniform(0.76, 0.92) + rng.uniform(0.05, 0.4) * (x - rng.uniform(0.35, 0.65)) ** 2
    car = (y > edge) & ("hood" in parts)
    corner_x, corner_y = rng.choice((0, 1)), rng.choice((0, 0.7, 1, 1))
    part = ((x - corner_x) / rng.uniform(0.1, 0.4)) ** 2 + ((y - corner_y) / rng.uniform(0.2, 0.45)) ** 2
    car |= (part < 1) & ("body" in parts)
    mirror = np.dstack([columns + 0.01 * width * np.sin(9 * x), height * (0.55 - 2.2 * np.abs(y - edge))])
    tint = np.float32(rng.uniform(10, 110)) * np.array([rng.uniform(0.7, 1) for _ in range(3)], np.float32)
    paint = (0.7 + 0.6 * _shapes(rng, size, 6))[..., None] * tint
    reflection = reflections * _shapes(rng, size, 30) * np.clip(2.5 * y - 0.5, 0, 1)
    text, bars = np.zeros(size, np.uint8), np.zeros(size, bool)
    if "text" in parts:
        date = f"{rng.randrange(2010, 2030)}/{rng.randrange(1, 13):02d}/17 08:{rng.randrange(60):02d}"
        stamp = f"{date} {speed_km_h:.0f}km/h"
        place = (round(rng.uniform(0.02, 0.4) * width), round(rng.choice((0.14, 0.9)) * height))
        cv2.putText(text, stamp, place, cv2.FONT_HERSHEY_SIMPLEX, width / 1100, (255,), max(width // 400, 1))
    if "bars" in parts:
        bars = np.abs(rng.choice((x, y)) - 0.5) > rng.uniform(0.41, 0.47)
    return Cockpit(car, paint, mirror, rng.uniform(0.05, 0.5), reflection[..., None], text > 127, bars)


def _shapes(rng: random.Random, size: tuple[int, int], count: int) -> Float32[np.ndarray, "H W"]:
    """Draw slightly blurred boxes and lines with values from 0 to 1, like the vents of a dashboard."""
    height, width = size
    layer = np.zeros(size, np.float32)
    for _ in range(count):
        x, y = rng.randrange(width), rng.randrange(height // 3, height)
        end = (x + round(rng.gauss(0, 0.15) * width), y + round(rng.gauss(0, 0.06) * height))
        draw = cv2.rectangle if rng.random() < 0.4 else cv2.line
        draw(layer, (x, y), end, (rng.random(),), rng.randrange(1, 2 + width // 60))
    return np.asarray(cv2.GaussianBlur(layer, (0, 0), width * rng.uniform(0.001, 0.004)), np.float32)
