"""The outline of a label, which is a mask or a box."""

from typing import NamedTuple

import cv2
import numpy as np
from jaxtyping import Bool, Float32

from semraft.inference.estimator.scene.correspondence.matching import ImagePair, Region
from semraft.sample.geometry.bars import Box

POINTS = 48
REACH_PX = 4
"""An outline within this distance of the image's border or of a nearer object may be cut by it."""
MIN_CUT_FRAC = 0.6
"""A side of a box is cut if this fraction of it is."""
BOX_SLACK_FRAC, BOX_MARGIN_FRAC = 0.015, 0.04
"""The fractions of its size by which a box is expected to exceed its car on each side, and often does."""
_OUTWARD = np.array([[0, 1, 0, -1], [-1, 0, 1, 0]])
"""The directions that leave a box through its top, right, bottom and left side."""


class Label(NamedTuple):
    """One labeled object on the half grid."""

    number: int
    box: Box
    mask: Region
    nearer: Region
    """The other objects that may hide this one. Like `mask`, this has the size of the whole grid."""
    is_box: bool

    @property
    def core(self) -> Region:
        """The points to match. The margin of a box may be background, which would pass for a parked car."""
        if not self.is_box:
            return self.mask
        margins = (round(BOX_MARGIN_FRAC * (part.stop - part.start)) for part in self.box)
        inner = tuple(
            slice(part.start + by, part.stop - by) for part, by in zip(self.box, margins, strict=True)
        )
        core = np.zeros_like(self.mask)
        core[inner] = self.mask[inner]
        return core if core.any() else self.mask

    @property
    def edges(self) -> tuple[int, int, int, int]:
        """The left, top, right and bottom edge in pixels."""
        rows, columns = self.box
        return 2 * columns.start, 2 * rows.start, 2 * columns.stop - 2, 2 * rows.stop - 2

    @property
    def at_border(self) -> tuple[bool, bool, bool]:
        """Whether the label reaches the image's left, right and bottom border."""
        rows, columns = self.box
        height, width = self.mask.shape
        return columns.start < 2, columns.stop > width - 2, rows.stop > height - 2


class Outline(NamedTuple):
    """Groups of pixels, each of which the car touches: single points of a mask, or the sides of a box."""

    pixels: Float32[np.ndarray, "2 groups members"]
    is_cut: Bool[np.ndarray, " groups"]
    """Where the car may continue beyond the label."""


def trace_outline(pair: ImagePair, label: Label) -> Outline:
    """Sample the outline of a label, and find its cut parts."""
    left, top, right, bottom = label.edges
    if label.is_box:
        corners = np.array([[left, right, right, left], [top, top, bottom, bottom]])
        pixels = np.linspace(corners, np.roll(corners, -1, axis=1), POINTS // 4, axis=2)
        outward = _OUTWARD[:, :, None, None]
    else:
        mask = label.mask[label.box].astype(np.uint8)
        contour = np.vstack(cv2.findContours(mask, cv2.RETR_EXTERNAL, cv2.CHAIN_APPROX_NONE)[0])
        some = contour[np.arange(POINTS) * len(contour) // POINTS]
        pixels = (2 * some + (left, top)).transpose(2, 0, 1)
        outward = _OUTWARD[:, None, None]
    beyond = pixels[..., None] + REACH_PX * outward
    points = beyond.reshape(2, -1).astype(np.float32)
    is_hidden = ~pair.contains(points)
    x, y = points[:, ~is_hidden].astype(int) // 2
    is_hidden[~is_hidden] = label.nearer[y, x]
    is_cut = is_hidden.reshape(beyond.shape[1:]).any(axis=2).mean(axis=1) > MIN_CUT_FRAC
    if label.is_box:
        pixels = pixels - (BOX_SLACK_FRAC * _OUTWARD * [[right - left], [bottom - top]] * ~is_cut)[..., None]
    return Outline(pixels.astype(np.float32), is_cut)
