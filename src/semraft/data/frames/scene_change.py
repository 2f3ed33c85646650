"""Detect two frames that show different scenes, as at a cut in a video or between unrelated images."""

from typing import Any, NamedTuple

import cv2
import numpy as np
from jaxtyping import Float32, UInt8

from semraft.ops.warp import match_positions
from semraft.sample import Image
from semraft.sample.geometry.sizes import reduced_size, resize, resize_mask
from semraft.sample.geometry.types import Region

THUMBNAIL_PIXELS = 128 * 96
"""Frames are compared at about this many pixels."""
MIN_SIDE_PX = 32
"""Frames with a shorter side than this, after resizing, are not compared."""
MIN_CONTRAST = 2.0
"""Frames whose local contrast is below this many gray levels have too little texture to be compared."""
MIN_MATCHED_FRAC = 0.02
"""Frames show different scenes if less than this fraction of their texture can be matched.

Unrelated images reach about 0.01 by chance. Consecutive frames with haze and large motion reach 0.2.
"""
MIN_CONSECUTIVE_FRAC = 0.25
"""Minimum median fraction of the texture that consecutive frames share.

Drives at 10 frames per second have 0.45 or more. At one frame per second, they have 0 to 0.35.
"""
MARGIN_FRAC = 0.25
"""Text, logos and a dashboard lie within this fraction of the height from the top or the bottom."""
_WINDOW = 11, 11


class _Comparison(NamedTuple):
    """Masks over two thumbnails. The matches are on the grid of the first."""

    textured1: Region
    textured2: Region
    matched: Region
    motionless: Region

    def matched_fraction(self, use: Region | bool = True) -> float | None:
        """Return the matched fraction of the texture in `use`, or None if a frame has too little."""
        if min((self.textured1 & use).mean(), (self.textured2 & use).mean()) < 0.1:
            return None
        return float(self.matched[self.textured1 & use].mean())


def is_in_margin(rows: np.ndarray, height: int) -> np.ndarray:
    """Mark the rows in which motionless texture may be fixed to the camera, so that it outlasts a cut."""
    return np.asarray(np.minimum(rows, height - 1 - rows) < MARGIN_FRAC * height)


def is_scene_change(image1: Image, image2: Image, fixed: Region | None = None) -> bool:
    """Return whether two frames of the same size show different scenes. Without evidence, return False.

    The mask `fixed`, of any size, and motionless texture at the top and the bottom are not compared.
    """
    height, width = image1.shape[:2]
    scale = min((THUMBNAIL_PIXELS / (height * width)) ** 0.5, 1.0)
    height, width = round(height * scale), round(width * scale)
    if min(height, width) < MIN_SIDE_PX:
        return False
    gray1, gray2 = (
        cv2.resize(cv2.cvtColor(image, cv2.COLOR_RGB2GRAY), (width, height), interpolation=cv2.INTER_AREA)
        for image in (image1, image2)
    )
    comparison = _compare(gray1, gray2)
    overlaid = comparison.motionless & is_in_margin(np.arange(height), height)[:, None]
    if fixed is not None:
        overlaid |= resize_mask(fixed, overlaid.shape)
    scene = cv2.dilate(overlaid.view(np.uint8), np.ones(_WINDOW, np.uint8)) == 0
    fraction = comparison.matched_fraction(scene)
    if fraction is None or fraction >= MIN_MATCHED_FRAC:
        return False
    # A fast pan is beyond the reach of DIS, so undo the most likely global shift and compare again.
    (right, down), _ = cv2.phaseCorrelate(_detail(gray1) * scene, _detail(gray2) * scene)
    shifted = np.roll(gray2, (-round(down), -round(right)), axis=(0, 1))
    return (_compare(gray1, shifted).matched_fraction(scene) or 0.0) < 2 * MIN_MATCHED_FRAC


def shared_fraction(image1: Image, image2: UInt8[np.ndarray, "_ _ 3"]) -> float | None:
    """Return the fraction of the texture that two images share, or None if there is too little to compare."""
    if image1.shape != image2.shape:
        return 0.0
    size = reduced_size(image1.shape, THUMBNAIL_PIXELS)
    if min(size) < MIN_SIDE_PX:
        return None
    gray1, gray2 = (resize(cv2.cvtColor(image, cv2.COLOR_RGB2GRAY), size) for image in (image1, image2))
    return _compare(gray1, gray2).matched_fraction()


def _compare(gray1: UInt8[np.ndarray, "H W"], gray2: UInt8[np.ndarray, "H W"]) -> _Comparison:
    """Find the textured pixels of two frames, and the pixels of frame 1 that have a match in frame 2.

    A pixel has a match if DIS flow leads there and back again, and the neighborhoods at both ends correlate.
    """
    detail1, detail2 = _detail(gray1), _detail(gray2)
    energy1 = _local_mean(detail1 * detail1)
    energy2 = _local_mean(detail2 * detail2)
    dis = cv2.DISOpticalFlow.create(cv2.DISOPTICAL_FLOW_PRESET_ULTRAFAST)
    dis.setFinestScale(0)
    nothing: Any = None  # OpenCV's type annotations do not allow None as the initial flow.
    forward, backward = (np.asarray(dis.calc(*pair, nothing)) for pair in ((gray1, gray2), (gray2, gray1)))
    x, y = match_positions(forward)
    warped, returned = (cv2.remap(array, x, y, cv2.INTER_LINEAR) for array in (detail2, backward))
    correlation = _local_mean(detail1 * warped) / np.sqrt(energy1 * _local_mean(warped * warped) + 1e-3)
    matched = (correlation > 0.8) & (np.linalg.norm(forward + returned, axis=-1) < 1)
    motionless = matched & (np.linalg.norm(forward, axis=-1) < 0.5)
    return _Comparison(energy1 > MIN_CONTRAST**2, energy2 > MIN_CONTRAST**2, matched, motionless)


def _detail(gray: UInt8[np.ndarray, "H W"]) -> Float32[np.ndarray, "H W"]:
    """Subtract the local mean, so that neither exposure nor the similar layout of streets affects a match."""
    values = gray.astype(np.float32)
    return values - cv2.blur(values, (5, 5))


def _local_mean(values: Float32[np.ndarray, "H W"]) -> Float32[np.ndarray, "H W"]:
    return np.maximum(cv2.blur(values, _WINDOW), 0)
