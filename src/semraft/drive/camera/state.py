"""The state of a camera over a drive, its mounting and its speed, and how one pair updates it."""

from dataclasses import dataclass, field, replace
from typing import NamedTuple

import numpy as np

from semraft.drive.camera import speed
from semraft.drive.camera.corners import GrayPair
from semraft.drive.camera.fixed_parts import Exposure, FixedParts, find_veiled_road, learn_fixed_parts
from semraft.drive.camera.heading import Heading, observe_heading
from semraft.drive.camera.measurements import DRAG_M_S, Measurements, measure_pair, weigh_distances
from semraft.drive.camera.odometry import Odometry, Prior, distance_ratio
from semraft.drive.camera.repeats import ASSUMED_STEP_S, Repeats, is_repeat, measure_change
from semraft.drive.camera.road import LEVELS, Tilt, road_motion
from semraft.drive.camera.travel import Travel
from semraft.geometry.types import Hints, RoadMotion

STANDING_M_S, SLOW_M_S, USUAL_M_S = 0.25, 2.0, 10.0
"""The speeds below which a camera stands and can reverse, and the one that stands in for an unknown one."""
ROCKING = 0.003
"""The rotation in radians up to which a standing camera only rocks. One that pans is left to each pair."""
CERTAIN = 0.9
"""The probability from which the camera is said to stand, or to have a speed."""
MAX_STD_FRAC, MAX_ROAD_STD_FRAC, STD_ALLOWANCE_M_S = 0.1, 0.2, 0.2
"""The largest standard deviation of a speed that is reported, and of one that still gives the road's flow, as
a fraction of the speed. A constant is added."""


class Step(NamedTuple):
    """What a drive knows about one pair."""

    hints: Hints
    is_cut: bool = False
    """Whether the two images show different scenes."""
    is_repeated: bool = False
    """Whether image 2 is a copy of image 1."""
    travel: Travel = Travel()


@dataclass(frozen=True, kw_only=True, slots=True)
class DriveState:
    """All that a `CameraFollower` remembers, at its working size. The arrays are never modified."""

    parts: FixedParts
    exposure: Exposure | None = None
    heading: Heading = field(default_factory=Heading)
    tilt: Tilt = field(default_factory=Tilt)
    belief: speed.Belief = field(default_factory=speed.Belief)
    repeats: Repeats = field(default_factory=Repeats)
    odometry: Odometry | None = None
    """The last pair, whose depths the next pair compares with its own."""

    @property
    def is_standing(self) -> bool:
        """Whether the camera is known to stand."""
        return self.belief.below(STANDING_M_S) > CERTAIN

    def speed_within(self, std_frac: float) -> speed.Estimate | None:
        """Return the speed of a moving camera, if it is known with this relative standard deviation."""
        found = self.belief.estimate()
        is_known = found.share > CERTAIN and found.std_m_s < STD_ALLOWANCE_M_S + std_frac * found.speed_m_s
        return found if is_known and self.belief.below(STANDING_M_S) < 1 - CERTAIN else None


def update_state(
    state: DriveState, pair: GrayPair, duration_s: float | None, height_m: float
) -> tuple[DriveState, Step]:
    """Update the state with a pair that is no cut."""
    step_s, change = duration_s or ASSUMED_STEP_S, measure_change(*pair.grays)
    if is_repeat(state.repeats, pair.grays, change, pair.tracks, state.is_standing):
        return replace(state, repeats=state.repeats.repeat(step_s)), Step(Hints(), is_repeated=True)
    distance_m = _rough_distance_m(state, step_s)
    heading = observe_heading(state.heading, pair, step_s, distance_m, state.is_standing)
    state, measured = update_speed(replace(state, heading=heading), pair, step_s, height_m)
    state = replace(state, repeats=state.repeats.advance(change, step_s, state.belief.duration_s))
    state, road = find_road(state, measured, height_m)
    state = _update_fixed_parts(state, pair, measured, road)
    return state, Step(
        _hints(state, pair, measured, road), travel=_travel(state, measured, duration_s is not None)
    )


def update_speed(
    state: DriveState, pair: GrayPair, step_s: float, height_m: float
) -> tuple[DriveState, Measurements]:
    """Measure a pair, carry the belief to it, and weigh the belief with the measurements."""
    slow, heading = state.belief.below(SLOW_M_S), state.heading
    prior = Prior(heading.direction, heading.std, _rough_distance_m(state, step_s), may_reverse=slow > 0.05)
    measured = measure_pair(pair, prior, state.tilt, state.exposure, slow > CERTAIN, height_m)
    ratio = (
        distance_ratio(state.odometry, measured.odometry) if state.odometry and measured.odometry else None
    )
    evidence = weigh_distances(measured, height_m, step_s, state.belief.below(DRAG_M_S) > CERTAIN)
    predicted = speed.predict(state.belief, step_s, state.repeats.frozen_s, ratio)
    belief = speed.update(predicted, height_m * LEVELS, evidence)
    heading = heading.facing(measured.odometry)
    return replace(state, heading=heading, belief=belief, odometry=measured.odometry), measured


def _update_fixed_parts(
    state: DriveState, pair: GrayPair, measured: Measurements, road: RoadMotion | None
) -> DriveState:
    # In a slow drive, distant buildings stay as sharp in the mean image as the hood does.
    if not (road or measured.odometry) or state.belief.below(SLOW_M_S) > 0.5:
        return state
    exposure, parts = learn_fixed_parts(state.exposure, state.parts, pair.grays, measured.camera, road)
    return replace(state, exposure=exposure, parts=parts)


def _hints(state: DriveState, pair: GrayPair, measured: Measurements, road: RoadMotion | None) -> Hints:
    veiled = None
    if road and state.exposure:
        veiled = find_veiled_road(state.parts, state.exposure, pair.grays[0], road)
    is_still = state.is_standing and bool(np.trace(measured.still.rotation) > 3 - ROCKING**2)
    return Hints(road=road, veiled=veiled, is_standing=is_still)


def _rough_distance_m(state: DriveState, step_s: float) -> float:
    known = state.speed_within(MAX_ROAD_STD_FRAC)
    return step_s * (max(known.speed_m_s, 1.0) if known else USUAL_M_S)


def find_road(
    state: DriveState, measured: Measurements, height_m: float
) -> tuple[DriveState, RoadMotion | None]:
    """Correct the road's tilt with the pair's patches, and return the road that the speed gives."""
    known, duration_s = state.speed_within(MAX_ROAD_STD_FRAC), state.belief.duration_s
    if known is None or measured.road is None:
        return state, None
    level = known.speed_m_s * duration_s / height_m
    tilt = state.tilt.corrected(measured.road, level, duration_s)
    return replace(state, tilt=tilt), road_motion(measured.camera, tilt, level)


def _travel(state: DriveState, measured: Measurements, is_timed: bool) -> Travel:
    """Report what is known about a pair's motion."""
    seconds, known = state.belief.duration_s, state.speed_within(MAX_STD_FRAC)
    duration_s = seconds * state.repeats.stretch if is_timed else None
    if state.is_standing:
        std_m = STANDING_M_S / 2 * seconds
        return Travel(camera=measured.still, distance_m=0.0, distance_std_m=std_m, duration_s=duration_s)
    if known is None:
        is_driving = measured.odometry is not None or state.speed_within(MAX_ROAD_STD_FRAC) is not None
        return Travel(camera=measured.camera if is_driving else None, duration_s=duration_s)
    distance_m = known.speed_m_s * seconds
    std_m = float(np.hypot(known.std_m_s, known.speed_m_s * state.tilt.distance_std)) * seconds
    return Travel(camera=measured.camera, distance_m=distance_m, distance_std_m=std_m, duration_s=duration_s)
