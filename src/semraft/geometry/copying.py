"""The evidence that an encoder has copied a frame's faint texture from the preceding frame.

In still images, noise and quantization give each frame its own faint detail. In a video, that detail recurs.
"""

import cv2
import numpy as np

from semraft.geometry.patches import PATCH_PX, Patches, blur_patches

BLOCK_PX = 8
FAINT_LEVELS = 0.5, 2.0
"""The range of a faint block's detail, as a standard deviation."""
MAX_COPY_ERROR = 0.8
"""A copy differs from its source by this fraction of its detail. Independent detail differs by 1.4."""
VIDEO_FRAC, VIDEO_FRAC_OF_JPEG = 0.07, 0.14
"""The fraction of copies that proves a video. Two JPEG images also round some blocks alike."""
JPEG_STEPS = 1.15, 1.25
"""From the first to the second ratio, the steps between blocks over those within them show a JPEG image."""
MAX_EVIDENCE = 2.0


def rate_copying(patches: Patches, gray2: np.ndarray) -> float:
    """Return the fraction of copies among the faint blocks, divided by the fraction that proves a video."""
    detail, error = map(_measure_blocks, (patches.later, patches.later - patches.earlier))
    is_faint = (detail > FAINT_LEVELS[0]) & (detail < FAINT_LEVELS[1])
    copied_frac = np.count_nonzero(is_faint & (error < MAX_COPY_ERROR * detail)) / max(is_faint.sum(), 1)
    needed_frac = np.interp(_rate_block_edges(gray2), JPEG_STEPS, (VIDEO_FRAC, VIDEO_FRAC_OF_JPEG))
    return min(float(copied_frac / needed_frac), MAX_EVIDENCE)


def _measure_blocks(patches: np.ndarray) -> np.ndarray:
    detail = (patches - blur_patches(patches, 2)).reshape(-1, PATCH_PX)
    size = PATCH_PX // BLOCK_PX, len(detail) // BLOCK_PX
    mean, squares = (cv2.resize(one, size, interpolation=cv2.INTER_AREA) for one in (detail, detail * detail))
    return np.asarray(np.sqrt(np.abs(squares - mean * mean)))


def _rate_block_edges(gray: np.ndarray) -> float:
    rows = gray[:: 1 + len(gray) // 100]
    steps = np.minimum(cv2.absdiff(rows[:, 1:], rows[:, :-1]), 3).mean(axis=0)  # True edges count little.
    by_phase = steps[: len(steps) // BLOCK_PX * BLOCK_PX].reshape(-1, BLOCK_PX).mean(axis=0)
    return float(by_phase.max() / max(np.median(by_phase), 1e-6))
