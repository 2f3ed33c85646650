"""Whether an object moves or stands.

An object's own velocity is the difference of two uncertain velocities. The errors of the object's height and
of the camera's height scale them, so an oncoming vehicle resembles a smaller one that stands. The verdict
compares how well standing and the usual ways of traffic explain the measured velocity.
"""

from typing import NamedTuple

import numpy as np
from jaxtyping import Float

from semraft.drive.objects.kinds import Kind
from semraft.drive.objects.track_filter import Lane, Measurement, Track
from semraft.geometry.body import Vector

MOVING_ODDS = {None: 5.0, True: 1.5, False: 20.0}
"""The ratio of the likelihoods above which an object moves, by the preceding verdict. Calling a parked car
moving is the worse mistake, and neither verdict should follow the jitter of an outline."""
STANDING_ODDS = 2.0
"""The inverse ratio above which an object stands."""
MAX_STANDING_STDS = 1.7
"""An object whose speed along the road exceeds this many standard deviations is not known to stand."""
MAX_STANDING_FRAC = 0.4
"""An object is known to stand only if the error of its speed is below this fraction of its usual speed."""
MAX_PASSING_FRAC = 0.33
"""For a vehicle, the error along the road must also be below this fraction of the camera's speed."""
SLOW_M_S = 3.0
"""A slower camera counts as this fast in that rule, and tells nothing about lanes."""
ALONG_STD = np.array([0.025, 0.005, 1])
"""The spread of the velocity of an object that moves along the road, in units of its usual speed."""
CROSSING_STD = np.array([1, 0.02, 1])
"""The same for an object that moves in any direction."""
FOLLOWING_FRAC = 0.75
"""The mean speed of a vehicle that drives as another does, in units of that one's speed. Queues slow down."""
FOLLOWING_STD = np.array([0.025, 0.005, 0.3])
"""The spread of its velocity, in the same units."""
NEAR_PATH_M = 6.0
"""The lanes beside the camera's lane lie within this distance of its path."""
TOWN_M_S = 12.0
"""Up to this speed of the camera, vehicles may well be parked in those lanes."""
LANE_M = 2.0
"""Vehicles are in one lane if their offsets differ by less than this."""
MIN_LANE_FRAC = 0.4
"""An object marks a lane if its own speed along the road is at least this fraction of the camera's."""


class Weight:
    """How likely each way of moving is beforehand."""

    ALONG = 0.5
    CROSSING = 0.3
    AS_CAMERA = 0.1  # At about the camera's speed, for each direction along the road
    ON_FAST_ROAD = 3.0  # The same near the path of a camera that drives at twice `TOWN_M_S`
    IN_LANE = 25.0  # At about the speed of another object in the same lane


class Verdict(NamedTuple):
    """Whether an object moves. None means that a value is not known."""

    moves: bool | None = None
    speed_m_s: float | None = None
    seems_static: bool = False
    """Whether standing explains a vehicle better than moving does, even if that is not certain."""
    lane: Lane | None = None


class Way(NamedTuple):
    """A normal distribution over the velocity of a moving object, and its weight."""

    weight: float
    mean_m_s: Vector
    std_m_s: Vector


def decide_motion(
    track: Track, kind: Kind, standing: Measurement, static_m_s: Vector, position_m: Vector, lanes: list[Lane]
) -> Verdict:
    """Compare how likely an object's own velocity is if it stands and if it moves.

    Args:
        standing: The result of `measure_standing`.
        static_m_s: The velocity of the static scene relative to the camera.
        position_m: The object's place relative to the camera.
        lanes: The lanes of the other vehicles.
    """
    own_m_s = -standing.misses
    error = standing.rows @ track.covariance @ standing.rows.T + standing.noise
    camera_m_s = float(np.linalg.norm(static_m_s))
    usual_m_s = max(kind.speed_m_s, camera_m_s) if kind.is_vehicle else kind.speed_m_s
    ways = [
        Way(Weight.ALONG, np.zeros(3), usual_m_s * ALONG_STD),
        Way(Weight.CROSSING, np.zeros(3), usual_m_s * CROSSING_STD),
    ]
    lane = None
    followed = []
    if camera_m_s > SLOW_M_S:
        ahead = static_m_s / camera_m_s
        offset_m = position_m[2] * ahead[0] - position_m[0] * ahead[2]
        lane = Lane(float(offset_m), float(1 + own_m_s @ ahead / camera_m_s))
        beside = [one for one in lanes if abs(one.offset_m - lane.offset_m) < LANE_M]
        if not any(one.is_parking for one in beside):
            ways += _ways_of_the_road(kind, static_m_s, lane.offset_m)
            followed = [
                _following(Weight.IN_LANE / len(beside), (one.approach - 1) * static_m_s) for one in beside
            ]

    log_odds = _weigh_ways(own_m_s, error, ways + followed)
    evidence = np.logaddexp.reduce(log_odds)
    if evidence > np.log(MOVING_ODDS[track.moves]):
        # Only an object that needs no help from others marks a lane, so that one mistake does not spread.
        is_sure = np.logaddexp.reduce(log_odds[: len(ways)]) > np.log(MOVING_ODDS[None])
        marks_lane = (
            is_sure and kind.is_vehicle and lane is not None and abs(lane.approach - 1) > MIN_LANE_FRAC
        )
        return Verdict(True, float(np.hypot(own_m_s[0], own_m_s[2])), lane=lane if marks_lane else None)
    is_precise = np.trace(error) < (MAX_STANDING_FRAC * usual_m_s) ** 2
    if kind.is_vehicle:
        is_precise &= error[2, 2] < (MAX_PASSING_FRAC * max(camera_m_s, SLOW_M_S)) ** 2
    is_slow = own_m_s[2] ** 2 < MAX_STANDING_STDS**2 * error[2, 2] or track.moves is False
    if evidence < -np.log(STANDING_ODDS) and is_precise and is_slow:
        return Verdict(
            False, 0.0, lane=lane._replace(approach=1.0) if lane is not None and kind.is_vehicle else None
        )
    return Verdict(seems_static=bool(evidence < 0 and kind.is_vehicle))


def _ways_of_the_road(kind: Kind, static_m_s: Vector, offset_m: float) -> list[Way]:
    """Return the ways of the vehicles that drive about as fast as the camera, in both directions."""
    if not kind.is_vehicle:
        return []
    weight = Weight.AS_CAMERA
    if abs(offset_m) < NEAR_PATH_M:
        weight += Weight.ON_FAST_ROAD * float(np.clip(np.linalg.norm(static_m_s) / TOWN_M_S - 1, 0, 1))
    return [_following(weight, -static_m_s), _following(weight, static_m_s)]


def _following(weight: float, velocity_m_s: Vector) -> Way:
    return Way(weight, FOLLOWING_FRAC * velocity_m_s, np.linalg.norm(velocity_m_s) * FOLLOWING_STD)


def _weigh_ways(own_m_s: Vector, error: Float[np.ndarray, "3 3"], ways: list[Way]) -> Float[np.ndarray, " N"]:
    """Return for each way the logarithm of the odds that an object moves in it, and does not stand."""
    standing = Way(1.0, np.zeros(3), np.zeros(3))
    weights, means, stds = map(np.array, zip(standing, *ways, strict=True))
    misses = own_m_s - means
    covariances = error + np.eye(3) * stds[:, None] ** 2
    squares = (misses * np.linalg.solve(covariances, misses[..., None])[..., 0]).sum(axis=1)
    log_likelihoods = np.log(weights) - (squares + np.linalg.slogdet(covariances)[1]) / 2
    return np.asarray(log_likelihoods[1:] - log_likelihoods[0])
