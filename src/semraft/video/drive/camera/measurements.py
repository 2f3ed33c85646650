"""The ego-motion measurements of one pair, and their likelihood as a function of the distance driven."""

from typing import NamedTuple

import cv2
import numpy as np

from semraft.geometry.types import CameraMotion
from semraft.inference.scene.corners import GrayPair, Values
from semraft.inference.scene.matching import Map
from semraft.video.drive.camera.fixed_parts import Exposure
from semraft.video.drive.camera.odometry import UNKNOWN_STD, Odometry, Prior, fit_odometry, fit_rotation
from semraft.video.drive.camera.road import LEVELS, MIN_FORWARD_COSINE, RoadMatches, Tilt, match_road
from semraft.video.drive.camera.speed import CREEP_M, DRAG_M_S, MAX_EVIDENCE, ROAD_CHANCE
from semraft.video.drive.camera.stationary import count_still_landmarks

MIN_LANDMARKS = 6
"""The number of regions with motionless landmarks that indicates a stationary camera."""
KEPT_LANDMARKS = 4
"""The same threshold for a camera that was already slow."""
MEAN_FRAMES = 20
"""The mean image of this many frames shows the reflections and little of the street."""


class Measurements(NamedTuple):
    """The measurements of one pair."""

    camera: CameraMotion
    """The camera's motion under the hypothesis that the vehicle is driving."""
    stationary: CameraMotion
    """The camera's motion under the hypothesis that the vehicle is stationary."""
    odometry: Odometry | None
    """The visual odometry, if the tracks indicate that the vehicle is driving."""
    road: RoadMatches | None
    landmarks: int
    """The number of regions with large structures, if the tracks indicate no translation."""
    still_landmarks: int
    """The number of these regions that do not move, or 0 if they are too few to be evidence."""


def measure_pair(
    pair: GrayPair, prior: Prior, tilt: Tilt, exposure: Exposure | None, was_slow: bool, height_m: float
) -> Measurements:
    """Measure the camera's rotation and direction, the road's motion and the motionless landmarks.

    `was_slow` is True if the camera was known to be stationary or slow in the preceding pair.
    """
    odometry = fit_odometry(pair, prior)
    if odometry is not None and not odometry.is_driving:
        odometry = None

    rotation = np.eye(3)
    still = moving = 0
    if odometry is None or prior.may_reverse:
        rotation, residuals_px = fit_rotation(pair.tracks, pair.intrinsics)
        still, moving = count_still_landmarks(pair, rotation, residuals_px, prior.heading)
        if pair.is_blocked:  # The hidden landmarks rest too.
            still, moving = max(still, MIN_LANDMARKS), 0
        if was_slow and still >= max(MIN_LANDMARKS, moving):  # A camera that rocks beside traffic.
            odometry = None
    is_enough = still >= MIN_LANDMARKS or (was_slow and still >= max(KEPT_LANDMARKS, 2 * moving))

    camera = CameraMotion(pair.intrinsics, rotation, -prior.heading) if odometry is None else odometry.camera
    road = None
    if abs(camera.translation[2]) > MIN_FORWARD_COSINE and prior.heading_std < UNKNOWN_STD:
        road = match_road(_subtract_mean(pair, exposure), pair.ignored, camera, tilt, height_m)
    return Measurements(
        camera=camera,
        stationary=CameraMotion(pair.intrinsics, rotation, np.zeros(3)),
        odometry=odometry,
        road=road,
        landmarks=still + moving,
        still_landmarks=still if is_enough else 0,
    )


def _subtract_mean(pair: GrayPair, exposure: Exposure | None) -> list[Map]:
    """Smooth the images and subtract the mean image, which contains everything fixed to the camera."""
    mean: np.ndarray | int = 0
    if exposure is not None:
        mean = exposure.gray * np.float32(min(exposure.frames // 4 * 4 / MEAN_FRAMES, 1))
    return [cv2.GaussianBlur(gray.astype(np.float32) - mean, (5, 5), 0.8) for gray in pair.grays]


def weigh_distances(measured: Measurements, height_m: float, step_s: float, was_below_drag: bool) -> Values:
    """Return the log-likelihood of each of `LEVELS`, which has one term for each measurement."""
    distances_m = height_m * LEVELS
    lowest = 0.0 if measured.odometry is None else min(measured.odometry.lowest_level(), LEVELS[-1])
    evidence = np.zeros(len(LEVELS))
    if measured.road is not None:
        has_landmarks = was_below_drag and measured.landmarks >= KEPT_LANDMARKS
        may_be_drag = measured.odometry is None and not has_landmarks
        evidence += _weigh_road(measured.road, distances_m / step_s, lowest, may_be_drag)
    if measured.odometry is not None:
        evidence += _weigh_corners(lowest)
    elif measured.still_landmarks:
        evidence += _weigh_landmarks(measured.still_landmarks, distances_m)
    return evidence


def _weigh_road(matches: RoadMatches, speeds_m_s: Values, lowest: float, may_be_drag: bool) -> Values:
    """Favor the distances at which the road's patches match better than chance explains."""
    matched = matches.log_likelihood()
    usual = np.median(matched[lowest / 2 <= LEVELS])
    evidence = np.maximum(matched - usual - ROAD_CHANCE, 0)
    if may_be_drag:
        evidence *= np.clip(2 * speeds_m_s / DRAG_M_S - 2, 0, 1)
    return np.asarray(evidence * MAX_EVIDENCE / max(evidence.max(), MAX_EVIDENCE))


def _weigh_corners(lowest: float) -> Values:
    """Penalize the distances that are too short for the parallax of the corners."""
    return np.asarray(-MAX_EVIDENCE * np.clip(1 - 2 * LEVELS / lowest, 0, 1))


def _weigh_landmarks(count: int, distances_m: Values) -> Values:
    """Penalize the distances that would have moved the still landmarks."""
    return np.asarray(-np.minimum((distances_m / CREEP_M) ** 2, min(count - 1, 2 * MAX_EVIDENCE)))
