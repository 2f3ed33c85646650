"""The evidence that an encoder has copied a frame's faint texture from the preceding frame.

In still images, noise and quantization give each frame its own faint detail. In a video, that detail recurs.
"""

import cv2
import numpy as np

from semraft.inference.estimator.imaging.patches import PATCH_PX, Patches, blur_patches

BLOCK_PX = 8
FAINT_LEVELS = {2: (0.5, 2.0), 1: (0.3, 1.0)}
"""The range of a faint block's detail as a standard deviation, by the blur that defines the detail."""
MAX_COPY_ERROR = 0.8
"""A copy differs from its source by this fraction of its detail. Independent detail differs by 1.4."""
VIDEO_FRAC = 0.07
"""The fraction of copies that proves a video."""
JPEG_VIDEO_FRAC = 0.2
"""The same for the coarser detail of JPEG images, which round some of it alike."""
JPEG_STEPS = 1.2
"""In a JPEG image, the steps between blocks exceed the steps within them by this factor."""
MAX_EVIDENCE = 2.0


def rate_copying(patches: Patches, gray2: np.ndarray) -> float:
    """Return the fraction of copies among the faint blocks, divided by the fraction that proves a video."""
    coarse_frac = _count_copies(patches, 2)
    if _rate_block_edges(gray2) < JPEG_STEPS:
        return min(coarse_frac / VIDEO_FRAC, MAX_EVIDENCE)
    return min(max(coarse_frac / JPEG_VIDEO_FRAC, _count_copies(patches, 1) / VIDEO_FRAC), MAX_EVIDENCE)


def _count_copies(patches: Patches, blur_px: int) -> float:
    detail, error = (
        _measure_blocks(pixels, blur_px) for pixels in (patches.later, patches.later - patches.earlier)
    )
    low, high = FAINT_LEVELS[blur_px]
    is_faint = (detail > low) & (detail < high)
    return float(np.sum(is_faint & (error < MAX_COPY_ERROR * detail)) / max(is_faint.sum(), 1))


def _measure_blocks(patches: np.ndarray, blur_px: int) -> np.ndarray:
    detail = (patches - blur_patches(patches, blur_px)).reshape(-1, PATCH_PX)
    size = PATCH_PX // BLOCK_PX, len(detail) // BLOCK_PX
    mean, squares = (
        cv2.resize(moment, size, interpolation=cv2.INTER_AREA) for moment in (detail, detail * detail)
    )
    return np.asarray(np.sqrt(np.abs(squares - mean * mean)))


def _rate_block_edges(gray: np.ndarray) -> float:
    rows = gray[:: 1 + len(gray) // 100]
    steps = np.minimum(cv2.absdiff(rows[:, 1:], rows[:, :-1]), 3).mean(axis=0)  # True edges count little.
    by_phase = steps[: len(steps) // BLOCK_PX * BLOCK_PX].reshape(-1, BLOCK_PX).mean(axis=0)
    return float(by_phase.max() / max(np.median(by_phase), 1e-6))
