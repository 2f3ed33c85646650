"""The state of each object over a drive: its distance and its velocity, with their uncertainty.

A Kalman filter keeps the velocity relative to the camera, divided by the depth. The images measure this rate
without any scale, so the time to collision does not depend on the camera's speed. The depth follows from the
usual height of the class and from the contact with the ground. The errors of both last as long as the track,
so they are part of the state, and do not average out.
"""

from dataclasses import dataclass, replace
from typing import NamedTuple

import cv2
import numpy as np
from jaxtyping import Float

from semraft.drive.camera.repeats import ASSUMED_STEP_S
from semraft.drive.camera.travel import MAX_DEPTH_M, Travel
from semraft.drive.objects.shift import measure_shift, shift_of_flow
from semraft.geometry.body import Body, Vector
from semraft.geometry.derived import once_per_frame, to_gray
from semraft.geometry.sizes import Matrix
from semraft.objects import Instances
from semraft.objects.labeling.class_names import common_class
from semraft.ops.classes import CLASSES
from semraft.sample import Flow, Image, Mask


class Kind(NamedTuple):
    """The usual size of a class, the relative spread of its height, and its usual speed if it moves."""

    height_m: float
    spread: float
    length_m: float
    speed_m_s: float


KINDS = {
    "car": Kind(1.5, 0.1, 4.0, 10.0),
    "van": Kind(2.1, 0.17, 4.8, 10.0),
    "large_vehicle": Kind(3.0, 0.3, 8.0, 10.0),
    "person": Kind(1.7, 0.1, 0.5, 1.5),
    "two_wheeler": Kind(1.15, 0.2, 1.7, 6.0),
    "slender": Kind(1.6, 0.3, 0.5, 1.5),
    "": Kind(1.6, 0.3, 3.0, 10.0),
}
"""The last two are for objects of an unknown class."""
RATE, APPROACH, DEPTH, HEIGHT, TILT, SCALE = slice(0, 3), 2, 3, 4, 5, 6
"""The parts of the state: the rate per second, and its part along the camera's axis; the logarithms of the
depth and of the height; the slope of the ground toward the object; the logarithm of the camera's true height
divided by the assumed one, by which its speed is wrong too."""
ACCELERATION_M_S = np.array([1.0, 0.3, 1.0])
"""How much the relative velocity changes in one second."""
TILT_RAD, OUTLINE_PX, OUTLINE_FRAC, ROTATION_RAD = 0.02, 1.0, 0.03, 4e-4
"""The errors of the ground's slope, of a label's height, and of the camera's rotation in a pair."""
OUTLINE_S = 0.1
"""The time after which the error of an outline is a new one. More frames per second do not reduce it."""
STILL_M_S, HEADING_RAD = 0.15, 0.02
"""The speed that a standing object may seem to have, and the error of the camera's direction."""
LOST_S = 1.0
"""A track ends if its object is missing for this time."""
MOVING_ODDS, STANDING_ODDS = 10.0, 2.0
"""The ratio of the likelihoods that decides. Calling a parked car moving is the more harmful mistake."""
HEIGHT_SPREADS = {True: 0.05, False: 0.2}
"""The relative error of the camera's height and speed, depending on whether the height was stated."""
MAX_STANDING_FRAC = 0.4
"""An object is known to stand only if the error of its speed is below this share of its usual speed."""
GUESSED_SPEEDS = 1.0, 0.0, 0.5, 1.5, 2.0, 2.5, 3.0
"""The speeds of approach that are tried for a new or lost object, as multiples of the camera's speed."""
CROSSING_FRAC = 0.3
"""The share of the moving objects that do not move along the camera's axis."""
MAX_DEPTH_SPREAD = 0.3
MIN_HEIGHT_PX, MIN_DEPTH_M = 12, 1.0
BORDER_FRAC = 0.01
"""A label within this fraction of the width from the image's border may be cut by that border."""


@dataclass(frozen=True)
class Track:
    """A normal distribution over the state of one object."""

    mean: np.ndarray
    covariance: np.ndarray
    unseen_s: float = 0.0
    passed_m: float = 0.0
    """The length that has passed `MIN_DEPTH_M`. The state describes the rest of the object."""
    was_whole: bool = False
    """Whether the object has shown its whole height. Until then, its depth is a guess."""
    moves: bool | None = None
    speed_m_s: float | None = None
    """The latest reading's values, which a repeated pair reports again."""

    def updated(self, misses: np.ndarray, rows: np.ndarray, noise: np.ndarray) -> "Track":
        """Add a measurement that misses its prediction. One that misses it by far counts less."""
        expected = rows @ self.covariance @ rows.T
        surprise = misses @ np.linalg.solve(expected + noise, misses) / (3 + 2 * len(misses))
        gain = np.linalg.solve(expected + noise * max(surprise, 1), rows @ self.covariance).T
        covariance = self.covariance - gain @ rows @ self.covariance
        return replace(self, mean=self.mean + gain @ misses, covariance=(covariance + covariance.T) / 2)

    def advanced(self, duration_s: float) -> "Track":
        """Predict the state after a time, at a constant velocity."""
        mean, step = self.mean.copy(), np.eye(7)
        depth_m = np.exp(mean[DEPTH])
        reached_m = depth_m * (1 + mean[APPROACH] * duration_s)
        ratio = np.clip(reached_m, MIN_DEPTH_M, MAX_DEPTH_M) / depth_m
        mean[RATE] /= ratio
        mean[DEPTH] += np.log(ratio)
        step[RATE, RATE] /= ratio
        step[RATE, APPROACH] -= mean[RATE] * duration_s / ratio
        step[DEPTH, APPROACH] = duration_s / ratio
        drift = np.r_[ACCELERATION_M_S / np.exp(mean[DEPTH]), 0.02, 0.02, TILT_RAD, 0]
        covariance = step @ self.covariance @ step.T + np.diag(drift**2 * duration_s)
        passed_m, unseen_s = self.passed_m + max(MIN_DEPTH_M - reached_m, 0), self.unseen_s + duration_s
        return replace(self, mean=mean, covariance=covariance, unseen_s=unseen_s, passed_m=float(passed_m))


ObjectTracks = dict[int, Track]
"""The state of each id."""


class CameraFacts(NamedTuple):
    """What is known about the camera in one pair."""

    travel: Travel
    intrinsics: Matrix
    down: Vector | None
    """The normal of the road."""
    height_m: float
    is_height_stated: bool
    fixed: Mask | None = None
    is_repeated: bool = False
    frame_s: float | None = None
    """The time between the two frames of the input. After a repeated frame, the travel lasts longer."""
    is_carried: bool = False
    """Whether the outlines were only carried along the flow. One that the border had cut then looks whole."""

    @property
    def duration_s(self) -> float:
        """The measured or else the usual duration."""
        return self.travel.duration_s or ASSUMED_STEP_S

    @property
    def translation_m(self) -> Vector | None:
        """The translation of the static scene relative to the camera."""
        camera, distance_m = self.travel.camera, self.travel.distance_m
        if distance_m == 0:
            return np.zeros(3)
        return None if camera is None or distance_m is None else distance_m * camera.translation


class Reading(NamedTuple):
    """What a track tells about its object in one pair. None means that a value is not known."""

    moves: bool | None
    distance_m: float | None
    speed_m_s: float | None
    time_to_collision_s: float | None
    body: Body | None
    """The expected motion, if it is known well enough to be proposed."""

    @property
    def stands(self) -> bool:
        """Whether the flow treats the object as static."""
        return self.moves is False or (self.body is not None and self.body.stands)


def follow_objects(
    earlier: ObjectTracks,
    objects: Instances,
    images: tuple[Image, Image],
    view: CameraFacts,
    flow: Flow | None = None,
    is_labeled: bool = True,
) -> tuple[list[Reading], ObjectTracks]:
    """Measure the objects of a pair's first frame. Return a reading of each, and the next value of `earlier`.

    A `flow` gives a first guess of each motion. The outlines of objects without a label count little.
    """
    pyramids = [_halve_repeatedly(image) for image in images] if objects.count else []
    readings, later = [], dict(earlier)
    for at, box in enumerate(objects.boxes):
        number = at + 1 if objects.track_ids is None else int(objects.track_ids[at])
        mask = objects.ids[box[1] : box[3], box[0] : box[2]] == at + 1
        kind = _kind_of(objects.classes[at] if objects.classes else "", len(mask) > 2 * mask.shape[1])
        track = earlier.get(number)
        if track is None or not (track.was_whole or view.is_repeated):
            track = _start_track(kind, len(mask), view, track)
        if not (view.is_repeated or view.is_carried) and _is_whole(objects.ids, box, mask, view.fixed):
            track = _add_outline(track, box, view, not is_labeled)
        body = _body_of(track, kind, box, view)
        if not view.is_repeated and len(mask) >= MIN_HEIGHT_PX:
            guesses = [body.shift]
            if flow is not None:
                guesses.insert(0, shift_of_flow(flow, box, mask, body))
            elif view.translation_m is not None:
                guesses += [view.translation_m / body.depth_m * factor for factor in GUESSED_SPEEDS]
            if shift := measure_shift(pyramids, box, mask, body, guesses):
                track = _add_shift(track, shift.mean, shift.covariance, view)
        readings.append(read := _read(track, kind, body, view))
        later[number] = replace(track, unseen_s=0.0, moves=read.moves, speed_m_s=read.speed_m_s)
    later = {number: one.advanced(view.duration_s) for number, one in later.items() if one.unseen_s < LOST_S}
    return readings, earlier if view.is_repeated else later


def _halve_repeatedly(image: Image) -> list[np.ndarray]:
    levels = [to_gray(image)]
    while min(levels[-1].shape) > 100:
        levels.append(once_per_frame(cv2.pyrDown)(levels[-1]))
    return levels


def _kind_of(name: str, is_slender: bool) -> Kind:
    common = {entry.id: entry.name for entry in CLASSES}.get(common_class(name), "")
    return KINDS.get(name.lower(), KINDS.get(common, KINDS["slender" if is_slender else ""]))


def _start_track(kind: Kind, height_px: int, view: CameraFacts, guessed: Track | None) -> Track:
    """Return a track that knows only the class, and roughly the rate of an earlier track without a depth."""
    depth_m = max(view.intrinsics[1, 1] * kind.height_m / height_px, 1)
    rates = np.array([8, 2, 30]) / depth_m
    spreads = np.r_[rates, 0.6, kind.spread, TILT_RAD, HEIGHT_SPREADS[view.is_height_stated]]
    track = Track(np.r_[0, 0, 0, np.log([depth_m, kind.height_m]), 0, 0], np.diag(spreads**2))
    if guessed is None:
        return track
    rate = guessed.mean[RATE]
    noise = guessed.covariance[RATE, RATE] + 0.2**2 * np.outer(rate, rate)
    return track.updated(rate, np.eye(3, 7), noise)


def _is_whole(ids: np.ndarray, box: np.ndarray, mask: np.ndarray, fixed: Mask | None) -> bool:
    """Return whether neither the image's border, the hood nor another object hides an object's height."""
    (left, top, right, bottom), (height, width) = box, ids.shape
    if min(left, top, width - right, height - bottom) <= BORDER_FRAC * width:
        return False
    is_hidden = ids[bottom, left:right] > 0
    if fixed is not None:
        is_hidden |= fixed[bottom : bottom + 1 + round(BORDER_FRAC * width), left:right].any(axis=0)
    return bool(is_hidden[mask[-1]].mean() < 0.9)


def _add_outline(track: Track, box: np.ndarray, view: CameraFacts, is_rough: bool) -> Track:
    """Measure the depth by the height of the box, and by the row in which it meets the ground."""
    height_px, focal_px, rows = box[3] - box[1], view.intrinsics[1, 1], np.zeros((2, 7))
    expected = view.height_m * np.exp(track.mean[SCALE] - track.mean[DEPTH])
    rows[0, [HEIGHT, DEPTH]], rows[1, [SCALE, DEPTH, TILT]] = (1, -1), (expected, -expected, 1)
    noise = np.hypot(OUTLINE_PX / height_px, 0.5 if is_rough else OUTLINE_FRAC)
    variances = np.diag([noise**2, (noise * height_px / focal_px) ** 2 + TILT_RAD**2 + (0.2 * expected) ** 2])
    variances *= OUTLINE_S / view.duration_s
    misses = np.log([height_px / focal_px]) - rows[:1] @ track.mean
    if view.down is not None:
        below = view.down @ np.linalg.solve(view.intrinsics, [(box[0] + box[2]) / 2, box[3] - 0.5, 1])
        misses = np.r_[misses, below - expected - track.mean[TILT]]
    track = track.updated(misses, rows[: len(misses)], variances[: len(misses), : len(misses)])
    return replace(track, was_whole=True, passed_m=0.0)


def _body_of(track: Track, kind: Kind, box: np.ndarray, view: CameraFacts) -> Body:
    inner = float(np.clip(0, *(box[::2] - view.intrinsics[0, 2]) / view.intrinsics[0, 0]))
    rotation = np.eye(3) if view.travel.camera is None else view.travel.camera.rotation
    depth_m, length_m = float(np.exp(track.mean[DEPTH])), max(kind.length_m - track.passed_m, 0.1)
    return Body(view.intrinsics, rotation, track.mean[RATE] * view.duration_s, depth_m, length_m, inner)


def _add_shift(track: Track, shift: Vector, covariance: Matrix, view: CameraFacts) -> Track:
    turn_rad = 0.3 * view.duration_s if view.travel.camera is None else ROTATION_RAD
    # The points may all lie a little nearer or farther than the body has them.
    noise = covariance + np.diag([turn_rad**2, turn_rad**2, 0]) + 0.03**2 * np.outer(shift, shift)
    rows = view.duration_s * np.eye(3, 7)
    return track.updated(shift - rows @ track.mean, rows, noise)


def _read(track: Track, kind: Kind, body: Body, view: CameraFacts) -> Reading:
    """Decide whether the object moves. If it stands, its parallax also measures its depth."""
    moves, speed_m_s = (track.moves, track.speed_m_s) if view.is_repeated else (None, None)
    seems_static, is_vehicle = False, kind.speed_m_s >= KINDS["car"].speed_m_s
    if view.translation_m is not None and not view.is_repeated:
        static = np.exp(track.mean[SCALE]) * view.translation_m / view.duration_s
        rows, camera_m_s = np.exp(track.mean[DEPTH]) * np.eye(3, 7), float(np.linalg.norm(static))
        own, ahead = rows @ track.mean - static, static / max(camera_m_s, 1e-6)
        rows[:, DEPTH] = static + own / 2  # The slope midway between standing and the measured velocity.
        rows[:, SCALE] = -rows[:, DEPTH]
        noise = ((view.travel.distance_std_m or 0) / view.duration_s) ** 2 * np.outer(ahead, ahead)
        noise += (STILL_M_S**2 + (HEADING_RAD * camera_m_s) ** 2) * np.eye(3)
        if_standing = rows @ track.covariance @ rows.T + noise
        usual = max(kind.speed_m_s, camera_m_s * is_vehicle)  # Vehicles keep up with the traffic.
        along, across = (
            _log_likelihood(own, if_standing + np.diag(usual * np.array([sideways, 0.02, 1])) ** 2)
            for sideways in (0.04, 1)
        )
        if_moving = np.logaddexp(along + np.log(1 - CROSSING_FRAC), across + np.log(CROSSING_FRAC))
        evidence = if_moving - _log_likelihood(own, if_standing)
        seems_static = bool(evidence < 0 and is_vehicle)
        if evidence > np.log(MOVING_ODDS):
            moves, speed_m_s = True, float(np.hypot(own[0], own[2]))
        elif evidence < -np.log(STANDING_ODDS) and np.trace(if_standing) < (MAX_STANDING_FRAC * usual) ** 2:
            moves, speed_m_s, track = False, 0.0, track.updated(-own, rows, noise)
    rate, spreads = track.mean[RATE], np.sqrt(track.covariance.diagonal())
    is_known = np.linalg.norm(spreads[RATE]) < 0.2 * np.linalg.norm(rate) + 0.1
    has_depth = spreads[DEPTH] < MAX_DEPTH_SPREAD and not track.passed_m
    body = body._replace(shift=rate * view.duration_s, stands=seems_static or moves is False)
    return Reading(
        moves,
        float(np.exp(track.mean[DEPTH])) if has_depth else None,
        speed_m_s,
        float(-1 / rate[APPROACH]) if rate[APPROACH] < -2 * spreads[APPROACH] else None,
        body if is_known else None,
    )


def _log_likelihood(value: Vector, covariance: Float[np.ndarray, "3 3"]) -> float:
    return float(-(value @ np.linalg.solve(covariance, value) + np.linalg.slogdet(covariance)[1]) / 2)
