"""Effects that change the frames of a pair without changing its true flow."""

import dataclasses

import cv2
import numpy as np


def _clouds(rng, shape, cell_px):
    coarse = rng.random((shape[0] // cell_px + 2, shape[1] // cell_px + 2), np.float32)
    return cv2.resize(coarse, shape[::-1], interpolation=cv2.INTER_CUBIC).clip(0, 1)[..., None]


def drifting_fog(images, rng):
    """Add dense patches of fog that move 12 px to the left, independently of the scene."""
    height, width = images[0].shape[:2]
    density = 0.45 + 0.5 * _clouds(rng, (height, width + 12), height // 5)
    return [
        image + density[:, x : x + width] * (215.0 - image) for image, x in zip(images, (0, 12), strict=True)
    ]


def _streaks(rng, shape):
    drops = (rng.random(shape) < 0.006).astype(np.float32)
    return cv2.GaussianBlur(cv2.blur(drops, (1, 15)), (0, 0), 0.7)[..., None] * 1500


def rain(images, rng):
    """Add bright streaks that are different in each frame."""
    return [0.7 * image + _streaks(rng, image.shape[:2]) for image in images]


def falling_rain(images, rng):
    """Add bright streaks that fall 9 px from one frame to the next."""
    streaks = _streaks(rng, images[0].shape[:2])
    return [0.7 * image + np.roll(streaks, y, axis=0) for image, y in zip(images, (0, 9), strict=True)]


def exposure(images, rng):
    """Darken the second frame by a quarter, as when a camera leaves a tunnel."""
    return [images[0], 0.75 * images[1]]


def night(images, rng):
    """Darken both frames and add sensor noise."""
    return [0.2 * image + rng.normal(0, 3, image.shape) for image in images]


WEATHER = {effect.__name__: effect for effect in (drifting_fog, rain, falling_rain, exposure, night)}


def with_weather(sample, name, seed=0):
    """Return the sample with an effect applied to both frames."""
    images = WEATHER[name]([sample.image1, sample.image2], np.random.default_rng(seed))
    image1, image2 = (np.clip(image, 0, 255).astype(np.uint8) for image in images)
    return dataclasses.replace(sample, image1=image1, image2=image2)
