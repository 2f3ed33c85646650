"""Tracking of corners from one image to the next."""

from typing import NamedTuple

import cv2
import numpy as np
from jaxtyping import Bool, Float

from semraft.inference.estimator.imaging.levels import Levels
from semraft.inference.estimator.scene.correspondence.matching import Gray, Region, dilate
from semraft.inference.lens.rectification import Rectifier
from semraft.sample.geometry.camera import to_homogeneous
from semraft.sample.geometry.matrix import Matrix

type Points = Float[np.ndarray, "_ 2"]
type Values = Float[np.ndarray, " _"]

WORKING_PIXELS = 130_000
"""Larger frames are reduced to this size, which all thresholds on tracks assume."""
MIN_SIDE_PX = 48
CELL_PX = 16
"""One corner is tracked in each square of this side, so that foliage does not outvote the rest."""
FAINT_CORNER = 2e-5
"""The minimum corner response."""
STILL_PX = 0.15
"""The motion below which a track may be fixed to the camera."""
REGION_ROWS, REGION_COLUMNS = 6, 10
"""Where tracks vote, each part of this grid has one vote, so that one textured object does not decide."""


class CornerTracks(NamedTuple):
    """The corners that passed the forward-backward check, and the number of corners that were tried."""

    starts: Points
    ends: Points
    tried: int

    @property
    def moves(self) -> Bool[np.ndarray, " _"]:
        """The mask of the tracks that move in the image."""
        return np.asarray(np.linalg.norm(self.ends - self.starts, axis=1) > STILL_PX)

    def select(self, is_kept: Bool[np.ndarray, " _"]) -> CornerTracks:
        """Return some of the tracks."""
        return self._replace(starts=self.starts[is_kept], ends=self.ends[is_kept])

    def rays(self, intrinsics: Matrix) -> tuple[np.ndarray, np.ndarray]:
        """Return the starts and the ends as rays (N, 3) with a depth of 1."""
        first, second = (to_homogeneous(xy) @ np.linalg.inv(intrinsics).T for xy in self[:2])
        return first, second


class GrayPair(NamedTuple):
    """A pair at the working size of a drive, with the time between its stamps and its camera's height."""

    grays: list[Gray]
    ignored: Region
    """The pixels that are fixed to the camera."""
    intrinsics: Matrix
    tracks: CornerTracks
    step_s: float
    height_m: float
    rectifier: Rectifier | None = None
    """The rectifier that has made the images, before they were reduced."""
    levels: Levels = Levels()
    """The levels of the frames, which tell their noise and their compression."""


def to_regions(points: Points, size: tuple[int, ...]) -> np.ndarray:
    """Return the row-major index of the image region of each point."""
    cells = points // (size[1] / REGION_COLUMNS, size[0] / REGION_ROWS)
    return np.asarray(cells @ (1, REGION_COLUMNS), int)


def track_corners(gray1: Gray, gray2: Gray, ignored: Region) -> CornerTracks:
    """Track the strongest corner of each cell with the Lucas-Kanade method."""
    starts = find_corners(gray1, ignored, FAINT_CORNER)
    ends, is_found = follow_both_ways(gray1, gray2, starts)
    return CornerTracks(starts[is_found], ends[is_found], len(starts))


def find_corners(gray: Gray, ignored: Region, min_response: float) -> Points:
    """Return the strongest corner of each cell, except in the faintest cells."""
    strength = cv2.cornerMinEigenVal(gray, 5)
    strength[dilate(ignored, 11)] = 0
    corners, best = strongest_in_cells(strength[4:-4, 4:-4], CELL_PX)
    return np.asarray(4 + corners[best > max(min_response, np.quantile(best, 0.35))])


def strongest_in_cells(strength: np.ndarray, side: int) -> tuple[Points, Values]:
    """Divide a map into squares, and return the position and the value of each square's maximum."""
    rows, columns = (length // side for length in strength.shape)
    inner = strength[: rows * side, : columns * side]
    cells = inner.reshape(rows, side, columns, side).transpose(0, 2, 1, 3).reshape(-1, side * side)
    row, column = np.indices((rows, columns)).reshape(2, -1)
    y, x = np.divmod(cells.argmax(axis=1), side)
    return np.stack([column * side + x, row * side + y], axis=1).astype(np.float32), cells.max(axis=1)


def follow_both_ways(
    gray1: Gray, gray2: Gray, starts: Points, levels: int = 3
) -> tuple[Points, Bool[np.ndarray, " _"]]:
    """Track points to image 2, and mark the points that pass a forward-backward check."""
    if not len(starts):
        return starts, np.zeros(0, bool)
    ends, is_found = _follow(gray1, gray2, starts, levels)
    back, is_found_back = _follow(gray2, gray1, ends, levels)
    return ends, is_found & is_found_back & (np.linalg.norm(back - starts, axis=1) < 0.5)


def _follow(gray1: Gray, gray2: Gray, points: Points, levels: int) -> tuple[Points, Bool[np.ndarray, " _"]]:
    stop = (cv2.TERM_CRITERIA_COUNT | cv2.TERM_CRITERIA_EPS, 10, 0.02)
    ends, status, _ = cv2.calcOpticalFlowPyrLK(
        gray1, gray2, points, points.copy(), winSize=(12, 12), maxLevel=levels, criteria=stop
    )
    return ends, status[:, 0] > 0
