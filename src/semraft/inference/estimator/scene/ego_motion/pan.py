"""Recognition of a camera that pans after a subject.

The subject lags behind the background, so both fit the epipolar lines of a sideways drive. But in a drive,
the ground is nearer than the background, and has more flow.
"""

import numpy as np

from semraft.inference.estimator.scene.correspondence.corners import Points
from semraft.inference.estimator.scene.ego_motion.robust import RobustLoss, fit_robustly
from semraft.sample.geometry.matrix import Matrix

MIN_SUBJECT_FRAC = 0.03
"""The fraction of the matches that must lie near the center and have less than half of the pan's flow."""
MIN_PAN_FRAC = 0.6
"""The fraction of the matches with more flow that must fit the pan within 1 px."""
FASTER_RATIO = 1.15
MAX_FASTER_FRAC = 0.04
"""A match with this multiple of the pan's flow is nearer than the background. A pan has few of them."""
_SCALES_PX = 4.0, 2.0, 1.0, 1.0, 0.5, 0.5


def fit_pan(size: tuple[int, int], starts: Points, ends: Points) -> Matrix | None:
    """Return the homography of a pan that the matches of an image show, or None."""
    flow = (ends - starts).astype(float)
    flow_px = np.hypot(*flow.T)
    center = np.array(size[::-1]) / 2
    (x, y), (x2, y2) = ((points - center).T for points in (starts, ends))
    # The unknowns are a shift, a zoom, a roll and a yaw's perspective. They lack the shear of the ground.
    ones, zeros = np.ones_like(x), np.zeros_like(x)
    rows = np.stack([np.c_[ones, zeros, x, -y, -x * x2], np.c_[zeros, ones, y, x, -x * y2]], axis=1)
    start = np.r_[np.median(flow[flow_px >= np.median(flow_px)], axis=0), 0, 0, 0]
    solution, squares = fit_robustly(rows, flow, start, _SCALES_PX, RobustLoss.GEMAN_MCCLURE, ridge=1e-3)

    pan_px = np.hypot(*(rows @ solution).T)
    lags = 2 * flow_px < pan_px
    has_subject = np.mean(lags & (np.abs(starts - center) < 0.6 * center).all(axis=1)) > MIN_SUBJECT_FRAC
    has_ground = np.mean(flow_px > FASTER_RATIO * pan_px + 1) > MAX_FASTER_FRAC
    if has_ground or not has_subject or np.sum(squares < 1) <= MIN_PAN_FRAC * np.sum(~lags):
        return None
    right, down, zoom, roll, yaw = solution
    from_center = np.array([[1, 0, center[0]], [0, 1, center[1]], [0, 0, 1]])
    centered = np.array([[1 + zoom, -roll, right], [roll, 1 + zoom, down], [yaw, 0, 1]])
    return np.asarray(from_center @ centered @ np.linalg.inv(from_center))
