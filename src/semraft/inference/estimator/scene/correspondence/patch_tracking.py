"""The tracking of an object's corners in a patch, after its expected motion has been undone."""

from typing import Any

import cv2
import numpy as np
from jaxtyping import Bool, Float32

from semraft.inference.estimator.scene.correspondence.matching import Gray

WINDOW_PX = 9
"""The side of the window in which a corner is matched."""
NOTHING: Any = None  # OpenCV's type annotations do not allow None for an optional array.


def sample_patch(gray: Gray, at: Float32[np.ndarray, "_ _ 2"]) -> Gray:
    """Sample an image and normalize its contrast, which changes with shadows and reflections."""
    patch = cv2.remap(gray, at, NOTHING, cv2.INTER_CUBIC, borderMode=cv2.BORDER_REPLICATE).astype(np.float32)
    patch = cv2.GaussianBlur(patch, (3, 3), 0.7) - cv2.blur(patch, (11, 11))
    patch /= cv2.blur(np.abs(patch), (11, 11)) + 4
    return np.asarray(cv2.convertScaleAbs(patch, alpha=45, beta=128))


def track_corners(
    first: Gray, second: Gray, corners: Float32[np.ndarray, "N 2"]
) -> tuple[Float32[np.ndarray, "N 2"], Bool[np.ndarray, " N"], Float32[np.ndarray, " N"]]:
    """Track corners with the method of Lucas and Kanade.

    Returns:
        Their ends, whether each end leads back to its corner, and the mean difference of the two windows.
    """
    options: dict[str, Any] = {"winSize": (WINDOW_PX, WINDOW_PX), "maxLevel": 2}
    ends, status, errors = cv2.calcOpticalFlowPyrLK(first, second, corners, NOTHING, **options)
    back, _, _ = cv2.calcOpticalFlowPyrLK(second, first, ends, NOTHING, **options)
    return ends, (status[:, 0] > 0) & (np.abs(back - corners).max(axis=1) < 1), errors[:, 0]
