"""Polynomial motions of objects, from matches, from a correlation search and from image alignment."""

from collections.abc import Sequence
from typing import NamedTuple

import cv2
import numpy as np
from jaxtyping import Float, Float32

from semraft.inference.estimator.body import Body
from semraft.inference.estimator.scene.correspondence.matching import (
    SLOPE_GAIN,
    Features,
    Gray,
    Region,
    sample,
)
from semraft.inference.estimator.scene.kernels.fitting_numba import align_motion
from semraft.sample.geometry.bars import Box

type Affine = Float[np.ndarray, "2 3"]
"""A matrix that maps (x, y, 1) in image 1 to (x, y) in image 2."""
type Points = Float32[np.ndarray, "2 N"]

ZOOMS = (0.8, 0.9, 1.0, 1.1, 1.25)
SEARCH_SIZES = 2.0
"""The horizontal search range, as a multiple of the object's size. The vertical range is a quarter of it.

At 10 images per second, a car moves less than its length. A wider search lets small objects, which are
ambiguous, jump to a false match.
"""
MAX_SEARCH_PX = 250
"""The limit of that range."""
MIN_CORRELATION = 0.5
_PATCH_PX = 48
"""For the search, the images are downscaled until the object's box has about this side length."""


def fit_affine(starts: Points, targets: Points, tolerance_px: float) -> Affine | None:
    """Fit an affine motion to matches with RANSAC. Return None if the fit fails."""
    step = max(1, starts.shape[1] // 500)
    first, second = (np.ascontiguousarray(points.T[::step]) for points in (starts, targets))
    motion, _ = cv2.estimateAffine2D(first, second, ransacReprojThreshold=tolerance_px, maxIters=300)
    return None if motion is None or not np.isfinite(motion).all() else np.asarray(motion)


def thin_out(points: Points, count: int = 2000) -> Float32[np.ndarray, "2 M"]:
    """Keep at most `count` evenly spaced points."""
    return np.ascontiguousarray(points[:, :: -(-points.shape[1] // count)])


def search_affine(grays: Sequence[Gray], box: Box, mask: Region) -> Affine | None:
    """Find the shift and scale at which a masked box correlates best with image 2, or return None."""
    rows, columns = box
    scale = min(1.0, _PATCH_PX / mask.size**0.5)
    reach = int(min(SEARCH_SIZES * mask.sum() ** 0.5, MAX_SEARCH_PX))
    left, top = max(0, columns.start - reach), max(0, rows.start - reach // 4)
    area = grays[1][top : rows.stop + reach // 4, left : columns.stop + reach]
    area = cv2.resize(area.astype(np.float32), _scaled_size(area, scale), interpolation=cv2.INTER_AREA)
    best = MIN_CORRELATION
    motion = None
    for zoom in ZOOMS:
        width, height = size = _scaled_size(mask, scale * zoom)
        patch, coverage = (
            cv2.resize(array.astype(np.float32), size, interpolation=cv2.INTER_AREA)
            for array in (grays[0][box], mask)
        )
        covered = coverage > 0.9
        # Up to half of the object may have left the image.
        padded = cv2.copyMakeBorder(area, 0, height // 2, width // 2, width // 2, cv2.BORDER_REPLICATE)
        if covered.sum() < 20 or padded.shape[0] < height or padded.shape[1] < width:
            continue
        scores = cv2.matchTemplate(padded, patch, cv2.TM_CCOEFF_NORMED, mask=covered.astype(np.float32))
        # On flat regions the normalized correlation is NaN or unbounded.
        _, peak, _, (x, y) = cv2.minMaxLoc(np.where(np.abs(scores) < 1.001, scores, 0))
        if peak > best:
            shift_x = left + (x - width // 2) / scale - zoom * columns.start
            shift_y = top + y / scale - zoom * rows.start
            best = peak
            motion = np.array([[zoom, 0, shift_x], [0, zoom, shift_y]])
    return motion


def _scaled_size(array: np.ndarray, scale: float) -> tuple[int, int]:
    return max(1, round(array.shape[1] * scale)), max(1, round(array.shape[0] * scale))


class Motion(NamedTuple):
    """A polynomial that maps pixels of image 1 to their targets, with 3 affine or 6 quadratic terms."""

    coefficients: Float[np.ndarray, "2 _"]
    center: Float32[np.ndarray, " 2"]
    radius_px: float
    """The terms are relative to the object, so that all have the same unit and can share a damping factor."""
    base: Body | None = None
    """An expected motion to which the polynomial is added."""

    def terms(self, pixels: Float32[np.ndarray, "2 ..."]) -> np.ndarray:
        """Evaluate 1, x, y and the quadratic terms."""
        x, y = ((pixels[axis] - self.center[axis]) / np.float32(self.radius_px) for axis in (0, 1))
        higher = [x * x, x * y, y * y] if self.coefficients.shape[1] > 3 else []
        return np.stack([np.ones_like(x), x, y, *higher])

    def targets(self, pixels: Float32[np.ndarray, "2 ..."]) -> np.ndarray:
        """Apply the motion."""
        targets = np.tensordot(self.coefficients.astype(np.float32), self.terms(pixels), 1)
        return targets if self.base is None else targets + self.base.targets(*pixels)

    def as_quadratic(self) -> Motion:
        """Return the same motion with all six terms."""
        return self._replace(coefficients=np.pad(self.coefficients, ((0, 0), (0, 3)))[:, :6])


def to_motion(affine: Affine, points: Points) -> Motion:
    """Express an affine motion relative to the pixels of its object."""
    center = points.mean(axis=1)
    radius_px = float(points.std(axis=1).max()) + 1
    return Motion(np.c_[affine @ [*center, 1], affine[:, :2] * radius_px], center, radius_px)


def align(motion: Motion, points: Points, scales: Sequence[tuple[Features, Features]]) -> Motion:
    """Refine a motion by robust Gauss-Newton steps on the photometric error (Lucas and Kanade, 1981).

    `points` are the object's pixels in image 1, and `scales` both images' features from blurred to sharp.
    """
    terms = motion.terms(points).T.astype(float, "C")
    coefficients = motion.coefficients.astype(float, "C")
    base = np.zeros(points.shape) if motion.base is None else motion.base.targets(*points).astype(float, "C")
    for features1, features2 in scales:
        wanted = sample(features1, points[:, None])[0, :, 0].copy()
        align_motion(features2, wanted, terms, base, SLOPE_GAIN, coefficients)
    return motion._replace(coefficients=coefficients)
