"""The state of a camera over a drive, and how one pair updates it."""

from dataclasses import dataclass, field, replace
from typing import NamedTuple

import numpy as np

from semraft.inference.estimator.camera import speed
from semraft.inference.estimator.camera.cadence import Cadence
from semraft.inference.estimator.camera.credibility import Credibility
from semraft.inference.estimator.camera.exposure import Exposure
from semraft.inference.estimator.camera.fixed_parts import FixedParts, learn_fixed_parts
from semraft.inference.estimator.camera.heading import Heading, observe_heading
from semraft.inference.estimator.camera.likely_road import find_likely_road
from semraft.inference.estimator.camera.measurements import Measurements, measure_pair
from semraft.inference.estimator.camera.mounting import Mounting, check_mounting
from semraft.inference.estimator.camera.odometry import Odometry, Prior, distance_ratio
from semraft.inference.estimator.camera.reflections import find_veiled_road
from semraft.inference.estimator.camera.repeats import Repeats, is_repeat, measure_change
from semraft.inference.estimator.camera.road import LEVELS, Tilt, ground_axes
from semraft.inference.estimator.camera.scenery import Scenery, observe_scenery
from semraft.inference.estimator.camera.speed import CERTAIN, SLOW_M_S, STATIONARY_M_S
from semraft.inference.estimator.camera.travel import CameraState, Travel
from semraft.inference.estimator.hints import Hints, RoadMotion
from semraft.inference.estimator.scene.correspondence.corners import GrayPair
from semraft.sample import required

USUAL_M_S = 10.0
"""The speed that is assumed while the speed is unknown."""
NIGHT_LEVEL = 50
"""A frame with a lower mean gray level may show its road although it has too few corners for a scenery."""
ROCKING = 0.003
"""The maximum rotation of a stationary camera, in radians. A panning camera is solved pair by pair."""
MAX_STD_FRAC = 0.1
"""The largest standard deviation of a speed that is reported, as a fraction of the speed."""
MAX_ROAD_STD_FRAC = 0.2
"""The same limit for a speed that still gives the road's flow."""
STD_ALLOWANCE_M_S = 0.2
"""The constant that is added to both limits."""


class Step(NamedTuple):
    """The estimates of a drive for one pair."""

    hints: Hints
    is_cut: bool = False
    """Whether the two images show different scenes."""
    is_repeated: bool = False
    """Whether image 2 is a copy of image 1."""
    travel: Travel = Travel()
    is_resampled: bool = False
    """Whether the pair's duration is based on a changed frame rate."""
    tracked: GrayPair | None = None
    """The reduced frames with their tracked corners."""


@dataclass(frozen=True, kw_only=True, slots=True)
class DriveState:
    """The state of a `CameraFollower`, at its working size. The arrays are never modified."""

    parts: FixedParts
    exposure: Exposure | None = None
    heading: Heading = field(default_factory=Heading)
    mounting: Mounting = field(default_factory=Mounting)
    tilt: Tilt = field(default_factory=Tilt)
    belief: speed.Belief = field(default_factory=speed.Belief)
    repeats: Repeats = field(default_factory=Repeats)
    odometry: Odometry | None = None
    """The odometry of the last pair, whose depths are compared with the next pair's depths."""
    cadence: Cadence = field(default_factory=Cadence)
    credibility: Credibility = field(default_factory=Credibility)
    scenery: Scenery = field(default_factory=Scenery)

    @property
    def duration_s(self) -> float:
        """The time between the last pair's exposures, allowing for a padded or resampled video."""
        return self.belief.duration_s * self.repeats.stretch / self.cadence.interval_span

    @property
    def is_stationary(self) -> bool:
        """Whether the speed's filter takes the camera for stationary, which suffices for the flow."""
        return self.belief.below(STATIONARY_M_S) > CERTAIN

    def speed_within(self, std_frac: float) -> speed.SpeedEstimate | None:
        """Return the speed of a moving camera, if it is known with this relative standard deviation."""
        estimate = self.belief.estimate()
        is_moving = self.belief.below(STATIONARY_M_S) < 1 - CERTAIN
        is_precise = estimate.std_m_s < STD_ALLOWANCE_M_S + std_frac * estimate.speed_m_s
        return estimate if is_moving and is_precise and estimate.probability > CERTAIN else None


def update_state(state: DriveState, pair: GrayPair) -> tuple[DriveState, Step]:
    """Update the state with a pair that is not a cut."""
    is_standing = state.scenery.state == "standing"
    # A repeated frame only adds its time to the next pair.
    change = measure_change(*pair.grays)
    if is_repeat(pair.grays, pair.tracks, change, state.repeats.change, is_standing):
        return replace(state, repeats=state.repeats.repeat(pair.step_s)), Step(Hints(), is_repeated=True)
    elapsed_s = pair.step_s + state.repeats.frozen_s
    distance_m = _rough_distance_m(state, pair.step_s)

    # The heading comes first, because the pair's rotation and its road are measured along it.
    is_creeping = state.belief.below(SLOW_M_S / 2) > CERTAIN
    heading = state.heading if is_standing else observe_heading(state.heading, pair, distance_m, is_creeping)
    if heading.overturns(state.heading) and state.credibility.speed_m_s is not None:
        state = forget_road(state)
    state = replace(state, heading=heading)

    # The speed's filter also finds the pair's true duration.
    state, measured, level = update_speed(state, pair)
    duration_s = state.belief.duration_s
    repeats = state.repeats.advance(change, pair.step_s, duration_s)
    is_slow = state.belief.below(SLOW_M_S) > 0.5

    # The tracks of the last half second decide the state that is reported.
    known = state.speed_within(MAX_ROAD_STD_FRAC)
    speed_m_s = known.speed_m_s if known else 0.0
    scenery = observe_scenery(state.scenery, pair, elapsed_s, measured.camera, speed_m_s, state.is_stationary)
    if state.scenery.has_stopped and scenery.state == "driving":  # The filter has missed the start.
        state = replace(state, belief=speed.Belief(durations_s=np.array([duration_s])))
    state = replace(state, repeats=repeats, scenery=scenery)

    # A camera that is turned over or shakes, or may see only traffic, gets no speed, and no road from it.
    if measured.odometry is not None:
        # The lower half of a turned camera is farther than the upper half, so it seems to be a reflection.
        shown = level or (measured.road and measured.road.mirrored_level) or None
        mounting = check_mounting(state.mounting, measured.odometry, pair, shown, duration_s)
        state = replace(state, mounting=mounting)
    if not state.is_stationary and (measured.may_be_traffic or state.mounting.has_fault):
        return state, Step(Hints(), travel=Travel(duration_s=state.duration_s, state=_report(state)))

    # The speed gives the road's flow, which shows where the road ends and the hood begins.
    state, road = find_road(state, measured, level)
    # In a slow drive, distant buildings stay as sharp in the mean image as the hood does.
    if not is_slow and (road is not None or measured.odometry is not None):
        exposure, parts = learn_fixed_parts(state.exposure, state.parts, pair, measured.camera, road)
        state = replace(state, exposure=exposure, parts=parts)
    # Until the scenery has shown a drive, the dense matches decide on the road.
    is_night = pair.grays[0].mean() < NIGHT_LEVEL * pair.levels.without_amplified_artifacts().gain
    if scenery.direction is None and not is_night:
        road = None
    veiled = None
    if road is not None and state.exposure is not None:
        veiled = find_veiled_road(state.parts, state.exposure, pair.grays, road)

    only_rocks = bool(np.trace(measured.stationary.rotation) > 3 - ROCKING**2)
    hints = Hints(road=road, veiled=veiled, is_stationary=state.is_stationary and only_rocks)
    if road is None and not is_slow:
        likely_road = find_likely_road(pair, measured, state.tilt, state.exposure, distance_m)
        hints = replace(hints, likely_road=likely_road)
    return state, Step(hints, travel=_travel(state, measured), is_resampled=state.cadence.is_resampled)


def forget_road(state: DriveState) -> DriveState:
    """Drop the speed and the road that a wrong heading has given, and let the next search redo the hood."""
    exposure = state.exposure and replace(state.exposure, agreement=np.zeros_like(state.exposure.agreement))
    return replace(
        state,
        parts=state.parts._replace(support=np.zeros_like(state.parts.support)),
        exposure=exposure,
        tilt=Tilt(),
        belief=speed.Belief(),
        credibility=Credibility(),
    )


def suggest_road(state: DriveState, pair: GrayPair) -> RoadMotion | None:
    """Return the likely road of a pair that no other pair follows, so that its speed needs no filter."""
    distance_m = _rough_distance_m(state, pair.step_s)
    heading = observe_heading(state.heading, pair, distance_m, is_creeping=False)
    prior = Prior(heading.direction, heading.std, distance_m, may_reverse=True)
    measured = measure_pair(pair, prior, state.tilt, state.exposure, state.belief, state.scenery)
    return find_likely_road(pair, measured, state.tilt, state.exposure, distance_m)


def update_speed(
    state: DriveState, pair: GrayPair, is_backward: bool = False
) -> tuple[DriveState, Measurements, float | None]:
    """Measure a pair and run the speed filter. Also return the distance on the road, in camera heights.

    With `is_backward`, the pair precedes the state's last pair.
    """
    # After a long freeze, the frames may share no road, so that no match could refute its whole distance.
    is_gap = _rough_distance_m(state, state.repeats.frozen_s) > pair.height_m * LEVELS[-1]
    if is_gap and not state.is_stationary:
        state = replace(state, repeats=replace(state.repeats, frozen_s=0.0), odometry=None)
        state = replace(state, belief=speed.Belief(), credibility=Credibility())
    distance_m = _rough_distance_m(state, pair.step_s)
    # A vehicle that overtakes can outvote the scenery, so a pair does not reverse the scenery's direction.
    is_directed = state.scenery.state == "driving"
    heading = state.heading.facing(state.scenery.direction if is_directed else None)
    may_reverse = not is_directed and state.belief.below(SLOW_M_S) > 0.05
    prior = Prior(heading.direction, heading.std, distance_m, may_reverse)
    measured = measure_pair(pair, prior, state.tilt, state.exposure, state.belief, state.scenery)

    ratio = None
    if state.odometry is not None and measured.odometry is not None:
        if not is_backward:
            ratio = distance_ratio(state.odometry, measured.odometry)
        elif (inverse := distance_ratio(measured.odometry, state.odometry)) is not None:
            ratio = -inverse[0], inverse[1]
    predicted = speed.predict(state.belief, pair.step_s, state.repeats.frozen_s, ratio, state.cadence.odds)
    belief = speed.update(predicted, pair.height_m * LEVELS, measured.evidence)
    if state.scenery.state == "standing":
        belief = speed.stop(belief)

    heading = heading.facing(None if measured.odometry is None else measured.odometry.heading)
    state = replace(state, heading=heading, belief=belief, odometry=measured.odometry)
    known = None if measured.road is None else state.speed_within(MAX_ROAD_STD_FRAC)
    if known is None:
        return replace(state, credibility=state.credibility.without_speed(pair.step_s)), measured, None
    if not state.repeats.frozen_s:  # A pair that makes up for a stall is no uneven step.
        cadence = state.cadence.advance(belief.duration_s / pair.step_s, known.speed_m_s)
        state = replace(state, cadence=cadence)
    level = known.speed_m_s * belief.duration_s / pair.height_m
    has_driven = state.scenery.direction is not None
    credibility = state.credibility.with_speed(measured, known.speed_m_s, level, pair.step_s, has_driven)
    return replace(state, credibility=credibility), measured, level


def find_road(
    state: DriveState, measured: Measurements, level: float | None
) -> tuple[DriveState, RoadMotion | None]:
    """Correct the road's tilt with the pair's patches, and return the road that the speed gives."""
    if level is None or measured.road is None:
        return state, None
    tilt = state.tilt.corrected(measured.road, level, state.belief.duration_s)
    plane = level * ground_axes(measured.camera, tilt)[:, 2]
    return replace(state, tilt=tilt), RoadMotion(measured.camera, plane)


def _rough_distance_m(state: DriveState, step_s: float) -> float:
    known = state.speed_within(MAX_ROAD_STD_FRAC)
    return step_s * (USUAL_M_S if known is None else max(known.speed_m_s, 1.0))


def _report(state: DriveState) -> CameraState:
    """Return the scenery's state, unless the speed's filter shows that it has just changed."""
    shown = state.scenery.state
    return shown if state.is_stationary == (shown == "standing") else "unknown"


def _travel(state: DriveState, measured: Measurements) -> Travel:
    """Return the ego-motion of a pair, with None for the values that are unknown."""
    seconds = state.belief.duration_s
    travel = Travel(duration_s=state.duration_s, state=_report(state))
    if travel.state == "standing":
        std_m = STATIONARY_M_S / 2 * seconds
        return replace(travel, camera=measured.stationary, distance_m=0.0, distance_std_m=std_m)
    is_measured = measured.odometry is not None or state.speed_within(MAX_ROAD_STD_FRAC) is not None
    if travel.state == "unknown":
        return travel
    if not is_measured or required(state.scenery.direction) @ measured.camera.translation > 0.5:
        return travel
    known = state.speed_within(MAX_STD_FRAC)
    if known is None or state.heading.is_lost or not state.credibility.allows_speed:
        return replace(travel, camera=measured.camera)
    distance_m = known.speed_m_s * seconds
    std_m = float(np.hypot(known.std_m_s, known.speed_m_s * state.tilt.distance_std)) * seconds
    return replace(travel, camera=measured.camera, distance_m=distance_m, distance_std_m=std_m)
