"""The loss of confidence where the images contradict a flow, or do not confirm it.

The flow itself stays, because the better match is often a reflection's.
"""

from dataclasses import replace

import cv2
import numpy as np

from semraft.inference.estimator.scene.correspondence.matching import (
    Gray,
    Map,
    Positions,
    Region,
    close_gaps,
    dilate,
    length,
    local_mean,
    sample,
)
from semraft.inference.estimator.scene.ego_motion.camera import to_parallax_model, to_pixels
from semraft.ops.bounds import in_frame
from semraft.ops.classical_flow import search_briefly
from semraft.sample import Image, Mask
from semraft.sample.geometry.derived import to_gray
from semraft.sample.geometry.sizes import reduced_size, resize_flow, resize_mask, scaling, shrink
from semraft.sample.geometry.types import Scene

MIN_CONFIDENCE = 0.6
"""A pixel above this value is confident, and `adapt` trains on it."""
GRID_PIXELS = 60_000
WINDOW_PX = 5
MAX_RATIO = 1 / 3
"""A rival contradicts the flow if its photometric error is below this fraction of the flow's error."""
MIN_GAIN = 8.0
"""Its error must also be lower by this many gray levels, which only texture allows."""
MIN_DISTANCE_PX = 1.0
"""A nearer rival is the same motion."""
GAP_PX = 21
"""Narrower gaps between contradicted pixels are the blank parts of the same thing."""
MIN_TEXTURE = 6
"""The range of the gray levels in a window that can confirm a flow."""
MAX_MISMATCH = 0.15
"""It does so if the matching error is below this fraction of that range."""
NEAR_PX = 31
"""The side of the square in which such texture also confirms the pixels that share its flow."""
SHARED_FRAC = 0.2
"""They may differ from its flow by this fraction, and by `MIN_DISTANCE_PX`."""
MOTIONLESS_PX = 0.5
MAX_GUESSED = 0.5
"""The factor on the confidence of a pixel that is neither confirmed nor refuted."""


def lower_confidence(
    scene: Scene, image1: Image, image2: Image, fixed: Mask | None = None, may_drive: bool = False
) -> Scene:
    """Limit the confidence outside of confirming texture, the road and the sky, and remove a refuted one.

    Args:
        fixed: The pixels that the user has declared as fixed, which keep their confidence.
        may_drive: Whether the pair is part of a video whose camera is not known to stand.
    """
    size = reduced_size(image1.shape, GRID_PIXELS)
    gray1, gray2 = (shrink(to_gray(image), size) for image in (image1, image2))
    pixels = np.ascontiguousarray(np.indices(size, np.float32)[::-1])
    flow = np.ascontiguousarray(resize_flow(scene.flow, size).transpose(2, 0, 1))
    targets = pixels + flow
    is_ground, is_sky = _find_ground_and_sky(scene, pixels, targets)
    texture = cv2.morphologyEx(gray1, cv2.MORPH_GRADIENT, np.ones((WINDOW_PX,) * 2))
    is_road = is_ground & scene.has_road & ~resize_mask(scene.moving, size)
    is_sky &= texture < MIN_TEXTURE
    is_supported = _find_confirmed(gray1, gray2, texture, targets, flow) | is_road | is_sky
    if (
        may_drive and not scene.has_road
    ):  # Raindrops, reflections and compressed asphalt all match without moving.
        is_supported &= ~is_ground | (length(flow) > MOTIONLESS_PX)
    is_refuted = _find_refuted(gray1, gray2, pixels, targets)
    is_supported, is_refuted = (resize_mask(mask, scene.moving.shape) for mask in (is_supported, is_refuted))
    confidence = np.where(is_supported, scene.confidence, MAX_GUESSED * scene.confidence)
    confidence *= ~is_refuted
    if fixed is not None:
        confidence = np.where(resize_mask(fixed, confidence.shape), scene.confidence, confidence)
    return replace(scene, confidence=confidence)


def _find_confirmed(gray1: Gray, gray2: Gray, texture: Gray, targets: Positions, flow: Positions) -> Region:
    """Return the texture that matches at its targets, and the pixels near it that share its flow."""
    change = sample(gray2, targets).astype(np.float32) - gray1
    error = local_mean(np.abs(change - local_mean(change, NEAR_PX)), WINDOW_PX)  # The exposure may change.
    confirms = (texture >= MIN_TEXTURE) & (error < np.float32(MAX_MISMATCH) * texture) & in_frame(*targets)
    # Noise matches by chance, but not in all of a window.
    confirms = ~dilate(~confirms, 3)
    share = local_mean(confirms.astype(np.float32), NEAR_PX)
    near_flow = np.stack([local_mean(confirms * part, NEAR_PX) for part in flow]) / np.maximum(share, 1e-6)
    shares_flow = length(flow - near_flow) < MIN_DISTANCE_PX + SHARED_FRAC * length(flow)
    return np.asarray(dilate(confirms, 3) | (dilate(confirms, NEAR_PX) & shares_flow))


def _find_refuted(gray1: Gray, gray2: Gray, pixels: Positions, targets: Positions) -> Region:
    """Return the regions in which zero flow or DIS matches clearly better than the targets."""

    def measure_error(ends: Positions) -> Map:
        return local_mean(cv2.absdiff(gray1, sample(gray2, ends)).astype(np.float32), WINDOW_PX)

    dis = search_briefly(gray1, gray2, np.zeros((*gray1.shape, 2), np.float32))
    # A flow that leaves the image has no match to compare with.
    error = measure_error(targets) * in_frame(*targets)
    limit = np.minimum(MAX_RATIO * error, error - MIN_GAIN)
    wins = (
        (measure_error(rival) < limit) & (length(rival - targets) > MIN_DISTANCE_PX)
        for rival in (pixels, pixels + dis.transpose(2, 0, 1))
    )
    return dilate(close_gaps(np.logical_or(*wins), GAP_PX), 3)


def _find_ground_and_sky(scene: Scene, pixels: Positions, targets: Positions) -> tuple[Region, Region]:
    """Return all below the horizon, and above it what only follows the camera's rotation."""
    size = pixels.shape[1:]
    if scene.camera is None:
        return pixels[1] > size[0] / 2, np.zeros(size, bool)
    camera = scene.camera.warped(scaling(scene.moving.shape, size))
    focus = camera.focus_of_expansion
    horizon = focus[1] if focus is not None and 0 < focus[1] < size[0] else size[0] / 2
    model = to_parallax_model(camera.intrinsics, camera.rotation, camera.translation, pixels)
    is_ground = pixels[1] > horizon
    return is_ground, ~is_ground & (length(to_pixels(model.at_infinity) - targets) < MIN_DISTANCE_PX)
