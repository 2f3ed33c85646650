"""Patches of a frame beside their matches in the preceding frame, which show what that frame repeats."""

from functools import cache
from typing import NamedTuple

import cv2
import numpy as np
from jaxtyping import Float32

from semraft.storage.npz import MAX_SIDE_PX

PATCH_PX = 24
PATCHES = 192


class Patches(NamedTuple):
    """Squares of gray levels from image 2, and the same places of the scene in image 1."""

    later: Float32[np.ndarray, "_ _ _"]
    earlier: Float32[np.ndarray, "_ _ _"]


def match_patches(gray1: np.ndarray, gray2: np.ndarray) -> Patches:
    """Track a grid of patches back from the second uint8 image to the first."""
    gray1, gray2 = (gray[:MAX_SIDE_PX, :MAX_SIDE_PX] for gray in (gray1, gray2))
    height, width = gray2.shape
    step = (height * width / PATCHES) ** 0.5
    axes = (
        np.linspace(PATCH_PX / 2, side - PATCH_PX / 2, max(round(side / step), 1)) for side in (width, height)
    )
    centers = np.stack(np.meshgrid(*axes), axis=2).reshape(-1, 2).round().astype(np.float32)
    stop = (cv2.TERM_CRITERIA_COUNT | cv2.TERM_CRITERIA_EPS, 8, 0.02)
    matches = cv2.calcOpticalFlowPyrLK(
        gray2,
        gray1,
        centers,
        centers.copy(),
        winSize=(16, 16),
        maxLevel=4,
        criteria=stop,
        minEigThreshold=1e-6,
    )[0]
    return Patches(_cut_out(gray2, centers, cv2.INTER_NEAREST), _cut_out(gray1, matches, cv2.INTER_CUBIC))


def _cut_out(gray: np.ndarray, centers: np.ndarray, method: int) -> np.ndarray:
    offsets = np.indices((PATCH_PX, PATCH_PX), np.float32)[::-1].reshape(2, 1, -1) - PATCH_PX // 2
    x, y = centers.T.copy()[..., None] + offsets
    patches = cv2.remap(gray, x, y, method, borderMode=cv2.BORDER_REFLECT)
    return patches.astype(np.float32).reshape(-1, PATCH_PX, PATCH_PX)


def blur_patches(patches: np.ndarray, blur_px: float) -> np.ndarray:
    """Apply a Gaussian blur within each patch."""
    weights = _blur_weights(blur_px)
    # One product of all patches would wake the threads of BLAS, which then spin beside the next stages.
    return np.asarray(weights @ (patches @ weights.T.copy()))


@cache
def _blur_weights(blur_px: float) -> np.ndarray:
    steps = np.arange(PATCH_PX) / blur_px
    weights = np.exp(-0.5 * np.subtract.outer(steps, steps) ** 2).round(6)  # Tiny numbers are slow.
    return np.asarray(weights / weights.sum(axis=1, keepdims=True), np.float32)
