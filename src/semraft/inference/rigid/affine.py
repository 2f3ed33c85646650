"""Estimation of affine object motion by fitting to matches, correlation search and image alignment."""

from collections.abc import Sequence

import cv2
import numpy as np
from jaxtyping import Float, Float32

from semraft.inference.rigid.matching import (
    SLOPE_GAIN,
    Box,
    Features,
    ImagePair,
    Region,
    is_inside,
    sample,
)

Affine = Float[np.ndarray, "2 3"]
"""A matrix that maps (x, y, 1) in image 1 to (x, y) in image 2."""
Points = Float32[np.ndarray, "2 N"]

ZOOMS = (0.8, 0.9, 1.0, 1.1, 1.25)
SEARCH_SIZES, MAX_SEARCH_PX = 2.0, 250
"""The horizontal search range, as a multiple of the object's size. The vertical range is a quarter of it.

At 10 images per second, a car moves less than its length. A wider search lets small objects, which are
ambiguous, jump to a false match.
"""
MIN_CORRELATION = 0.5
_PATCH_PX = 48
"""For the search, the images are downscaled until the object's box has about this side length."""


def fit_affine(starts: Points, ends: Points, tolerance_px: float) -> Affine | None:
    """Fit an affine motion to matches with RANSAC. Return None if the fit fails."""
    step = max(1, starts.shape[1] // 500)
    first, second = (np.ascontiguousarray(points.T[::step]) for points in (starts, ends))
    motion, _ = cv2.estimateAffine2D(first, second, ransacReprojThreshold=tolerance_px, maxIters=300)
    return None if motion is None or not np.isfinite(motion).all() else np.asarray(motion)


def search_affine(pair: ImagePair, box: Box, mask: Region) -> Affine | None:
    """Find the shift and scale at which a masked box correlates best with image 2, or return None."""
    rows, columns = box
    scale = min(1.0, _PATCH_PX / mask.size**0.5)
    reach = int(min(SEARCH_SIZES * mask.sum() ** 0.5, MAX_SEARCH_PX))
    left, top = max(0, columns.start - reach), max(0, rows.start - reach // 4)
    area = pair.grays[1][top : rows.stop + reach // 4, left : columns.stop + reach]
    area = cv2.resize(area, _scaled_size(area, scale), interpolation=cv2.INTER_AREA)
    best, motion = MIN_CORRELATION, None
    for zoom in ZOOMS:
        width, height = size = _scaled_size(mask, scale * zoom)
        patch, coverage = (
            cv2.resize(array.astype(np.float32), size, interpolation=cv2.INTER_AREA)
            for array in (pair.grays[0][box], mask)
        )
        # Up to half of the object may have left the image.
        padded = cv2.copyMakeBorder(area, 0, height // 2, width // 2, width // 2, cv2.BORDER_REPLICATE)
        if (coverage > 0.9).sum() < 20 or padded.shape[0] < height or padded.shape[1] < width:
            continue
        scores = cv2.matchTemplate(
            padded, patch, cv2.TM_CCOEFF_NORMED, mask=(coverage > 0.9).astype(np.float32)
        )
        # On flat regions the normalized correlation is NaN or unbounded.
        _, peak, _, (x, y) = cv2.minMaxLoc(np.where(np.abs(scores) < 1.001, scores, 0))
        if peak > best:
            shift_x = left + (x - width // 2) / scale - zoom * columns.start
            shift_y = top + y / scale - zoom * rows.start
            best, motion = peak, np.array([[zoom, 0, shift_x], [0, zoom, shift_y]])
    return motion


def _scaled_size(array: np.ndarray, scale: float) -> tuple[int, int]:
    return max(1, round(array.shape[1] * scale)), max(1, round(array.shape[0] * scale))


def align_affine(motion: Affine, points: Points, scales: Sequence[tuple[Features, Features]]) -> Affine:
    """Refine a motion by robust Gauss-Newton steps on the photometric error (Lucas and Kanade, 1981).

    Args:
        motion: The initial motion.
        points: The pixels of the object in image 1.
        scales: The features of both images, from the most blurred to the sharpest.
    """
    # Coordinates relative to the object give all six parameters the same unit, so they can share a damping
    # factor.
    center, radius = points.mean(axis=1), points.std(axis=1).max() + 1
    to_image = np.array([[radius, 0, center[0]], [0, radius, center[1]], [0, 0, 1]])
    basis = np.vstack([(points - center[:, None]) / radius, np.ones_like(points[:1])])
    local = motion @ to_image
    for features1, features2 in scales:
        wanted = sample(features1, points[:, None])[0, :, 0]
        for _ in range(8):
            ends = local.astype(np.float32) @ basis
            brightness, slope_x, slope_y = sample(features2, ends[:, None])[0].T
            jacobian, residual = (
                np.vstack([slope_x * basis, slope_y * basis]) / SLOPE_GAIN,
                wanted - brightness,
            )
            weighted = jacobian * (is_inside(ends, features2.shape) / (1 + (residual / 0.3) ** 2))
            normal = (weighted @ jacobian.T).astype(np.float64)
            damping = (1e-3 * np.trace(normal) / 6 + 1e-6) * np.eye(6)
            update = np.linalg.solve(normal + damping, weighted @ residual)
            local += update.reshape(2, 3)
            if np.abs(update).max() < 0.02:
                break
    return np.asarray(local @ np.linalg.inv(to_image))
