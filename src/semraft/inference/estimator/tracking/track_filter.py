"""The Kalman filter of one object: its state, its process noise and its measurements.

The state holds the velocity relative to the camera, divided by the depth. This rate is observable without a
metric scale, so the time to collision does not depend on the camera's speed. The depth follows from the
typical height of the class and from the contact with the ground. Both have systematic errors that do not
average out, so these errors are part of the state.
"""

from collections.abc import Iterable
from dataclasses import dataclass, field, replace
from typing import NamedTuple

import numpy as np

from semraft.inference.estimator.body import Vector
from semraft.inference.estimator.camera.travel import MAX_DEPTH_M
from semraft.inference.estimator.tracking.facts import CameraFacts
from semraft.inference.estimator.tracking.kinds import KINDS, UNKNOWN, Kind
from semraft.inference.estimator.tracking.shift import Shift


class State:
    """The parts of the state vector."""

    RATE = slice(0, 3)  # The velocity relative to the camera divided by the depth, in 1/s
    APPROACH = 2  # The part of the rate along the camera's axis, in 1/s
    DEPTH = 3  # The depth of the nearest side, in log m
    HEIGHT = 4  # The object's height, in log m
    TILT = 5  # The slope of the ground toward the object, in rad
    SCALE = 6  # The log ratio of the camera's true height to the assumed one, which also scales its speed
    SIZE = 7


class InitialStd:
    """The standard deviations of a new track. The height uses `Kind.spread`."""

    VELOCITY_M_S = np.array([8, 2, 30])  # To the right, down and ahead
    DEPTH = 0.6  # log m
    TILT_RAD = 0.02
    STATED_SCALE = 0.05  # Relative, if the user has stated the camera's height
    ASSUMED_SCALE = 0.2  # Relative, otherwise
    INHERITED_SCALE = 0.12  # Relative, at best, if the track of another object has measured it
    OTHER_CLASS = 1.0  # log m, of the height and the depth alike, when the labels change its class


class ProcessStd:
    """The process noise, as standard deviations after one second. The scale is constant."""

    VELOCITY_M_S = np.array([1.0, 0.3, 1.0])  # To the right, down and ahead
    DEPTH = 0.02  # log m
    HEIGHT = 0.02  # log m
    TILT_RAD = 0.02


class MeasurementStd:
    """The standard deviations of the measurements."""

    # The outline: its height is f exp(HEIGHT - DEPTH), and its foot is h exp(SCALE - DEPTH) + TILT below the
    # horizon, for the focal length f and the camera's height h.
    OUTLINE_PX = 1.0
    LABELED_OUTLINE = 0.03  # Relative to the outline's height
    DISCOVERED_OUTLINE = 0.5  # The same for a region that was found only by its motion
    FOOT_RAD = 0.02
    FOOT = 0.2  # Relative to the foot's angle below the horizon

    # The shift of the texture in a pair is RATE times the duration. `Shift` brings the error of the matches.
    ROTATION_RAD = 4e-4  # The camera's rotation in a pair
    UNKNOWN_ROTATION_RAD_S = 0.3  # The same if it was not measured
    SHIFT = 0.03  # Relative: the points may all lie a little nearer or farther than the body has them

    # The RATE of an earlier track of the object, which had no depth
    EARLIER_RATE = 0.2  # Relative

    # A stationary object has the velocity v of the static scene: RATE exp(DEPTH) - exp(SCALE) v is 0.
    STILL_M_S = 0.15
    HEADING_RAD = 0.02  # The direction of the camera's travel

    # Two errors are the same in every frame. The side of an object stretches as if the object approached.
    SYSTEMATIC_OUTLINE_PX = 2.0
    OBLIQUE = 0.5  # Along the line of sight, relative to the speed at which the static scene crosses it
    OBLIQUE_RAD = 0.5  # The angle from the camera's path beyond which that error does not grow


OUTLINE_S = 0.1
"""The correlation time of an outline's error. A higher frame rate does not reduce the error."""
UNCOVERED = 0.15
"""An outline that is this much taller than predicted shows that the object was partly occluded before."""
KEPT_VOTES = 0.95
"""The weight that the earlier labels of an object keep at each new label."""
MIN_LEAD = 0.75
"""Another class replaces the class of a track once it leads by this many labels. One label never suffices."""
MIN_DEPTH_M = 1.0
"""The state describes the part of an object that is at least this far ahead."""


class Measurement(NamedTuple):
    """A measurement, linearized at the state's mean."""

    innovation: np.ndarray
    """The measured values minus the predicted ones."""
    jacobian: np.ndarray
    """The derivatives of the predicted values with respect to the state."""
    noise: np.ndarray
    """The covariance of the measured values."""


class Lane(NamedTuple):
    """The lateral position and the speed of a vehicle, which others in its lane are likely to share."""

    offset_m: float
    """The distance to the right of the camera's path."""
    approach: float
    """The speed of approach as a multiple of the camera's speed, which is 1 for a stationary object."""

    @property
    def is_parked(self) -> bool:
        """Whether the vehicle is stationary."""
        return self.approach == 1


@dataclass(frozen=True)
class Track:
    """A normal distribution over the state of one object."""

    mean: np.ndarray
    covariance: np.ndarray
    unseen_s: float = 0.0
    passed_length_m: float = 0.0
    """The length that has passed `MIN_DEPTH_M`. The state describes the rest of the object."""
    was_whole: bool = False
    """Whether the object has shown its whole height. Until then, its depth is a guess."""
    awaits_road: bool = False
    """Whether its latest outline was measured without a road, so that its foot has told nothing."""
    moves: bool | None = None
    speed_m_s: float | None = None
    """The latest reading's values, which a repeated pair reports again."""
    usual_height_m: float | None = None
    """The height of the class that the state assumes."""
    lane: Lane | None = None
    """The vehicle's lane at the latest reading, if its classification was confident."""
    votes: dict[float, float] = field(default_factory=dict)
    """The recent number of labels for the height of each class."""
    followed_pairs: int = 0
    """The number of pairs since its texture was last lost."""

    def updated(self, measurement: Measurement) -> Track:
        """Apply a Kalman update. A measurement with a large innovation is downweighted."""
        innovation, jacobian, noise = measurement
        expected = jacobian @ self.covariance @ jacobian.T
        normalized_innovation = (
            innovation @ np.linalg.solve(expected + noise, innovation) / (3 + 2 * len(innovation))
        )
        gain = np.linalg.solve(expected + noise * max(normalized_innovation, 1), jacobian @ self.covariance).T
        covariance = self.covariance - gain @ jacobian @ self.covariance
        return replace(self, mean=self.mean + gain @ innovation, covariance=(covariance + covariance.T) / 2)

    def with_noise(self, parts: list[int] | slice, std: float | Vector) -> Track:
        """Add fully correlated noise of this standard deviation to some parts of the state."""
        jump = np.zeros(State.SIZE)
        jump[parts] = std
        return replace(self, covariance=self.covariance + np.outer(jump, jump))

    def with_systematic_errors(self, height_px: float, sight: Vector, static_m_s: Vector) -> Track:
        """Add the errors that all measurements along a line of sight share, which must not average out."""
        sight = sight / np.linalg.norm(sight)
        passing_m_s = np.linalg.norm(static_m_s - sight * (sight @ static_m_s))
        limit_m_s = np.linalg.norm(static_m_s) * np.sin(MeasurementStd.OBLIQUE_RAD)
        error = sight * MeasurementStd.OBLIQUE * min(passing_m_s, limit_m_s) / np.exp(self.mean[State.DEPTH])
        track = self.with_noise([State.DEPTH], MeasurementStd.SYSTEMATIC_OUTLINE_PX / height_px)
        return track.with_noise(State.RATE, error)

    def advanced(self, duration_s: float) -> Track:
        """Predict the state after a time, at a constant velocity."""
        depth_m = np.exp(self.mean[State.DEPTH])
        reached_m = depth_m * (1 + self.mean[State.APPROACH] * duration_s)
        ratio = np.clip(reached_m, MIN_DEPTH_M, MAX_DEPTH_M) / depth_m

        mean = self.mean.copy()
        mean[State.RATE] /= ratio
        mean[State.DEPTH] += np.log(ratio)

        step = np.eye(State.SIZE)
        step[State.RATE, State.RATE] /= ratio
        step[State.RATE, State.APPROACH] -= mean[State.RATE] * duration_s / ratio
        step[State.DEPTH, State.APPROACH] = duration_s / ratio

        drift = np.zeros(State.SIZE)
        drift[State.RATE] = ProcessStd.VELOCITY_M_S / np.exp(mean[State.DEPTH])
        drift[State.DEPTH] = ProcessStd.DEPTH
        drift[State.HEIGHT] = ProcessStd.HEIGHT
        drift[State.TILT] = ProcessStd.TILT_RAD
        return replace(
            self,
            mean=mean,
            covariance=step @ self.covariance @ step.T + np.diag(drift**2 * duration_s),
            unseen_s=self.unseen_s + duration_s,
            passed_length_m=float(self.passed_length_m + max(MIN_DEPTH_M - reached_m, 0)),
        )


def vote_on_kind(earlier: Track | None, labeled: Kind, is_new_label: bool) -> tuple[Kind, dict[float, float]]:
    """Return the kind that most recent labels of an object have, and the next value of `Track.votes`."""
    if earlier is None or earlier.usual_height_m is None:
        return labeled, {labeled.height_m: 1.0}
    votes = earlier.votes
    if is_new_label:
        votes = {height_m: KEPT_VOTES * count for height_m, count in votes.items()}
        votes[labeled.height_m] = votes.get(labeled.height_m, 0) + 1
    lead = votes.get(labeled.height_m, 0) - votes.get(earlier.usual_height_m, 0)
    if labeled.height_m == earlier.usual_height_m or lead > MIN_LEAD:
        return labeled, votes
    return next((kind for kind in KINDS.values() if kind.height_m == earlier.usual_height_m), UNKNOWN), votes


def continue_track(
    tracks: dict[int, Track], number: int, kind: Kind, height_px: int, facts: CameraFacts
) -> Track:
    """Return the track of an id. If its depth was only a guess, start again with roughly its rate."""
    earlier = tracks.get(number)
    if earlier is not None and (earlier.was_whole or facts.is_repeated):
        return earlier if earlier.usual_height_m == kind.height_m else _change_kind(earlier, kind)
    track = _start_track(kind, height_px, facts, tracks.values())
    if earlier is None:
        return track
    rate = earlier.mean[State.RATE]  # The new track's rate is 0, so this is also the innovation.
    noise = earlier.covariance[State.RATE, State.RATE] + MeasurementStd.EARLIER_RATE**2 * np.outer(rate, rate)
    return replace(track.updated(Measurement(rate, np.eye(3, State.SIZE), noise)), moves=earlier.moves)


def _start_track(kind: Kind, height_px: int, facts: CameraFacts, others: Iterable[Track]) -> Track:
    """Initialize a track from its class, its height in the image and the scale of the other tracks."""
    depth_m = max(facts.intrinsics[1, 1] * kind.height_m / height_px, MIN_DEPTH_M)
    mean = np.zeros(State.SIZE)
    mean[[State.DEPTH, State.HEIGHT]] = np.log([depth_m, kind.height_m])

    std = np.zeros(State.SIZE)
    std[State.RATE] = InitialStd.VELOCITY_M_S / depth_m
    std[State.DEPTH] = InitialStd.DEPTH
    std[State.HEIGHT] = kind.spread
    std[State.TILT] = InitialStd.TILT_RAD
    std[State.SCALE] = InitialStd.STATED_SCALE if facts.is_height_stated else InitialStd.ASSUMED_SCALE
    for other in others:
        inherited_std = max(other.covariance[State.SCALE, State.SCALE] ** 0.5, InitialStd.INHERITED_SCALE)
        if inherited_std < std[State.SCALE]:
            mean[State.SCALE] = other.mean[State.SCALE]
            std[State.SCALE] = inherited_std
    return Track(mean, np.diag(std**2), usual_height_m=kind.height_m)


def _change_kind(track: Track, kind: Kind) -> Track:
    """Update a track with the height of another class, which also changes its depth."""
    track = track.with_noise([State.DEPTH, State.HEIGHT], InitialStd.OTHER_CLASS)
    jacobian = np.eye(State.SIZE)[[State.HEIGHT]]
    height = Measurement(
        np.log(kind.height_m) - jacobian @ track.mean, jacobian, np.array([[kind.spread**2]])
    )
    return replace(track.updated(height), usual_height_m=kind.height_m)


def add_outline(track: Track, box: np.ndarray, facts: CameraFacts, is_labeled: bool) -> Track:
    """Update a track with an outline that appears to show the object's full height."""
    outline = measure_outline(track, box, facts, is_labeled)
    if is_labeled and outline.innovation[0] > UNCOVERED:
        track = track.with_noise([State.DEPTH], outline.innovation[0])
    return replace(
        track.updated(outline), was_whole=True, awaits_road=facts.down is None, passed_length_m=0.0
    )


def measure_outline(track: Track, box: np.ndarray, facts: CameraFacts, is_labeled: bool) -> Measurement:
    """Measure the depth by the height of the box, and by the row in which it meets the ground."""
    left, top, right, bottom = box
    height_px = bottom - top
    focal_px = facts.intrinsics[1, 1]
    foot_rad = facts.height_m * np.exp(track.mean[State.SCALE] - track.mean[State.DEPTH])

    jacobian = np.zeros((2, State.SIZE))
    jacobian[0, [State.HEIGHT, State.DEPTH]] = 1, -1
    jacobian[1, [State.SCALE, State.DEPTH, State.TILT]] = foot_rad, -foot_rad, 1

    outline_std = MeasurementStd.LABELED_OUTLINE if is_labeled else MeasurementStd.DISCOVERED_OUTLINE
    height_std = np.hypot(MeasurementStd.OUTLINE_PX / height_px, outline_std)
    foot_variance = (
        (height_std * height_px / focal_px) ** 2
        + MeasurementStd.FOOT_RAD**2
        + (MeasurementStd.FOOT * foot_rad) ** 2
    )
    noise = np.diag([height_std**2, foot_variance]) * (OUTLINE_S / facts.duration_s)

    height_innovation = np.log([height_px / focal_px]) - jacobian[:1] @ track.mean
    if facts.down is None:
        return Measurement(height_innovation, jacobian[:1], noise[:1, :1])
    below_rad = facts.down @ np.linalg.solve(facts.intrinsics, [(left + right) / 2, bottom - 0.5, 1])
    foot_innovation = below_rad - foot_rad - track.mean[State.TILT]
    return Measurement(np.r_[height_innovation, foot_innovation], jacobian, noise)


def add_texture(track: Track, shift: Shift, facts: CameraFacts) -> Track:
    """Update the rate of a track with the shift of the object's texture in a pair."""
    turn_rad = MeasurementStd.ROTATION_RAD
    if facts.travel.camera is None:
        turn_rad = MeasurementStd.UNKNOWN_ROTATION_RAD_S * facts.duration_s
    noise = shift.covariance + np.diag([turn_rad**2, turn_rad**2, 0])
    noise += MeasurementStd.SHIFT**2 * np.outer(shift.mean, shift.mean)
    jacobian = facts.duration_s * np.eye(3, State.SIZE)
    return track.updated(Measurement(shift.mean - jacobian @ track.mean, jacobian, noise))


def measure_zero_velocity(track: Track, static_m_s: Vector, facts: CameraFacts) -> Measurement:
    """Return a zero-velocity measurement of the object, given the static scene's velocity in its scale."""
    jacobian = np.exp(track.mean[State.DEPTH]) * np.eye(3, State.SIZE)
    own_m_s = jacobian @ track.mean - static_m_s
    # The Jacobian is evaluated midway between zero and the measured velocity.
    jacobian[:, State.DEPTH] = static_m_s + own_m_s / 2
    jacobian[:, State.SCALE] = -jacobian[:, State.DEPTH]

    camera_m_s = float(np.linalg.norm(static_m_s))
    ahead = static_m_s / max(camera_m_s, 1e-6)
    noise = ((facts.travel.distance_std_m or 0) / facts.duration_s) ** 2 * np.outer(ahead, ahead)
    noise += (MeasurementStd.STILL_M_S**2 + (MeasurementStd.HEADING_RAD * camera_m_s) ** 2) * np.eye(3)
    return Measurement(-own_m_s, jacobian, noise)
