"""Classification of an object as moving or stationary by a likelihood-ratio test with hysteresis.

An object's velocity over the ground is the difference of two uncertain velocities. Errors in the object's
height and the camera's height scale them, so an oncoming vehicle resembles a smaller stationary one. The test
compares the stationary hypothesis with a Gaussian mixture of the typical motions of traffic.

In places where vehicles are unlikely to park, the test needs less evidence to classify a vehicle as moving.
This applies near the camera's path when the camera is fast. It also applies in a lane that contains a clearly
moving vehicle and no parked one.
"""

from typing import NamedTuple

import numpy as np
from jaxtyping import Float

from semraft.inference.estimator.body import Vector
from semraft.inference.estimator.tracking.kinds import Kind
from semraft.inference.estimator.tracking.track_filter import Lane, Measurement, Track

MOVING_ODDS = {None: 5.0, True: 1.5, False: 20.0}
"""The likelihood ratio above which an object is moving, for each preceding verdict. This hysteresis prevents
flicker. The thresholds exceed 1 because marking a parked car as moving is the worse error."""
STATIONARY_ODDS = 2.0
"""The inverse ratio above which an object is stationary."""
MAX_STATIONARY_STDS = 1.7
"""The maximum speed of a stationary object along the road, in standard deviations."""
MAX_STATIONARY_FRAC = 0.4
"""The maximum uncertainty of a stationary object's speed, as a fraction of its class's typical speed."""
MAX_PASSING_FRAC = 0.33
"""For a vehicle, the error along the road must also be below this fraction of the camera's speed."""
SLOW_M_S = 3.0
"""The lower limit of the camera's speed in that rule. Lanes are not used below this speed."""
ALONG_STD = np.array([0.025, 0.005, 1])
"""The spread of the velocity of an object that moves along the road, in units of its usual speed."""
CROSSING_STD = np.array([1, 0.02, 1])
"""The same for an object that moves in any direction."""
FOLLOWING_FRAC = 0.75
"""The mean speed of a vehicle relative to the vehicle that it follows. It is below 1 as queues slow down."""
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
    """The prior weights of the mixture's components."""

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
    """Whether a vehicle is more likely stationary than moving, even if the test is not conclusive."""
    lane: Lane | None = None


class Component(NamedTuple):
    """One weighted Gaussian component of the mixture over a moving object's velocity."""

    weight: float
    mean_m_s: Vector
    std_m_s: Vector


def decide_motion(
    track: Track,
    kind: Kind,
    stationary: Measurement,
    static_m_s: Vector,
    position_m: Vector,
    lanes: list[Lane],
) -> Verdict:
    """Classify an object by the likelihood of its velocity under the moving and stationary hypotheses.

    Args:
        stationary: The result of `measure_zero_velocity`.
        static_m_s: The velocity of the static scene relative to the camera.
        position_m: The object's position relative to the camera.
        lanes: The lanes of the other vehicles.
    """
    velocity_m_s = -stationary.innovation
    error = stationary.jacobian @ track.covariance @ stationary.jacobian.T + stationary.noise
    camera_m_s = float(np.linalg.norm(static_m_s))
    usual_m_s = max(kind.speed_m_s, camera_m_s) if kind.is_vehicle else kind.speed_m_s
    components = [
        Component(Weight.ALONG, np.zeros(3), usual_m_s * ALONG_STD),
        Component(Weight.CROSSING, np.zeros(3), usual_m_s * CROSSING_STD),
    ]
    lane = None
    followed = []
    if camera_m_s > SLOW_M_S:
        ahead = static_m_s / camera_m_s
        offset_m = position_m[2] * ahead[0] - position_m[0] * ahead[2]
        lane = Lane(float(offset_m), float(1 + velocity_m_s @ ahead / camera_m_s))
        neighbors = [neighbor for neighbor in lanes if abs(neighbor.offset_m - lane.offset_m) < LANE_M]
        if not any(neighbor.is_parked for neighbor in neighbors):
            components += _traffic_components(kind, static_m_s, lane.offset_m)
            followed = [
                _following(Weight.IN_LANE / len(neighbors), (neighbor.approach - 1) * static_m_s)
                for neighbor in neighbors
            ]

    lane = lane if kind.is_vehicle else None
    log_odds = _log_odds(velocity_m_s, error, components + followed)
    evidence = np.logaddexp.reduce(log_odds)
    if evidence > np.log(MOVING_ODDS[track.moves]):
        # Only an object that is classified without the lane prior marks a lane, so errors do not spread.
        is_sure = np.logaddexp.reduce(log_odds[: len(components)]) > np.log(MOVING_ODDS[None])
        marks_lane = is_sure and lane is not None and abs(lane.approach - 1) > MIN_LANE_FRAC
        return Verdict(
            True, float(np.hypot(velocity_m_s[0], velocity_m_s[2])), lane=lane if marks_lane else None
        )
    is_precise = np.trace(error) < (MAX_STATIONARY_FRAC * usual_m_s) ** 2
    if kind.is_vehicle:
        is_precise &= error[2, 2] < (MAX_PASSING_FRAC * max(camera_m_s, SLOW_M_S)) ** 2
    is_slow = velocity_m_s[2] ** 2 < MAX_STATIONARY_STDS**2 * error[2, 2] or track.moves is False
    if evidence < -np.log(STATIONARY_ODDS) and is_precise and is_slow:
        return Verdict(False, 0.0, lane=lane and lane._replace(approach=1.0))
    return Verdict(seems_static=bool(evidence < 0 and kind.is_vehicle))


def _traffic_components(kind: Kind, static_m_s: Vector, offset_m: float) -> list[Component]:
    """Return the components for vehicles that drive about as fast as the camera, in both directions."""
    if not kind.is_vehicle:
        return []
    weight = Weight.AS_CAMERA
    if abs(offset_m) < NEAR_PATH_M:
        weight += Weight.ON_FAST_ROAD * float(np.clip(np.linalg.norm(static_m_s) / TOWN_M_S - 1, 0, 1))
    return [_following(weight, -static_m_s), _following(weight, static_m_s)]


def _following(weight: float, velocity_m_s: Vector) -> Component:
    return Component(weight, FOLLOWING_FRAC * velocity_m_s, np.linalg.norm(velocity_m_s) * FOLLOWING_STD)


def _log_odds(
    own_m_s: Vector, error: Float[np.ndarray, "3 3"], components: list[Component]
) -> Float[np.ndarray, " N"]:
    """Return the log odds of each component against the stationary hypothesis."""
    stationary = Component(1.0, np.zeros(3), np.zeros(3))
    weights, means, stds = map(np.array, zip(stationary, *components, strict=True))
    innovation = own_m_s - means
    covariances = error + np.eye(3) * stds[:, None] ** 2
    squares = (innovation * np.linalg.solve(covariances, innovation[..., None])[..., 0]).sum(axis=1)
    log_likelihoods = np.log(weights) - (squares + np.linalg.slogdet(covariances)[1]) / 2
    return np.asarray(log_likelihoods[1:] - log_likelihoods[0])
