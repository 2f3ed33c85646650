"""Simulated camera motion, which gives a still image a second frame for the temporal consistency loss."""

import dataclasses

import cv2
import numpy as np

from semraft.sample import FlowSample

MAX_NOISE = 4.0
"""Maximum standard deviation of the second frame's noise, in gray levels."""
MAX_GAIN = 0.05
"""Maximum relative change of the exposure."""


def move_still(sample: FlowSample, motion_px: float, rng: np.random.Generator) -> FlowSample:
    """Replace frame 2 with a perspective transform of frame 1, and the flow with that transform's flow.

    Each corner moves by up to `motion_px` along each axis. The noise and the exposure change as in a video.
    """
    height, width = sample.valid.shape
    corners = np.array([[0, 0], [width, 0], [width, height], [0, height]], np.float32)
    reach_px = min(motion_px, min(height, width) / 5)  # More could fold the image.
    moved = corners + rng.uniform(-reach_px, reach_px, corners.shape).astype(np.float32)
    homography = cv2.getPerspectiveTransform(corners, moved)
    warped = cv2.warpPerspective(
        sample.image1, homography, (width, height), flags=cv2.INTER_CUBIC, borderMode=cv2.BORDER_REFLECT
    )
    gain = 1 + rng.uniform(-MAX_GAIN, MAX_GAIN)
    noise = rng.uniform(0, MAX_NOISE) * rng.standard_normal(warped.shape, np.float32)
    image2 = np.rint(gain * warped.astype(np.float32) + noise).clip(0, 255).astype(np.uint8)
    pixels = np.stack(np.meshgrid(np.arange(width), np.arange(height)), axis=-1).astype(np.float32)
    flow = np.asarray(cv2.perspectiveTransform(pixels, homography) - pixels, np.float32)
    return dataclasses.replace(sample, image2=image2, flow=flow, valid=np.ones_like(sample.valid))
