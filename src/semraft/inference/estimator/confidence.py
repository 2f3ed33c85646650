"""The loss of confidence where the images contradict a flow, or are too blank to show it.

The flow itself stays, because the better match is often a reflection's.
"""

from dataclasses import replace

import cv2
import numpy as np

from semraft.inference.estimator.scene.correspondence.matching import (
    Positions,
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
BLANK_SIDE_PX = 15
BLANK_LEVELS = 6
"""A window of that side is blank if its gray levels have a smaller range."""
MAX_GUESSED = 0.5
"""The highest confidence of a blank pixel that no surface explains. Nothing refutes it, so it is not 0."""


def lower_confidence(scene: Scene, image1: Image, image2: Image, fixed: Mask | None = None) -> Scene:
    """Set the confidence to 0 where zero flow or DIS matches clearly better, and limit it on blank pixels.

    `fixed` marks the pixels that the user has declared as fixed, which keep their confidence.
    """
    size = reduced_size(image1.shape, GRID_PIXELS)
    gray1, gray2 = (shrink(to_gray(image), size) for image in (image1, image2))
    pixels = np.indices(size, np.float32)[::-1]
    zero = np.zeros((*size, 2), np.float32)
    flows = resize_flow(scene.flow, size), zero, search_briefly(gray1, gray2, zero)
    own, *rivals = (pixels + flow.transpose(2, 0, 1) for flow in flows)

    def measure_error(targets: np.ndarray) -> np.ndarray:
        return local_mean(cv2.absdiff(gray1, sample(gray2, targets)).astype(np.float32), WINDOW_PX)

    # A flow that leaves the image has no match to compare with.
    error = measure_error(own) * in_frame(*own)
    limit = np.minimum(MAX_RATIO * error, error - MIN_GAIN)
    wins = [(measure_error(rival) < limit) & (length(rival - own) > MIN_DISTANCE_PX) for rival in rivals]
    is_blank = cv2.morphologyEx(gray1, cv2.MORPH_GRADIENT, np.ones((BLANK_SIDE_PX,) * 2)) < BLANK_LEVELS
    is_guessed = is_blank & ~_is_road_or_sky(scene, pixels, own)
    is_refuted = dilate(close_gaps(np.logical_or(*wins), GAP_PX), 3)
    is_guessed, is_refuted = (resize_mask(mask, scene.moving.shape) for mask in (is_guessed, is_refuted))
    confidence = np.where(is_guessed, np.minimum(scene.confidence, MAX_GUESSED), scene.confidence)
    confidence *= ~is_refuted
    if fixed is not None:
        confidence = np.where(resize_mask(fixed, confidence.shape), scene.confidence, confidence)
    return replace(scene, confidence=confidence)


def _is_road_or_sky(scene: Scene, pixels: Positions, targets: Positions) -> Mask:
    """Mark all below the horizon if there is a road, and above it what only follows the rotation."""
    size = pixels.shape[1:]
    if scene.camera is None:
        return np.zeros(size, bool)
    camera = scene.camera.warped(scaling(scene.moving.shape, size))
    focus = camera.focus_of_expansion
    horizon = focus[1] if focus is not None and 0 < focus[1] < size[0] else size[0] / 2
    model = to_parallax_model(camera.intrinsics, camera.rotation, camera.translation, pixels)
    is_sky = length(to_pixels(model.at_infinity) - targets) < MIN_DISTANCE_PX
    return np.where(pixels[1] > horizon, scene.has_road, is_sky)
