"""Detection of black bars and of a circular fisheye's black corners, and the picture between them."""

from functools import reduce

import cv2
import numpy as np

from semraft.sample import Image, Mask
from semraft.sample.geometry.derived import once_per_frame, once_per_pair
from semraft.sample.geometry.sizes import resize_mask
from semraft.sample.geometry.types import Region as Region

type Box = tuple[slice, slice]
"""The rows and columns of a part of a grid."""

BLACK_LEVEL = 24
"""The brightest value of a bar. Video black is 16, and compression adds some noise."""
MAX_BAR_STD = 1.5
"""The largest standard deviation of the levels along a bar, without its noise."""
MIN_BAR_PX = 4
MIN_PICTURE_PX = 64
MIN_LIT_RIM_FRAC = 0.6
"""This fraction of the rim of a fisheye's circle is lit, unlike the surroundings of lamps at night."""


@once_per_pair
def find_picture(image1: Image, image2: Image) -> Box:
    """Return the rows and columns of two images that lie between their black bars.

    Flow into a bar leaves the image, but without cropping it would look like a bad match.
    """
    rows = _between_bars(image1, image2)
    return rows, _between_bars(image1[rows].swapaxes(0, 1), image2[rows].swapaxes(0, 1))


def mark_bars(image1: Image, image2: Image, fixed: Mask | None = None) -> Mask | None:
    """Add the black bars of two images to a mask of fixed pixels, in which None stands for no pixel."""
    picture = find_picture(image1, image2)
    if image1[picture].shape == image1.shape:
        return fixed
    marked = np.ones(image1.shape[:2], bool)
    marked[picture] = False if fixed is None else fixed[picture]
    return marked


def mark_black_corners(image1: Image, image2: Image, fixed: Mask | None) -> Mask | None:
    """Add the pixels around the picture of a circular fisheye to a mask of fixed pixels."""
    at_corners = np.ix_([0, -1], [0, -1])
    if max(image1[at_corners].max(), image2[at_corners].max()) > BLACK_LEVEL:
        return fixed
    step = max(min(image1.shape[:2]) // 200, 1)
    is_lit = _brightest(image1[::step, ::step], image2[::step, ::step]) > BLACK_LEVEL
    outlines, _ = cv2.findContours(is_lit.view(np.uint8), cv2.RETR_EXTERNAL, cv2.CHAIN_APPROX_SIMPLE)
    if not outlines:
        return fixed
    (x, y), radius = cv2.minEnclosingCircle(max(outlines, key=cv2.contourArea))
    rows, columns = np.ogrid[: is_lit.shape[0], : is_lit.shape[1]]
    nearest_corner_px = np.hypot(columns[:, [0, -1]] - x, rows[[0, -1]] - y).min()
    if 3 * radius <= min(is_lit.shape) or nearest_corner_px < 1.05 * radius:
        return fixed
    radii = np.hypot(columns - x, rows - y) / radius
    rim = is_lit[(radii > 0.94) & (radii < 0.98)]
    if rim.sum() <= MIN_LIT_RIM_FRAC * len(rim):
        return fixed
    # Whatever is lit beside the circle may move.
    is_black = cv2.dilate((is_lit & (radii > 1.02)).view(np.uint8), np.ones((9, 9), np.uint8)) == 0
    outside = resize_mask(is_black, image1.shape).view(np.uint8)
    cv2.circle(outside, (round(step * x), round(step * y)), round(step * (radius + 1)), (0,), cv2.FILLED)
    return np.asarray(outside.view(bool) | (False if fixed is None else fixed))


@once_per_frame
def crop(image: Image, rows: tuple[int, int], columns: tuple[int, int]) -> np.ndarray:
    """Return a contiguous image of these ranges, which is the image itself if it has no bars."""
    picture = image[slice(*rows), slice(*columns)]
    return np.ascontiguousarray(image) if picture.shape == image.shape else picture.copy()


def _brightest(image1: Image, image2: Image) -> np.ndarray:
    """Return the largest value of each pixel. A maximum along the short last axis is many times slower."""
    channels = (image[..., channel] for image in (image1, image2) for channel in range(3))
    return np.asarray(reduce(np.maximum, channels))


def _between_bars(image1: Image, image2: Image) -> slice:
    """Return the range of the rows without the black ones at both ends."""
    if min(image1[0, ::16].max(), image1[-1, ::16].max()) > BLACK_LEVEL:
        return slice(0, len(image1))
    lines = _brightest(image1[:, ::16], image2[:, ::16])
    lit = np.flatnonzero(lines.max(axis=1) > BLACK_LEVEL)
    if len(lit) < MIN_PICTURE_PX:
        return slice(0, len(lines))
    # A bar ends at an edge along much of its length, which a night sky does not.
    first, last = (np.mean(lines[line] > BLACK_LEVEL) > 0.3 for line in (lit[0] + 3, lit[-1] - 3))
    start = int(lit[0]) if first and _is_bar(lines[: lit[0]]) else 0
    stop = int(lit[-1]) + 1 if last and _is_bar(lines[lit[-1] + 1 :]) else len(lines)
    return slice(start, stop)


def _is_bar(lines: np.ndarray) -> bool:
    """Return whether dark lines are blank, unlike the shade in an underexposed frame."""
    return len(lines) >= MIN_BAR_PX and bool(np.median(lines, axis=0).std() < MAX_BAR_STD)
