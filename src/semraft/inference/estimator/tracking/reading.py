"""The estimates from an object's track: its motion state, distance, speed and time to collision."""

from typing import NamedTuple

import numpy as np

from semraft.inference.estimator.body import Body
from semraft.inference.estimator.tracking.facts import CameraFacts
from semraft.inference.estimator.tracking.kinds import Kind
from semraft.inference.estimator.tracking.motion_verdict import Verdict, decide_motion
from semraft.inference.estimator.tracking.track_filter import Lane, State, Track, measure_zero_velocity

CORRIDOR_M = 1.0
"""Half the width of the camera's vehicle."""
MAX_DEPTH_STD = 0.3
"""A distance with a larger relative error is not reported."""
MAX_RATE_STD_FRAC = 0.2
"""A motion is proposed to the flow if the error of the rate is below this fraction of the rate."""
MAX_RATE_STD = 0.1
"""The error that is allowed beyond that fraction, in 1/s."""


class Reading(NamedTuple):
    """The estimates for one object in one pair. None means that a value is not known."""

    moves: bool | None
    distance_m: float | None
    speed_m_s: float | None
    time_to_collision_s: float | None
    expected_body: Body | None
    """The expected motion, if it is known well enough to be proposed."""
    matched: Body | None = None
    """The motion that was measured on the object's texture in this pair, if it could be matched."""
    lane: Lane | None = None
    is_on_collision_course: bool = False
    """Whether the paths of the object and of the camera meet, at their present velocities."""

    @property
    def is_stationary(self) -> bool:
        """Whether the flow treats the object as static."""
        return self.moves is False or (self.expected_body is not None and self.expected_body.is_stationary)


def estimate_from_track(
    track: Track, kind: Kind, box: np.ndarray, block: Body, facts: CameraFacts, lanes: list[Lane]
) -> Reading:
    """Classify an object as moving or stationary, and return its estimates.

    Args:
        lanes: The lanes of the other vehicles.
    """
    if facts.is_repeated:
        return _to_reading(track, Verdict(track.moves, track.speed_m_s), box, block, facts)
    static_m_s = _static_velocity(track, facts)
    if static_m_s is None:
        return _to_reading(track, Verdict(), box, block, facts)
    sight = _line_of_sight(box, facts)
    inflated = track.with_systematic_errors(float(box[3] - box[1]), sight, static_m_s)
    zero_velocity = measure_zero_velocity(inflated, static_m_s, facts)
    position_m = np.exp(track.mean[State.DEPTH]) * sight
    verdict = decide_motion(inflated, kind, zero_velocity, static_m_s, position_m, lanes)
    if verdict.moves is False:
        # The parallax of a stationary object also measures its depth. The stored track omits this
        # measurement, so that a wrong verdict does not confirm itself.
        track = inflated.updated(zero_velocity)
    return _to_reading(track, verdict, box, block, facts)


def _static_velocity(track: Track, facts: CameraFacts) -> np.ndarray | None:
    """Return the velocity of the static scene relative to the camera, in the scale of a track."""
    if facts.translation_m is None:
        return None
    return np.asarray(np.exp(track.mean[State.SCALE]) * facts.translation_m / facts.duration_s)


def _line_of_sight(box: np.ndarray, facts: CameraFacts) -> np.ndarray:
    """Return the ray through the center of a box, at a depth of 1."""
    return np.asarray(np.linalg.solve(facts.intrinsics, np.r_[(box[:2] + box[2:]) / 2, 1]))


def _to_reading(track: Track, verdict: Verdict, box: np.ndarray, block: Body, facts: CameraFacts) -> Reading:
    """Report each value of a track whose error is small enough."""
    velocity_per_depth = track.mean[State.RATE]
    std = np.sqrt(track.covariance.diagonal())
    has_rate = (
        np.linalg.norm(std[State.RATE])
        < MAX_RATE_STD_FRAC * np.linalg.norm(velocity_per_depth) + MAX_RATE_STD
    )
    has_depth = std[State.DEPTH] < MAX_DEPTH_STD and not track.passed_length_m
    approaches = velocity_per_depth[State.APPROACH] < -2 * std[State.APPROACH]
    is_stationary = verdict.seems_static or verdict.moves is False
    return Reading(
        moves=verdict.moves,
        distance_m=float(np.exp(track.mean[State.DEPTH])) if has_depth else None,
        speed_m_s=verdict.speed_m_s,
        time_to_collision_s=float(-1 / velocity_per_depth[State.APPROACH]) if approaches else None,
        expected_body=(
            block._replace(shift=velocity_per_depth * facts.duration_s, is_stationary=is_stationary)
            if has_rate
            else None
        ),
        lane=verdict.lane,
        is_on_collision_course=bool(approaches) and _is_on_collision_course(track, box, block),
    )


def _is_on_collision_course(track: Track, box: np.ndarray, block: Body) -> bool:
    """Return whether an approaching object is clearly in the corridor when it reaches the camera's plane."""
    time_s = -1 / track.mean[State.APPROACH]
    # All lengths are in units of the present depth. The inner edge of the box shows the far end of the
    # object's side, which is farther from the camera's axis than it appears.
    columns = box[[0, 2]].astype(float)
    edges = (columns - block.intrinsics[0, 2]) / block.intrinsics[0, 0] / block.nearness(columns)
    drift = track.mean[State.RATE][0] * time_s
    jacobian = time_s * np.array([1, 0, drift])
    drift_std = np.sqrt(jacobian @ track.covariance[State.RATE, State.RATE] @ jacobian)
    reach = np.ptp(edges) / 2 + CORRIDOR_M / np.exp(track.mean[State.DEPTH])
    return bool(abs(edges.mean() + drift) + drift_std < reach)
