"""The upright edges of a frame, such as poles and the corners of houses.

Level edges are not used, because bridges, hoods and winding roads are curved by themselves.
"""

from typing import NamedTuple

import cv2
import numpy as np
from jaxtyping import Float

from semraft.inference.estimator.imaging.levels import Levels, standardize
from semraft.inference.lens.edges_numba import BORDER_PX, trace_arcs
from semraft.sample import Image, Mask
from semraft.sample.geometry.derived import to_gray
from semraft.sample.geometry.sizes import reduced_size, scaling, shrink

MAX_PIXELS = 600_000
MIN_LENGTH_PX = 30
MAX_SCATTER_PX = 0.35
"""The largest standard deviation of an edge around its parabola."""
MIN_UPRIGHT_COSINE = 0.87
MIN_MOTION_PX = 0.3
"""An edge that moves less belongs to a bar, to text or to the vehicle, or the camera is stationary."""
SLOPE_RANGE = 1.0, 2.5
"""The two thresholds of Canny's detector, in levels per pixel."""
_MAX_EDGES = 2000
_UNIT = 16
"""The integer that represents one level."""
_BRIGHTENED = (_UNIT * np.sqrt(255 * np.arange(256))).astype(np.int16)


class Edges(NamedTuple):
    """Smooth edges, in the pixels of a frame."""

    points: Float[np.ndarray, "N 3 2"]
    """The start, the middle and the end of each edge."""
    scatter_px: Float[np.ndarray, " N"]


def find_edges(image: Image, other: Image, levels: Levels, fixed: Mask | None = None) -> Edges:
    """Find the long upright edges of an image that lie elsewhere in another frame, and are not `fixed`."""
    size = reduced_size(image.shape, MAX_PIXELS)
    gray, later = (standardize(shrink(to_gray(frame), size), levels) for frame in (image, other))
    smooth = cv2.GaussianBlur(cv2.LUT(gray, _BRIGHTENED), (7, 7), 1.1)
    slope_x, slope_y = (cv2.Sobel(smooth, cv2.CV_16S, x, 1 - x) for x in (1, 0))
    # Without the vertical slope, Canny's detector finds the crests along each row.
    upright = slope_x * (np.abs(slope_x) > np.abs(slope_y))
    low, high = (8 * _UNIT * slope for slope in SLOPE_RANGE)
    crests = cv2.Canny(upright, np.zeros_like(upright), low, high)
    crests[:BORDER_PX] = crests[-BORDER_PX:] = crests[:, :BORDER_PX] = crests[:, -BORDER_PX:] = 0
    arcs = np.empty((_MAX_EDGES, 7))
    arcs = arcs[: trace_arcs(crests, slope_x, slope_y, MIN_LENGTH_PX, MAX_SCATTER_PX, arcs)]

    points = arcs[:, :6].reshape(-1, 3, 2)
    chords = points[:, 2] - points[:, 0]
    is_kept = np.abs(chords[:, 1]) > MIN_UPRIGHT_COSINE * np.hypot(*chords.T)
    edge_pixels = _pixels_along(points, size)
    change = np.abs(_BRIGHTENED[gray[edge_pixels]] - _BRIGHTENED[later[edge_pixels]])
    is_kept &= np.mean(change > MIN_MOTION_PX * np.abs(slope_x[edge_pixels]) / 8, axis=1) > 0.5
    to_frame = scaling(size, image.shape)
    points = points * to_frame.diagonal()[:2] + to_frame[:2, 2]
    if fixed is not None:
        is_kept &= ~fixed[_pixels_along(points, fixed.shape)].any(axis=1)
    return Edges(points[is_kept], arcs[is_kept, 6] * to_frame[0, 0])


def _pixels_along(points: Float[np.ndarray, "N 3 2"], size: tuple[int, ...]) -> tuple[np.ndarray, np.ndarray]:
    """Return the rows and the columns (N, 9) of some pixels on the parabola through each edge's points."""
    places = np.linspace(-0.9, 0.9, 9)
    weights = np.column_stack([places * (places - 1) / 2, 1 - places**2, places * (places + 1) / 2])
    columns, rows = np.moveaxis(weights @ points, -1, 0).round().astype(int)
    return rows.clip(0, size[0] - 1), columns.clip(0, size[1] - 1)
