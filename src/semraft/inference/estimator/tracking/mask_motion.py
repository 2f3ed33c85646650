"""The motion of the tracked masks from one frame to the next."""

from typing import Any

import cv2
import numpy as np

from semraft.inference.estimator.body import Body
from semraft.inference.estimator.scene.ego_motion.robust import RobustLoss, fit_robustly
from semraft.inference.estimator.tracking.kinds import kind_of
from semraft.inference.estimator.tracking.mask_track import GRID_POINTS, MaskTrack
from semraft.sample import Flow
from semraft.sample.geometry.camera import Camera, to_homogeneous
from semraft.sample.geometry.sizes import reduced_size, scale_vectors, shrink

FLOW_PIXELS = 240 * 135
"""The tracker's own flow is computed at about this many pixels."""
_MIN_POINTS = 6
_MAX_CHANGE = 0.5
_STRETCHES = np.eye(6).reshape(6, 2, 3)
_ZOOM = np.stack([_STRETCHES[0] + _STRETCHES[4], _STRETCHES[2], _STRETCHES[5]])
"""The affine maps of which a step is a weighted sum: any, or only a zoom and a shift."""
_NOTHING: Any = None  # OpenCV's type annotations do not allow None for an optional array.


def coarse_flow(gray1: np.ndarray, gray2: np.ndarray) -> Flow:
    """Return DIS flow at a reduced size, in the pixels of the full size."""
    size = tuple(max(side, 32) for side in reduced_size(gray1.shape, FLOW_PIXELS))
    dis = cv2.DISOpticalFlow.create(cv2.DISOPTICAL_FLOW_PRESET_FAST)
    dis.setFinestScale(0)
    return scale_vectors(dis.calc(shrink(gray1, size), shrink(gray2, size), _NOTHING), gray1.shape)


def follow_points(
    gray1: np.ndarray, gray2: np.ndarray, points: list[np.ndarray]
) -> list[tuple[np.ndarray, np.ndarray]]:
    """Match a few of each small object's points in one pass, and return their starts and ends."""
    points = [starts[:: 1 + len(starts) // GRID_POINTS] for starts in points]
    ends = np.concatenate(points, dtype=np.float32)
    if len(ends):
        size = reduced_size(gray1.shape, 8 * FLOW_PIXELS)
        scale = np.float32(size[1] / gray1.shape[1])
        smalls = shrink(gray1, size), shrink(gray2, size)
        ends = cv2.calcOpticalFlowPyrLK(*smalls, ends * scale, _NOTHING, winSize=(11, 11))[0] / scale
    return list(zip(points, np.split(ends, np.cumsum([len(starts) for starts in points[:-1]])), strict=True))


def move_points(starts: np.ndarray, body: Body, camera: Camera) -> np.ndarray:
    """Return where a body's motion, which is given for the camera's pinhole, takes points of a frame."""
    if camera.is_pinhole:
        return body.targets(*starts.T).T
    focal_px = body.intrinsics.diagonal()[:2]
    center = body.intrinsics[:2, 2]
    ends = body.targets(*(camera.to_rays(starts) * focal_px + center).T).T
    return camera.to_pixels((ends - center) / focal_px)


def fit_step(track: MaskTrack, starts: np.ndarray, ends: np.ndarray, shape: tuple[int, ...]) -> np.ndarray:
    """Return the affine map (2, 3) that fits the motion of a track's points.

    The side of a near vehicle stretches. Any other object only moves and grows, so it keeps its shape.
    """
    center = starts.mean(axis=0)
    flows = ends - starts
    shift = np.sort(flows, axis=0)[len(flows) // 2]
    is_large = min(track.mask.shape) > shape[1] / 10 and len(starts) > 3 * _MIN_POINTS
    changes = _STRETCHES if is_large and kind_of(track.name, is_slender=False).is_vehicle else _ZOOM
    rows = (changes @ to_homogeneous(starts - center).T).T
    tolerance_px = 1 + 0.02 * max(track.mask.shape)
    scales = tuple(tolerance_px * factor for factor in (4, 2, 1, 0.5, 0.5))
    weights, _ = fit_robustly(
        rows, flows - shift, np.zeros(len(changes)), scales, RobustLoss.GEMAN_MCCLURE, 0.01
    )
    change = changes.T.swapaxes(0, 1) @ weights
    if len(starts) < _MIN_POINTS or np.abs(change[:, :2]).max() > _MAX_CHANGE:
        change[:] = 0
    change[:, 2] += shift - change[:, :2] @ center
    return np.asarray(np.eye(2, 3) + change)
