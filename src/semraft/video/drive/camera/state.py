"""The state of a camera over a drive, and how one pair updates it."""

from dataclasses import dataclass, field, replace
from typing import NamedTuple

import numpy as np

from semraft.geometry.types import Hints, RoadMotion
from semraft.inference.scene.corners import GrayPair
from semraft.inference.scene.resting import rate_resting
from semraft.video.drive.camera import speed
from semraft.video.drive.camera.fixed_parts import (
    MIN_FRAMES,
    Exposure,
    FixedParts,
    find_veiled_road,
    learn_fixed_parts,
)
from semraft.video.drive.camera.heading import Heading, observe_heading
from semraft.video.drive.camera.measurements import Measurements, measure_pair, weigh_distances
from semraft.video.drive.camera.mounting import Fault, Mounting, check_mounting
from semraft.video.drive.camera.odometry import Odometry, Prior, distance_ratio
from semraft.video.drive.camera.repeats import ASSUMED_STEP_S, Repeats, is_repeat, measure_change
from semraft.video.drive.camera.road import LEVELS, Tilt, road_motion
from semraft.video.drive.camera.stationary import drop_crossing_traffic
from semraft.video.drive.camera.travel import Travel

STATIONARY_M_S = 0.25
"""A camera below this speed is considered stationary."""
SLOW_M_S = 2.0
"""A camera below this speed can reverse."""
USUAL_M_S = 10.0
"""The speed that is assumed while the speed is unknown."""
ROCKING = 0.003
"""The maximum rotation of a stationary camera, in radians. A panning camera is solved pair by pair."""
CERTAIN = 0.9
"""The minimum probability for reporting a stop or a speed."""
MAX_STD_FRAC = 0.1
"""The largest standard deviation of a speed that is reported, as a fraction of the speed."""
MAX_ROAD_STD_FRAC = 0.2
"""The same limit for a speed that still gives the road's flow."""
STD_ALLOWANCE_M_S = 0.2
"""The constant that is added to both limits."""
MAX_CREEPING_REST = 0.5
"""The highest `rate_resting` of a vehicle that creeps."""


class Step(NamedTuple):
    """The estimates of a drive for one pair."""

    hints: Hints
    is_cut: bool = False
    """Whether the two images show different scenes."""
    is_repeated: bool = False
    """Whether image 2 is a copy of image 1."""
    travel: Travel = Travel()
    fault: Fault | None = None
    """The mounting fault that prevents a speed estimate."""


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

    @property
    def is_stationary(self) -> bool:
        """Whether the camera is known to be stationary."""
        return self.belief.below(STATIONARY_M_S) > CERTAIN

    def speed_within(self, std_frac: float) -> speed.SpeedEstimate | None:
        """Return the speed of a moving camera, if it is known with this relative standard deviation."""
        found = self.belief.estimate()
        is_moving = self.belief.below(STATIONARY_M_S) < 1 - CERTAIN
        is_precise = found.std_m_s < STD_ALLOWANCE_M_S + std_frac * found.speed_m_s
        return found if is_moving and is_precise and found.probability > CERTAIN else None


def update_state(
    state: DriveState, pair: GrayPair, duration_s: float | None, height_m: float
) -> tuple[DriveState, Step]:
    """Update the state with a pair that is not a cut."""
    step_s = duration_s or ASSUMED_STEP_S

    # A repeated frame only adds its time to the next pair.
    change = measure_change(*pair.grays)
    if is_repeat(state.repeats, pair.grays, change, pair.tracks, state.is_stationary):
        return replace(state, repeats=state.repeats.repeat(step_s)), Step(Hints(), is_repeated=True)

    distance_m = _rough_distance_m(state, step_s)
    if state.belief.below(SLOW_M_S) > CERTAIN:
        pair = drop_crossing_traffic(pair, state.heading.direction, distance_m)

    # The heading comes first, because the pair's rotation and its road are measured along it.
    heading = observe_heading(state.heading, pair, step_s, distance_m, state.is_stationary)
    state = replace(state, heading=heading)

    # The speed's filter also finds the pair's true duration.
    state, measured = update_speed(state, pair, step_s, height_m)
    state = replace(state, repeats=state.repeats.advance(change, step_s, state.belief.duration_s))

    # A camera that is not upright and rigid, or that may be on a pole, gets no speed, and no road from it.
    state = _update_mounting(state, pair, measured, height_m)
    if not state.is_stationary and (state.mounting.fault is not None or _may_be_fixed(state, pair)):
        duration_s = None if duration_s is None else state.belief.duration_s * state.repeats.stretch
        return state, Step(Hints(), travel=Travel(duration_s=duration_s), fault=state.mounting.fault)

    # The speed gives the road's flow, which shows where the road ends and the hood begins.
    state, road = find_road(state, measured, height_m)
    state = _update_fixed_parts(state, pair, measured, road)

    hints = _hints(state, pair, measured, road)
    travel = _travel(state, measured, is_timed=duration_s is not None)
    return state, Step(hints, travel=travel)


def update_speed(
    state: DriveState, pair: GrayPair, step_s: float, height_m: float
) -> tuple[DriveState, Measurements]:
    """Measure a pair, and run the prediction and the update of the speed filter."""
    slow = state.belief.below(SLOW_M_S)
    prior = Prior(
        heading=state.heading.direction,
        heading_std=state.heading.std,
        distance_m=_rough_distance_m(state, step_s),
        may_reverse=slow > 0.05,
    )
    measured = measure_pair(pair, prior, state.tilt, state.exposure, slow > CERTAIN, height_m)

    ratio = None
    if state.odometry is not None and measured.odometry is not None:
        ratio = distance_ratio(state.odometry, measured.odometry)
    predicted = speed.predict(state.belief, step_s, state.repeats.frozen_s, ratio)

    was_below_drag = state.belief.below(speed.DRAG_M_S) > CERTAIN
    evidence = weigh_distances(measured, height_m, step_s, was_below_drag)
    belief = speed.update(predicted, height_m * LEVELS, evidence)

    heading = state.heading.facing(measured.odometry)
    return replace(state, heading=heading, belief=belief, odometry=measured.odometry), measured


def find_road(
    state: DriveState, measured: Measurements, height_m: float
) -> tuple[DriveState, RoadMotion | None]:
    """Correct the road's tilt with the pair's patches, and return the road that the speed gives."""
    known = state.speed_within(MAX_ROAD_STD_FRAC)
    if known is None or measured.road is None:
        return state, None
    duration_s = state.belief.duration_s
    level = known.speed_m_s * duration_s / height_m
    tilt = state.tilt.corrected(measured.road, level, duration_s)
    return replace(state, tilt=tilt), road_motion(measured.camera, tilt, level)


def _may_be_fixed(state: DriveState, pair: GrayPair) -> bool:
    """Return whether a slow camera that has never driven has a resting background. Walkers imitate a road."""
    has_driven = state.exposure is not None and state.exposure.frames >= MIN_FRAMES
    if has_driven or state.belief.below(SLOW_M_S) < 0.5:
        return False
    return rate_resting(pair.tracks, pair.ignored.shape) > MAX_CREEPING_REST


def _update_mounting(
    state: DriveState, pair: GrayPair, measured: Measurements, height_m: float
) -> DriveState:
    if measured.odometry is None:
        return state
    known = state.speed_within(MAX_ROAD_STD_FRAC)
    duration_s = state.belief.duration_s
    level = None if known is None or measured.road is None else known.speed_m_s * duration_s / height_m
    mounting = check_mounting(state.mounting, measured.odometry, pair, state.heading, level, duration_s)
    return replace(state, mounting=mounting)


def _update_fixed_parts(
    state: DriveState, pair: GrayPair, measured: Measurements, road: RoadMotion | None
) -> DriveState:
    if road is None and measured.odometry is None:
        return state
    # In a slow drive, distant buildings stay as sharp in the mean image as the hood does.
    if state.belief.below(SLOW_M_S) > 0.5:
        return state
    exposure, parts = learn_fixed_parts(state.exposure, state.parts, pair.grays, measured.camera, road)
    return replace(state, exposure=exposure, parts=parts)


def _hints(state: DriveState, pair: GrayPair, measured: Measurements, road: RoadMotion | None) -> Hints:
    veiled = None
    if road is not None and state.exposure is not None:
        veiled = find_veiled_road(state.parts, state.exposure, pair.grays[0], road)
    only_rocks = bool(np.trace(measured.stationary.rotation) > 3 - ROCKING**2)
    return Hints(road=road, veiled=veiled, is_stationary=state.is_stationary and only_rocks)


def _rough_distance_m(state: DriveState, step_s: float) -> float:
    known = state.speed_within(MAX_ROAD_STD_FRAC)
    return step_s * (USUAL_M_S if known is None else max(known.speed_m_s, 1.0))


def _travel(state: DriveState, measured: Measurements, is_timed: bool) -> Travel:
    """Return the ego-motion of a pair, with None for the values that are unknown."""
    seconds = state.belief.duration_s
    duration_s = seconds * state.repeats.stretch if is_timed else None
    if state.is_stationary:
        std_m = STATIONARY_M_S / 2 * seconds
        return Travel(camera=measured.stationary, distance_m=0.0, distance_std_m=std_m, duration_s=duration_s)
    known = state.speed_within(MAX_STD_FRAC)
    if known is None:
        is_driving = measured.odometry is not None or state.speed_within(MAX_ROAD_STD_FRAC) is not None
        return Travel(camera=measured.camera if is_driving else None, duration_s=duration_s)
    distance_m = known.speed_m_s * seconds
    std_m = float(np.hypot(known.std_m_s, known.speed_m_s * state.tilt.distance_std)) * seconds
    return Travel(camera=measured.camera, distance_m=distance_m, distance_std_m=std_m, duration_s=duration_s)
