"""The evidence that a camera stands: large things beside and above the road that stay in their place.

Still corners alone prove nothing. Drops, text and frozen blocks are small, reflections and the hood lie at
the bottom, a truck ahead is narrow, and the horizon and the lane's lines look the same at any speed.
"""

import cv2
import numpy as np

from semraft.drive.camera.corners import REGION_COLUMNS, REGION_ROWS, STILL_PX, GrayPair, Values
from semraft.geometry.sizes import Matrix

SHRINK = 4
"""Large things are those that survive a median of 5 x 5 pixels in an image that is reduced by this factor."""
MIN_GRADIENT = 2.5
"""The least gradient of their outline along the flow of a drive, in gray levels per reduced pixel."""
MAX_SHIFT = 0.2
"""The shift of a still outline in reduced pixels, as its change of gray levels shows it."""
MIN_OFF_AXIS = 0.15
"""Within this angle of the heading in radians, things hardly move at any speed."""


def count_still_landmarks(
    pair: GrayPair, rotation: Matrix, misses_px: Values, heading: Values
) -> tuple[int, int]:
    """Count the regions of the upper image whose large things are still, and those in which they move.

    `rotation` and `misses_px` are the result of `fit_rotation`.
    """
    gray = pair.grays[0]
    tracks = pair.tracks
    intrinsics = pair.intrinsics
    back = intrinsics @ rotation.T @ np.linalg.inv(intrinsics)
    turned = cv2.warpPerspective(pair.grays[1], back, gray.shape[::-1], borderMode=cv2.BORDER_REPLICATE)
    small, later = (cv2.medianBlur(cv2.pyrDown(one)[::2, ::2].copy(), 5) for one in (gray, turned))
    x, y = (cv2.Sobel(small, cv2.CV_32F, order, 1 - order, scale=1 / 8) for order in (1, 0))
    rows, columns = SHRINK * np.indices(small.shape, np.float32)
    focus = intrinsics @ heading
    along_x, along_y = focus[0] - focus[2] * columns, focus[1] - focus[2] * rows
    parallax = np.hypot(along_x, along_y) + 1
    slope = (x * along_x + y * along_y) / parallax
    slope *= (np.abs(slope) > 0.5 * np.hypot(x, y)) & (parallax > MIN_OFF_AXIS * intrinsics[0, 0])
    column, row = (tracks.starts // SHRINK).astype(int).T
    # The two sides of a cluster of drops cancel in the mean.
    slopes, changes = (
        np.abs(cv2.blur(one, (5, 5))[row, column])
        for one in (slope, cv2.absdiff(small, later).astype(np.float32))
    )
    # A track may stick to a drop in front of a thing that moves.
    counts = slopes > MIN_GRADIENT
    is_still = (misses_px < STILL_PX) & (changes < 1 + MAX_SHIFT * slopes)
    regions = tracks.regions(gray.shape)
    upper = REGION_COLUMNS * REGION_ROWS // 2
    votes = np.bincount(regions[counts], np.where(is_still, 1, -1)[counts], upper)[:upper]
    return int((votes > 0).sum()), int((votes < 0).sum())
