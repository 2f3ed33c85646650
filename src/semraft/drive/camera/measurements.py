"""What one pair shows about the camera's motion, and how much that counts for each distance driven."""

from typing import NamedTuple

import cv2
import numpy as np

from semraft.drive.camera.corners import GrayPair, Values
from semraft.drive.camera.fixed_parts import Exposure
from semraft.drive.camera.odometry import UNKNOWN_STD, Odometry, Prior, fit_odometry, fit_rotation
from semraft.drive.camera.road import LEVELS, MIN_FORWARD_COSINE, RoadMatches, Tilt, match_road
from semraft.drive.camera.standing import count_still_landmarks
from semraft.geometry.types import CameraMotion

MAX_EVIDENCE, CHANCE = 5.0, 1.0
"""The largest logarithm of a likelihood ratio from the road of one pair, whose patches share their errors,
and the part of it that chance explains."""
TRAFFIC, TRAFFIC_M_S = 6.0, 4.0
"""What traffic explains in addition at low speeds, where the road shows clearly, and the scale of those."""
MIN_LANDMARKS, KEPT_LANDMARKS = 6, 4
"""The regions with still landmarks that show that a camera stands, and that show it if it was slow before."""
CREEP_M = 0.012
"""The distance that moves landmarks by as much as the noise of their tracks."""
DRAG_M_S = 8.0
"""Running drops and dragged asphalt imitate a road up to this speed."""
MEAN_FRAMES = 20
"""The mean image of this many frames shows the reflections and little of the street."""


class Measurements(NamedTuple):
    """The measurements of one pair."""

    camera: CameraMotion
    """The motion that the camera has if it drives."""
    still: CameraMotion
    """The motion that it has if it stands."""
    odometry: Odometry | None
    """The tracks' motion, if they show that the camera drives."""
    road: RoadMatches | None
    landmarks: int
    """The number of regions with large things, if the tracks show no drive."""
    still_landmarks: int
    """How many of them are still, or 0 if they are too few to show anything."""


def measure_pair(
    pair: GrayPair, prior: Prior, tilt: Tilt, exposure: Exposure | None, was_slow: bool, height_m: float
) -> Measurements:
    """Measure the camera's rotation and direction, the road, and what stays in its place.

    `was_slow` says that the camera is known to have stood or crept in the pair before.
    """
    odometry = fit_odometry(pair, prior)
    odometry = odometry if odometry is not None and odometry.is_driving else None
    rotation, still, moving = np.eye(3), 0, 0
    if odometry is None or prior.may_reverse:
        rotation, misses_px = fit_rotation(pair.tracks, pair.intrinsics)
        still, moving = count_still_landmarks(pair, rotation, misses_px, prior.heading)
        if was_slow and still >= max(MIN_LANDMARKS, moving):  # A camera that rocks beside traffic.
            odometry = None
    camera = CameraMotion(pair.intrinsics, rotation, -prior.heading) if odometry is None else odometry.camera
    road = None
    if abs(camera.translation[2]) > MIN_FORWARD_COSINE and prior.heading_std < UNKNOWN_STD:
        # What is fixed to the camera stays in the mean image.
        mean: np.ndarray | int = 0
        if exposure is not None:
            mean = exposure.gray * np.float32(min(exposure.frames // 4 * 4 / MEAN_FRAMES, 1))
        images = [cv2.GaussianBlur(gray.astype(np.float32) - mean, (5, 5), 0.8) for gray in pair.grays]
        road = match_road(images, pair.ignored, camera, tilt, height_m)
    is_enough = still >= MIN_LANDMARKS or (was_slow and still >= max(KEPT_LANDMARKS, 2 * moving))
    standing = CameraMotion(pair.intrinsics, rotation, np.zeros(3))
    return Measurements(camera, standing, odometry, road, still + moving, still * is_enough)


def weigh_distances(measured: Measurements, height_m: float, step_s: float, was_below_drag: bool) -> Values:
    """Return the log-likelihood of each of `LEVELS`."""
    distances_m, evidence = height_m * LEVELS, np.zeros(len(LEVELS))
    least = 0.0 if measured.odometry is None else min(measured.odometry.least_speed(), LEVELS[-1])
    if measured.road is not None:
        road, speeds = measured.road.log_likelihood(), distances_m / step_s
        chance = np.median(road[least / 2 <= LEVELS]) + CHANCE + TRAFFIC * np.exp(-speeds / TRAFFIC_M_S)
        road = np.maximum(road - chance, 0) * np.clip(2 * LEVELS / (least + 1e-9) - 1, 0, 1)
        if measured.odometry is None and not (was_below_drag and measured.landmarks >= KEPT_LANDMARKS):
            road *= np.clip(2 * speeds / DRAG_M_S - 2, 0, 1)
        evidence += road * MAX_EVIDENCE / max(road.max(), MAX_EVIDENCE)
    if measured.odometry is not None:
        evidence -= MAX_EVIDENCE * np.clip(1 - 2 * LEVELS / least, 0, 1)
    elif measured.still_landmarks:
        evidence -= np.minimum(
            (distances_m / CREEP_M) ** 2, min(measured.still_landmarks - 1, 2 * MAX_EVIDENCE)
        )
    return evidence
