"""A view of a frame that magnifies the far end of the road, so that a detector needs few pixels.

An object on the road is about as high in the image as its foot is below the horizon. A magnification that
falls with the distance from the horizon therefore shows near and far traffic at similar sizes. Rows and
columns are warped separately, so that a box stays a box (Thavamani et al., "FOVEA", ICCV 2021).
"""

from typing import NamedTuple

import cv2
import numpy as np
from jaxtyping import Float, UInt8

from semraft.sample import Image

PIXELS = 190_000
"""The usual size of the view."""
MIN_HEIGHT_PX = 288
"""In a lower image, DETR's boxes are too low."""
MAX_WIDTH_PX = 832
"""The limit for very wide frames."""
CELL_PX = 32
"""The stride of DETR's backbone, of which the sides are multiples."""
ABOVE_FRAC = 0.07
"""The magnification falls beyond this distance above the horizon, as a fraction of the frame's width."""
BELOW_FRAC = 0.13
"""The same below the horizon."""
ASIDE_FRAC = 0.3
"""The same to the left and to the right of the point toward which the camera drives."""


class Fovea(NamedTuple):
    """The positions in the frame of the edges of the view's columns and rows."""

    x: Float[np.ndarray, " columns"]
    y: Float[np.ndarray, " rows"]

    def view(self, image: Image) -> UInt8[np.ndarray, "h w 3"]:
        """Return the view of a frame. Each of its pixels is the mean of the area that it covers."""
        # Twice the view's size has all the detail that is needed, and keeps the sums of a large frame cheap.
        scale = min(2 * MAX_WIDTH_PX / image.shape[1], 1)
        small = cv2.resize(image, None, fx=scale, fy=scale, interpolation=cv2.INTER_AREA)
        rows = _average_between(small, self.y * small.shape[0] / image.shape[0])
        columns = _average_between(rows.swapaxes(0, 1), self.x * small.shape[1] / image.shape[1])
        return np.ascontiguousarray(columns.swapaxes(0, 1).round().clip(0, 255), np.uint8)

    def to_frame(self, box: np.ndarray) -> tuple[float, float, float, float]:
        """Convert the left, top, right and bottom edge of a box from the view to the frame."""
        left, right = np.interp(box[::2], np.arange(len(self.x)), self.x).tolist()
        top, bottom = np.interp(box[1::2], np.arange(len(self.y)), self.y).tolist()
        return left, top, right, bottom


def place_fovea(size: tuple[int, ...], focus: tuple[float, float]) -> Fovea:
    """Return the fovea of frames of a height and width, around the x and y toward which the camera drives."""
    height, width = size[:2]
    x, y = focus
    rows = _warp_axis(height, float(np.clip(y, 0, height)), ABOVE_FRAC * width, BELOW_FRAC * width)
    columns = np.arange(width + 1.0)  # A camera that looks aside has distant traffic in all columns.
    if 0 <= x <= width:
        columns = _warp_axis(width, x, ASIDE_FRAC * width, ASIDE_FRAC * width)
    aspect = np.ptp(columns) / np.ptp(rows)  # With it, the objects at the focus keep their proportions.
    view_height = max(CELL_PX * round((PIXELS / aspect) ** 0.5 / CELL_PX), MIN_HEIGHT_PX)
    view_width = min(CELL_PX * round(view_height * aspect / CELL_PX), MAX_WIDTH_PX)
    return Fovea(_invert(columns, view_width), _invert(rows, view_height))


def _warp_axis(length: int, center: float, before_px: float, after_px: float) -> np.ndarray:
    """Return the warped position of each pixel's edge. The slope is 1 at the center and falls like 1 / x."""
    offsets = np.arange(length + 1) - center
    radii = np.where(offsets < 0, before_px, after_px)
    return np.asarray(radii * np.arcsinh(offsets / radii))


def _invert(warped: np.ndarray, count: int) -> np.ndarray:
    """Return the positions in the frame of the edges of `count` equal steps of the warped axis."""
    return np.asarray(np.interp(np.linspace(warped[0], warped[-1], count + 1), warped, range(len(warped))))


def _average_between(image: np.ndarray, edges: np.ndarray) -> np.ndarray:
    """Return the mean of an image's rows between each two edges, which may lie within rows."""
    sums = np.cumsum(image, axis=0, dtype=np.float32)
    row = np.minimum(edges.astype(int), len(image) - 1)
    beyond = (row + 1 - edges).astype(np.float32)[:, None, None]
    above = sums[row] - beyond * image[row]
    return np.asarray(np.diff(above, axis=0) / np.diff(edges).astype(np.float32)[:, None, None])
