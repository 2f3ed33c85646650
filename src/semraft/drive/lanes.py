"""The camera's heading on a road that is too dark for tracked corners, from the lines of its lane."""

import cv2
import numpy as np

from semraft.drive.odometry import Gray, Odometry, Tracks
from semraft.drive.road import Map
from semraft.geometry.sizes import Matrix
from semraft.geometry.types import CameraMotion

MAX_STILL_REGIONS = 8
"""The camera stands if distinct corners are still in more than this many of 30 regions of the upper half."""
MIN_GRADIENT, MAX_EDGES = 1.5, 600
"""The gradient of a line's edge in gray levels per pixel, and the number of edges that vote."""
MIN_VOTES = 8.0
"""The geometric mean of the votes from the left and from the right that a vanishing point needs."""
LINE_ANGLE = 0.05
"""The error of an edge's direction, in radians."""
MARK_PX, MARK_CONTRAST, MARK_GAIN = 21, 6, 2
"""The largest width of a mark, its least contrast in gray levels, and the scale of the result."""
HEADING_ERROR, HEADING_DRIFT = 0.03, 0.004
"""The error of one vanishing point, and the change of the heading in a pair, in radians."""


def assume_odometry(
    tracks: Tracks, grays: list[Gray], intrinsics: Matrix, before: Odometry | None
) -> Odometry | None:
    """Return the motion that the camera has if it drives, or None if its tracks show that it stands."""
    height, width = grays[0].shape
    still = tracks.starts[tracks.is_distinct & ~tracks.moves & (tracks.starts[:, 1] < height / 2)]
    if len(np.unique((still // (width / 10, height / 6)) @ (1, 10))) > MAX_STILL_REGIONS:
        return None
    heading, variance = np.array([0, 0, -1.0]), 1.0
    if before is not None:
        heading, variance = before.camera.translation, float(before.variance.max()) + HEADING_DRIFT**2
    if (point := _find_vanishing_point(grays[0])) is not None:
        ray, gain = np.linalg.solve(intrinsics, (*point, 1)), variance / (variance + HEADING_ERROR**2)
        heading = heading + gain * (np.sign(heading[2]) * ray / np.linalg.norm(ray) - heading)
        variance *= 1 - gain
    elif before is None:
        return None
    camera = CameraMotion(intrinsics, np.eye(3), heading / np.linalg.norm(heading))
    return Odometry(camera, variance * np.eye(3), np.zeros((0, 2)), np.zeros(0))


def find_marks(gray: Gray) -> Map:
    """Return the contrast of what is narrow and bright like a lane's marks, and unlike a hood or traffic."""
    ridges = cv2.morphologyEx(cv2.blur(gray, (3, 3)), cv2.MORPH_TOPHAT, np.ones((1, MARK_PX), np.uint8))
    return np.asarray(np.maximum(ridges / np.float32(MARK_CONTRAST) - 1, 0) * np.float32(MARK_GAIN))


def _find_vanishing_point(gray: Gray) -> tuple[float, float] | None:
    """Find the point in the middle of the image at which slanted edges from both sides below it aim."""
    height, width = gray.shape
    x, y = (cv2.Sobel(gray, cv2.CV_32F, order, 1 - order, ksize=5, scale=1 / 128) for order in (1, 0))
    # The structure tensor gives the direction of a line more exactly than one gradient does.
    xx, xy, yy = (cv2.blur(product, (5, 5))[::2, ::2] for product in (x * x, x * y, y * y))
    strength = np.hypot(xx - yy, 2 * xy)
    is_edge = (strength > np.maximum(MIN_GRADIENT**2, 0.8 * (xx + yy))) & (np.abs(xy) > 0.2 * strength)
    is_edge[: height // 6] = False
    rows, columns = np.nonzero(is_edge)
    some = np.s_[:: 1 + len(rows) // MAX_EDGES]
    rows, columns = rows[some], columns[some]
    normal = np.arctan2(2 * xy[rows, columns], (xx - yy)[rows, columns]) / 2
    places = np.mgrid[0.3 * width : 0.7 * width : 32j, 0.25 * height : 0.75 * height : 32j].reshape(2, -1, 1)
    right, down = (2 * columns - places[0]).astype(np.float32), (2 * rows - places[1]).astype(np.float32)
    misses = (right * np.cos(normal) + down * np.sin(normal)) / (LINE_ANGLE * np.hypot(right, down) + 2)
    votes = np.maximum(1 - misses**2, 0) * (down > 0.03 * height)
    scores = np.sqrt((votes * (right < 0)).sum(axis=1) * (votes * (right > 0)).sum(axis=1))
    if scores.max() < MIN_VOTES:
        return None
    point_x, point_y = np.average(places[..., 0], axis=1, weights=np.maximum(scores - 0.8 * scores.max(), 0))
    return float(point_x), float(point_y)
