"""The camera's motion in a carried pair, from tracked corners whose depth is known."""

import cv2
import numpy as np

from semraft.inference.estimator.scene.correspondence.corners import Points, Values
from semraft.inference.estimator.scene.ego_motion.camera import to_pixels
from semraft.sample.geometry.camera import to_homogeneous
from semraft.sample.geometry.types import CameraMotion

MIN_CORNERS = 8
MIN_USED_FRAC = 0.15
NOISE_STEPS_PX = (4, 2, 1, 0.5, 0.3, 0.3)
"""The scale of the robust weights in each iteration."""
CHANGE_STD = np.array([0.1, 0.1, 0.1, 0.005, 0.005, 0.02])
"""How much the rotation (rad), the direction (rad) and the relative distance change from pair to pair."""
AGREE_PX = 0.5
AGREE_FRAC = 0.1
"""A corner agrees with the carried flow within AGREE_PX and this fraction of its motion."""
MIN_AGREEING_FRAC = 0.6
LAGGING_FRAC = 0.5
"""Reflections and compressed asphalt match without moving. A match below this fraction of the expected motion
counts for nothing, unless nearly all matches are."""


def fit_camera(
    previous: CameraMotion, starts: Points, ends: Points, inverse_depth: Values
) -> tuple[CameraMotion, float] | None:
    """Fit the change of a motion to corners, or return None if too few of them agree with any.

    Returns:
        The motion, and its distance relative to the previous one, in which `inverse_depth` is measured.
    """
    intrinsics = previous.intrinsics
    rays = np.linalg.solve(intrinsics, to_homogeneous(starts).T)

    def to_motion(change: np.ndarray) -> tuple[np.ndarray, np.ndarray]:
        shift = np.array([change[3], change[4], 0]) * previous.translation.any()
        rotation = cv2.Rodrigues(change[:3])[0] @ previous.rotation
        return rotation, previous.translation * (1 + change[5]) + shift

    def project(change: np.ndarray) -> np.ndarray:
        rotation, translation = to_motion(change)
        return to_pixels(intrinsics @ (rotation @ rays + np.outer(translation, inverse_depth)))

    change = np.zeros(6)
    expected = project(change)
    motion_px = np.linalg.norm(ends - starts, axis=1)
    is_used = motion_px + AGREE_PX / 2 > LAGGING_FRAC * np.linalg.norm(expected.T - starts, axis=1)
    if is_used.sum() < max(MIN_CORNERS, MIN_USED_FRAC * len(starts)):
        return None
    # The change is small, so one linearization serves all iterations.
    jacobian = np.stack([(project(step) - expected).ravel() / 1e-3 for step in 1e-3 * np.eye(6)])
    prior = np.diag(CHANGE_STD**-2)
    offsets = (ends.T - expected).ravel()
    for noise_px in NOISE_STEPS_PX:
        residuals = (offsets - change @ jacobian).reshape(2, -1)
        weighted = jacobian * np.tile(is_used / (noise_px**2 + (residuals**2).sum(axis=0)), 2)
        change = np.linalg.solve(weighted @ jacobian.T + prior, weighted @ offsets)

    errors_px = np.linalg.norm(ends.T - project(change), axis=0)
    agrees = errors_px < AGREE_PX + AGREE_FRAC * motion_px
    if agrees[is_used].mean() < MIN_AGREEING_FRAC:
        return None
    rotation, translation = to_motion(change)
    distance = float(np.linalg.norm(translation)) or 1.0
    return CameraMotion(intrinsics, rotation, translation / distance), distance
