"""What a track tells about its object: whether it moves, how far it is, and when it arrives."""

from typing import NamedTuple

import numpy as np
from jaxtyping import Float

from semraft.drive.objects.facts import CameraFacts
from semraft.drive.objects.kinds import Kind
from semraft.drive.objects.track_filter import Measurement, State, Track, measure_standing, static_velocity
from semraft.geometry.body import Body, Vector

MOVING_ODDS = 10.0
"""The ratio of the likelihoods above which an object moves. A moving parked car is the worse mistake."""
STANDING_ODDS = 2.0
"""The inverse ratio above which an object stands."""
MAX_STANDING_FRAC = 0.4
"""An object is known to stand only if the error of its speed is below this fraction of its usual speed."""
CROSSING_FRAC = 0.3
"""The fraction of the moving objects that do not move along the camera's axis."""
ALONG_STD = np.array([0.04, 0.02, 1])
"""The spread of the velocity of an object that moves along that axis, in units of its usual speed."""
CROSSING_STD = np.array([1, 0.02, 1])
"""The same for the other moving objects."""
MAX_DEPTH_STD = 0.3
"""A distance with a larger relative error is not reported."""
MAX_RATE_STD_FRAC = 0.2
"""A motion is proposed to the flow if the error of the rate is below this fraction of the rate."""
MAX_RATE_STD = 0.1
"""The error that is allowed beyond that fraction, in 1/s."""


class Verdict(NamedTuple):
    """Whether an object moves. None means that a value is not known."""

    moves: bool | None = None
    speed_m_s: float | None = None
    seems_static: bool = False
    """Whether standing explains a vehicle better than moving does, even if that is not certain."""


class Reading(NamedTuple):
    """What a track tells about its object in one pair. None means that a value is not known."""

    moves: bool | None
    distance_m: float | None
    speed_m_s: float | None
    time_to_collision_s: float | None
    body: Body | None
    """The expected motion, if it is known well enough to be proposed."""
    matched: Body | None = None
    """The motion that the object's texture shows in this pair alone, if it could be matched."""

    @property
    def stands(self) -> bool:
        """Whether the flow treats the object as static."""
        return self.moves is False or (self.body is not None and self.body.stands)


def read_track(track: Track, kind: Kind, body: Body, facts: CameraFacts) -> Reading:
    """Decide whether an object moves, and return what is known about it."""
    if facts.is_repeated:
        return _to_reading(track, Verdict(track.moves, track.speed_m_s), body, facts)
    static_m_s = static_velocity(track, facts)
    if static_m_s is None:
        return _to_reading(track, Verdict(), body, facts)
    standing = measure_standing(track, static_m_s, facts)
    verdict = _decide_motion(track, standing, kind, float(np.linalg.norm(static_m_s)))
    if verdict.moves is False:
        # The parallax of a standing object also measures its depth. The stored track stays without this
        # measurement, so that a wrong verdict does not confirm itself.
        track = track.updated(standing)
    return _to_reading(track, verdict, body, facts)


def _decide_motion(track: Track, standing: Measurement, kind: Kind, camera_m_s: float) -> Verdict:
    """Compare how likely the object's own velocity is if it stands and if it moves."""
    own_m_s = -standing.misses
    error = standing.rows @ track.covariance @ standing.rows.T + standing.noise
    usual_m_s = max(kind.speed_m_s, camera_m_s) if kind.is_vehicle else kind.speed_m_s
    if_along = _log_likelihood(own_m_s, error + np.diag(usual_m_s * ALONG_STD) ** 2)
    if_crossing = _log_likelihood(own_m_s, error + np.diag(usual_m_s * CROSSING_STD) ** 2)
    if_moving = np.logaddexp(if_along + np.log(1 - CROSSING_FRAC), if_crossing + np.log(CROSSING_FRAC))
    evidence = if_moving - _log_likelihood(own_m_s, error)
    if evidence > np.log(MOVING_ODDS):
        return Verdict(True, float(np.hypot(own_m_s[0], own_m_s[2])))
    is_precise = np.trace(error) < (MAX_STANDING_FRAC * usual_m_s) ** 2
    if evidence < -np.log(STANDING_ODDS) and is_precise:
        return Verdict(False, 0.0)
    return Verdict(seems_static=bool(evidence < 0 and kind.is_vehicle))


def _to_reading(track: Track, verdict: Verdict, body: Body, facts: CameraFacts) -> Reading:
    """Report each value of a track whose error is small enough."""
    rate = track.mean[State.RATE]
    std = np.sqrt(track.covariance.diagonal())
    has_rate = np.linalg.norm(std[State.RATE]) < MAX_RATE_STD_FRAC * np.linalg.norm(rate) + MAX_RATE_STD
    has_depth = std[State.DEPTH] < MAX_DEPTH_STD and not track.passed_m
    approaches = rate[State.APPROACH] < -2 * std[State.APPROACH]
    stands = verdict.seems_static or verdict.moves is False
    return Reading(
        moves=verdict.moves,
        distance_m=float(np.exp(track.mean[State.DEPTH])) if has_depth else None,
        speed_m_s=verdict.speed_m_s,
        time_to_collision_s=float(-1 / rate[State.APPROACH]) if approaches else None,
        body=body._replace(shift=rate * facts.duration_s, stands=stands) if has_rate else None,
    )


def _log_likelihood(value: Vector, covariance: Float[np.ndarray, "3 3"]) -> float:
    return float(-(value @ np.linalg.solve(covariance, value) + np.linalg.slogdet(covariance)[1]) / 2)
