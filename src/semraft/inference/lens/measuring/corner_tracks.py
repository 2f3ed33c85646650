"""Drift-free tracking of corners through many frames."""

from collections.abc import Iterable
from typing import NamedTuple

import cv2
import numpy as np
from jaxtyping import Bool, Float, Integer

from semraft.inference.estimator.scene.correspondence.corners import Points, follow_both_ways
from semraft.inference.estimator.scene.correspondence.matching import Gray, Map, Region, sample

CORNERS = 300
"""The number of corners in each key frame."""
SPACING_FRAC = 0.022
"""The distance between two corners, as a fraction of the square root of the image's area."""
RADIUS_PX = 6
"""The radius of a corner's patch."""
MIN_CORRELATION = 0.85
"""A track ends when its patch correlates less than this with its first patch, as at an occlusion."""
MAX_CORRECTION_PX = 1.5
"""A track also ends if aligning its first patch moves it by more than this distance."""
MIN_OBSERVATIONS = 3
"""A corner is used if this many key frames show it."""

_SIDE = np.arange(-RADIUS_PX, RADIUS_PX + 1, dtype=np.float32)
_OFFSETS = np.stack(
    [*(axis.ravel() for axis in np.meshgrid(_SIDE, _SIDE)), np.ones(_SIDE.size**2, np.float32)]
)


class Observations(NamedTuple):
    """The positions of corners in key frames, sorted by the corner and then by the key frame."""

    corners: Integer[np.ndarray, " N"]
    frames: Integer[np.ndarray, " N"]
    pixels: Float[np.ndarray, "N 2"]


class _Corners(NamedTuple):
    """The corners that are being tracked."""

    numbers: Integer[np.ndarray, " N"]
    warps: Float[np.ndarray, "N 2 3"]
    """The affine map from each first patch to the latest frame. Its last column is the position."""
    patches: Float[np.ndarray, "N P"]
    solvers: Float[np.ndarray, "N 6 P"]
    """The linear map from a difference of patches to a change of the warp."""

    def select(self, is_kept: Bool[np.ndarray, " N"]) -> _Corners:
        return _Corners(*(values[is_kept] for values in self))


def track_through(frames: Iterable[tuple[Gray, bool]], ignored: Region | None) -> Observations:
    """Track corners through consecutive frames. Each frame comes with a flag that marks key frames.

    Frame-to-frame tracking drifts as a corner grows, which biases the lens. The corner's first patch is
    therefore aligned again in each key frame (Shi and Tomasi, 1994).
    """
    corners = _start(np.zeros((0, 2), np.float32), np.zeros((0, 0), np.float32), 0)
    before = None
    count = 0
    rows: list[np.ndarray] = []
    for gray, is_key in frames:
        if before is not None:
            corners = _follow(corners, before, gray)
        before = gray
        if not is_key:
            continue
        smooth = cv2.GaussianBlur(gray.astype(np.float32), (5, 5), 0.7)
        corners = _align(corners, smooth)
        added = _start(_find_new_corners(gray, corners.warps[:, :, 2], ignored), smooth, count)
        count += len(added.numbers)
        corners = _Corners(*map(np.concatenate, zip(corners, added, strict=True)))
        rows.append(np.c_[corners.numbers, np.full(len(corners.numbers), len(rows)), corners.warps[:, :, 2]])
    table = np.concatenate([np.zeros((0, 4)), *rows])
    table = table[np.argsort(table[:, 0], kind="stable")]
    numbers = table[:, 0].astype(int)
    is_kept = np.bincount(numbers)[numbers] >= MIN_OBSERVATIONS
    return Observations(numbers[is_kept], table[is_kept, 1].astype(int), table[is_kept, 2:])


def _follow(corners: _Corners, gray1: Gray, gray2: Gray) -> _Corners:
    warps = corners.warps.copy()
    warps[:, :, 2], is_found = follow_both_ways(gray1, gray2, warps[:, :, 2].copy(), levels=4)
    is_inside = (warps[:, :, 2] > RADIUS_PX) & (warps[:, :, 2] < np.array(gray2.shape[::-1]) - 1 - RADIUS_PX)
    return corners._replace(warps=warps).select(is_found & is_inside.all(axis=1))


def _find_new_corners(gray: Gray, known: Points, ignored: Region | None) -> Points:
    spacing = max(round(SPACING_FRAC * gray.size**0.5), 4)
    free = np.zeros(gray.shape, np.uint8)
    free[RADIUS_PX + 1 : -RADIUS_PX - 1, RADIUS_PX + 1 : -RADIUS_PX - 1] = 1
    if ignored is not None:
        free[ignored] = 0
    for x, y in known.round().astype(int).tolist():
        cv2.circle(free, (x, y), spacing, (0,), -1)
    return find_corners(gray, max(CORNERS - len(known), 1), 0.003, spacing, free)


def find_corners(gray: Gray, most: int, quality: float, spacing_px: int, mask: Gray | None = None) -> Points:
    """Return the strongest corners, down to the fraction `quality` of the strongest one."""
    corners: np.ndarray | None = cv2.goodFeaturesToTrack(gray, most, quality, spacing_px, mask=mask)
    return np.zeros((0, 2), np.float32) if corners is None else np.asarray(corners.reshape(-1, 2))


def _start(points: Points, image: Map, first_number: int) -> _Corners:
    """Extract the patches of new corners, and prepare their inverse compositional alignment."""
    warps = np.tile(np.eye(2, 3, dtype=np.float32), (len(points), 1, 1))
    warps[:, :, 2] = points
    patches = _cut(image, warps)
    squares = patches.reshape(-1, _SIDE.size, _SIDE.size)
    gradients = np.stack(np.gradient(squares, axis=(2, 1)), axis=1).reshape(-1, 2, 1, _SIDE.size**2)
    slopes = (gradients * _OFFSETS).reshape(-1, 6, _SIDE.size**2)
    slopes -= slopes.mean(axis=2, keepdims=True)
    # The ridge term keeps a patch with little texture from deforming.
    ridge = np.diag(np.array([0.02, 0.02, 1e-4] * 2, np.float32))
    solvers = np.linalg.inv(slopes @ slopes.transpose(0, 2, 1) + ridge) @ slopes
    return _Corners(first_number + np.arange(len(points)), warps, patches, solvers)


def _cut(image: Map, warps: Float[np.ndarray, "N 2 3"]) -> Float[np.ndarray, "N P"]:
    """Sample patches, and give each the mean 0 and the norm 1."""
    if not len(warps):
        return np.zeros((0, _SIDE.size**2), np.float32)
    patches = sample(image, np.ascontiguousarray((warps @ _OFFSETS).transpose(1, 0, 2)))
    patches = patches - patches.mean(axis=1, keepdims=True)
    return np.asarray(patches / (np.linalg.norm(patches, axis=1, keepdims=True) + 1e-3))


def _align(corners: _Corners, image: Map) -> _Corners:
    """Align the first patches with a frame, and end the corners whose patch is not found."""
    warps = corners.warps.copy()
    for _ in range(5):
        differences = _cut(image, warps) - corners.patches
        warps -= warps[:, :, :2] @ (corners.solvers @ differences[..., None]).reshape(-1, 2, 3)
    is_similar = (_cut(image, warps) * corners.patches).sum(axis=1) > MIN_CORRELATION
    is_near = np.linalg.norm((warps - corners.warps)[:, :, 2], axis=1) < MAX_CORRECTION_PX
    return corners._replace(warps=warps).select(is_similar & is_near)
