"""The loss of confidence where the images contradict a flow.

The flow itself stays, because the better match is often a reflection's.
"""

from dataclasses import replace

import cv2
import numpy as np

from semraft.inference.estimator.scene.correspondence.matching import (
    close_gaps,
    dilate,
    length,
    local_mean,
    sample,
)
from semraft.ops.bounds import in_frame
from semraft.ops.classical_flow import search_briefly
from semraft.sample import Image, Mask
from semraft.sample.geometry.derived import to_gray
from semraft.sample.geometry.sizes import reduced_size, resize_flow, resize_mask, shrink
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


def lower_confidence(scene: Scene, image1: Image, image2: Image, fixed: Mask | None = None) -> Scene:
    """Set the confidence to 0 where zero flow or DIS matches the images clearly better than the flow does.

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
    is_refuted = resize_mask(dilate(close_gaps(np.logical_or(*wins), GAP_PX), 3), scene.moving.shape)
    if fixed is not None:
        is_refuted = is_refuted & ~resize_mask(fixed, is_refuted.shape)
    return replace(scene, confidence=scene.confidence * ~is_refuted)
