"""The ego-motion measurements of one pair, and their likelihood as a function of the distance driven."""

from typing import NamedTuple

import cv2
import numpy as np

from semraft.inference.estimator.camera import speed
from semraft.inference.estimator.camera.exposure import Exposure
from semraft.inference.estimator.camera.odometry import UNKNOWN_STD, Odometry, Prior, fit_odometry
from semraft.inference.estimator.camera.rest import fit_rotation, has_motionless_scenery
from semraft.inference.estimator.camera.road import LEVELS, MIN_FORWARD_COSINE, RoadMatches, Tilt, match_road
from semraft.inference.estimator.camera.scenery import Scenery
from semraft.inference.estimator.scene.correspondence.corners import STILL_PX, GrayPair, Values
from semraft.inference.estimator.scene.correspondence.matching import Map
from semraft.sample.geometry.types import CameraMotion

MAX_NOISE_TRACKS = 32
"""This many tracks of noise may fit a drive by chance."""
KNOWN_STD_M_S = 0.6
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
    evidence: Values
    """The log-likelihood of each of `LEVELS`, whose three terms the module `speed` describes."""
    may_be_traffic: bool
    """Whether nothing but the road could show a drive. Traffic imitates that, so the road is not matched."""


def measure_pair(
    pair: GrayPair, prior: Prior, tilt: Tilt, exposure: Exposure | None, before: speed.Belief, seen: Scenery
) -> Measurements:
    """Fit a drive and a stop to a pair, and weigh all distances. The last two are of the preceding pair."""
    # The scenery shows a start before one pair does, so whatever moves until then is traffic.
    odometry = None if seen.has_stopped else fit_odometry(pair, prior)
    chance_tracks = MAX_NOISE_TRACKS * pair.levels.noisiness
    if odometry is not None and (not odometry.is_driving or len(odometry.starts) <= chance_tracks):
        odometry = None

    rotation = np.eye(3)
    evidence = np.zeros(len(LEVELS))
    lowest = 0.0
    if odometry is not None:  # The parallax of the corners needs a certain distance.
        lowest = min(odometry.lowest_level(), LEVELS[-1])
        evidence -= speed.MAX_EVIDENCE * np.clip(1 - 2 * LEVELS / lowest, 0, 1)
    else:
        rotation, residuals_px = fit_rotation(pair)
        # The tracks of half a second still show a drive that has just ended.
        is_creeping = seen.state == "driving" and before.below(speed.SLOW_M_S) > speed.CERTAIN
        if is_creeping and 2 * np.sum(residuals_px < STILL_PX) > pair.tracks.tried:
            evidence -= np.minimum((pair.height_m * LEVELS / speed.CREEP_M) ** 2, speed.MAX_EVIDENCE)

    camera = CameraMotion(pair.intrinsics, rotation, -prior.heading) if odometry is None else odometry.camera
    road = None
    faces_road = abs(camera.translation[2]) > MIN_FORWARD_COSINE and prior.heading_std < UNKNOWN_STD
    was_driving = seen.direction is not None and before.below(speed.STATIONARY_M_S) < 1 - speed.CERTAIN
    shows_nothing = odometry is None and not was_driving
    may_be_traffic = seen.has_stopped or (shows_nothing and has_motionless_scenery(pair))
    if faces_road and not may_be_traffic:
        # An encoder keeps noise as grain. The little that a filter leaves matters only if no drive is seen.
        graininess = max(pair.levels.copied_texture, pair.levels.noisiness if odometry is None else 0.0)
        road = match_road(_subtract_mean(pair, exposure), pair, camera, odometry, tilt, graininess)
        is_known = before.below(speed.DRAG_M_S) > speed.CERTAIN and before.estimate().std_m_s < KNOWN_STD_M_S
        may_be_drag = odometry is None and not (seen.state == "driving" and is_known)
        evidence += _weigh_road(road, pair, lowest, may_be_drag)
    stationary = CameraMotion(pair.intrinsics, rotation, np.zeros(3))
    return Measurements(camera, stationary, odometry, road, evidence, may_be_traffic)


def _subtract_mean(pair: GrayPair, exposure: Exposure | None) -> list[Map]:
    """Smooth the images and subtract the mean image, which contains everything fixed to the camera."""
    mean: np.ndarray | int = 0
    if exposure is not None:
        mean = exposure.gray * np.float32(min(exposure.frames // 4 * 4 / MEAN_FRAMES, 1))
    return [cv2.GaussianBlur(gray.astype(np.float32) - mean, (5, 5), 0.8) for gray in pair.grays]


def _weigh_road(matches: RoadMatches, pair: GrayPair, lowest: float, may_be_drag: bool) -> Values:
    """Favor the distances at which the road's patches match better than chance explains."""
    speeds_m_s = pair.height_m * LEVELS / pair.step_s
    matched = matches.log_likelihood()
    usual = np.median(matched[lowest / 2 <= LEVELS])
    chance = np.full(len(LEVELS), speed.ROAD_CHANCE)
    if lowest:  # The corners show a drive, so even the faint marks that an encoder leaves may decide.
        ends = speed.DRAG_CHANCE, min(speed.ROAD_CHANCE, usual / 2)
        copied_chance = np.interp(speeds_m_s, (speed.SLOW_M_S, speed.DRAG_M_S), ends)
        chance += pair.levels.copied_texture * (copied_chance - chance)
    evidence = np.maximum(matched - usual - chance, 0)
    if may_be_drag:
        evidence *= np.clip(2 * speeds_m_s / speed.DRAG_M_S - 2, 0, 1)
    return np.asarray(evidence * speed.MAX_EVIDENCE / max(evidence.max(), speed.MAX_EVIDENCE))
