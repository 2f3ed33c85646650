"""The evidence that a camera stands: large things beside and above the road that stay in their place.

Still corners alone prove nothing. Drops, text and frozen blocks are small, reflections and the hood lie at
the bottom, a truck ahead is narrow, and the horizon and the lane's lines look the same at any speed.
"""

import cv2
import numpy as np

from semraft.drive.corners import REGION_COLUMNS, REGION_ROWS, STILL_PX, Values, View

SHRINK = 4
"""Large things are those that survive a median of 5 x 5 pixels in an image that is reduced by this factor."""
MIN_GRADIENT = 3.0
"""The least gradient of their outline along the flow of a drive, in gray levels per reduced pixel."""
MIN_OFF_AXIS = 0.15
"""Within this angle of the heading in radians, things hardly move at any speed."""


def count_still_landmarks(view: View, misses_px: Values, heading: Values) -> tuple[int, int]:
    """Count the regions of the upper image whose large things are still, and those in which they move.

    Args:
        misses_px: Each track's distance from the motion of a camera that only rotates.
    """
    gray, tracks, intrinsics = view.grays[0], view.tracks, view.intrinsics
    small = cv2.medianBlur(cv2.pyrDown(gray)[::2, ::2].copy(), 5)
    x, y = (cv2.Sobel(small, cv2.CV_32F, order, 1 - order, scale=1 / 8) for order in (1, 0))
    rows, columns = SHRINK * np.indices(small.shape, np.float32)
    focus = intrinsics @ heading
    along_x, along_y = focus[0] - focus[2] * columns, focus[1] - focus[2] * rows
    parallax = np.hypot(along_x, along_y) + 1
    slope = np.abs(x * along_x + y * along_y) / parallax
    slope *= (slope > 0.5 * np.hypot(x, y)) & (parallax > MIN_OFF_AXIS * intrinsics[0, 0])
    column, row = (tracks.starts // SHRINK).astype(int).T
    counts = cv2.blur(slope, (3, 3))[row, column] > MIN_GRADIENT
    regions, upper = tracks.regions(gray.shape), REGION_COLUMNS * REGION_ROWS // 2
    votes = np.bincount(regions[counts], np.where(misses_px < STILL_PX, 1, -1)[counts], upper)[:upper]
    return int((votes > 0).sum()), int((votes < 0).sum())
