"""The state of a camera over a drive, its mounting and its speed, and what it tells about each pair."""

from collections.abc import Iterable
from dataclasses import dataclass, field, replace
from itertools import islice
from typing import NamedTuple

import cv2
import numpy as np

from semraft.data.frames import FramePair
from semraft.data.frames.scene_change import is_scene_change
from semraft.drive import speed
from semraft.drive.clock import ASSUMED_STEP_S, Clock, is_repeat, measure_change
from semraft.drive.corners import Gray, View, track_corners
from semraft.drive.heading import Heading, observe_heading
from semraft.drive.measurements import DRAG_M_S, Sight, measure_pair, weigh_distances
from semraft.drive.mounting import Exposure, Mounting, Region, find_veiled_road, learn_fixed_parts
from semraft.drive.odometry import Odometry, Prior, distance_ratio
from semraft.drive.road import LEVELS, Tilt, road_motion
from semraft.drive.travel import Travel
from semraft.geometry.lens import CAMERA_HEIGHT_M, centered_intrinsics
from semraft.geometry.sizes import Matrix, reduced_size, resize, resize_mask, scaling
from semraft.geometry.types import Hints, RoadMotion
from semraft.sample import Image

ENOUGH_PAIRS, WARM_UP_PAIRS = 30, 90
"""The number of pairs that `learn_mounting` reads if they show the speed, and the most that it reads."""
WORKING_PIXELS = 130_000
"""Larger frames are reduced to this size, which all thresholds in pixels assume."""
MIN_SIDE_PX = 48
CUT_FRAC = 0.25
"""A pair is tested for a cut if at most this fraction of its corners is found again."""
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
    """All that a `Drive` remembers, at its working size. The arrays are never modified."""

    mounting: Mounting
    exposure: Exposure | None = None
    heading: Heading = field(default_factory=Heading)
    tilt: Tilt = field(default_factory=Tilt)
    belief: speed.Belief = field(default_factory=speed.Belief)
    clock: Clock = field(default_factory=Clock)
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


class Drive:
    """Follows the state of a camera through consecutive pairs.

    It uses past frames only, and its time and memory for a pair are constant.

    Args:
        fixed: Pixels that are known to be fixed to the camera. Those that are found are added to them.
        intrinsics: The camera matrix, if it is known.
        state: The `state` of another drive to continue from.
        height_m: The camera's height above the road, which is the scale of all distances.
    """

    def __init__(
        self,
        fixed: Region | None = None,
        intrinsics: Matrix | None = None,
        state: DriveState | None = None,
        height_m: float = CAMERA_HEIGHT_M,
    ) -> None:
        self._given = Hints(fixed=fixed, intrinsics=intrinsics)
        self.state, self.height_m = state, height_m

    def observe(
        self, image1: Image, image2: Image, follows: bool = True, duration_s: float | None = None
    ) -> Step:
        """Learn from the next pair, and report on it. Without `follows`, it comes after a gap."""
        if min(image1.shape[:2]) < MIN_SIDE_PX:
            return Step(self._given, is_repeated=np.array_equal(image1, image2))
        full, grays = image1.shape[:2], _reduce(image1, image2)
        state = (
            self.state
            if self.state and self.state.mounting.fixed.shape == grays[0].shape
            else _blank(grays[0].shape)
        )
        state = state if follows else _after_gap(state, grays[0], is_cut=False)
        view = _view(state, grays, self._given, full)
        if _is_cut(view, image1, image2):
            self.state, step = _after_gap(state, grays[1], is_cut=True), Step(Hints(), is_cut=True)
        else:
            self.state, step = _update(state, view, duration_s, self.height_m)
        return self._at_full_size(step, self.state.mounting.fixed, full)

    def _at_full_size(self, step: Step, fixed: Region, full: tuple[int, ...]) -> Step:
        hints = replace(step.hints, fixed=fixed if fixed.any() else None).resized(fixed.shape, full)
        if self._given.fixed is not None:
            hints = replace(hints, fixed=self._given.fixed | (False if hints.fixed is None else hints.fixed))
        camera = step.travel.camera and step.travel.camera.warped(scaling(fixed.shape, full))
        return step._replace(
            hints=replace(hints, intrinsics=self._given.intrinsics),
            travel=replace(step.travel, camera=camera),
        )


def learn_mounting(
    pairs: Iterable[FramePair],
    fixed: Region | None = None,
    intrinsics: Matrix | None = None,
    height_m: float = CAMERA_HEIGHT_M,
) -> DriveState | None:
    """Look ahead at the first pairs of a clip, up to a cut, and return the state to start the clip with.

    One pass learns the mounting. A second one follows the speed back from the last pair to the first.
    """
    given, state, views = Hints(fixed=fixed, intrinsics=intrinsics), None, []
    for pair in islice(pairs, WARM_UP_PAIRS):
        if min(pair.image1.shape[:2]) < MIN_SIDE_PX:
            break
        grays = _reduce(pair.image1, pair.image2)
        state = state or _blank(grays[0].shape)
        if grays[0].shape != state.mounting.fixed.shape:
            break
        view = _view(state, grays, given, pair.image1.shape[:2])
        if _is_cut(view, pair.image1, pair.image2):
            break
        state, step = _update(state, view, pair.duration_s, height_m)
        views.append((view, pair.duration_s))
        if len(views) >= ENOUGH_PAIRS and step.travel.distance_m is not None:
            break
    if state is None:
        return None
    back = replace(state, belief=speed.Belief(), clock=replace(state.clock, frozen_s=0.0))
    for view, duration_s in reversed(views):
        back = replace(back, odometry=None, heading=state.heading)
        back, _ = _update(back, view, duration_s, height_m, is_mounting_known=True)
    return replace(back, odometry=None, clock=replace(state.clock, frozen_s=0.0, change=back.clock.change))


def _view(state: DriveState, grays: list[Gray], given: Hints, full: tuple[int, ...]) -> View:
    """Track the corners of a pair that was reduced from the height and width `full`."""
    ignored = state.mounting.fixed
    if given.fixed is not None:
        ignored = ignored | resize_mask(given.fixed, ignored.shape)
    intrinsics = centered_intrinsics(full) if given.intrinsics is None else given.intrinsics
    return View(grays, ignored, scaling(full, ignored.shape) @ intrinsics, track_corners(*grays, ignored))


def _is_cut(view: View, image1: Image, image2: Image) -> bool:
    return len(view.tracks.starts) <= CUT_FRAC * view.tracks.tried and is_scene_change(image1, image2)


def _update(
    state: DriveState, view: View, duration_s: float | None, height_m: float, is_mounting_known: bool = False
) -> tuple[DriveState, Step]:
    """Update the state with a pair that is no cut."""
    step_s, change, heading = duration_s or ASSUMED_STEP_S, measure_change(*view.grays), state.heading
    if is_repeat(state.clock, view.grays, change, view.tracks, state.is_standing):
        return replace(state, clock=state.clock.repeat(step_s)), Step(Hints(), is_repeated=True)
    distance_m = _rough_distance_m(state, step_s)
    if not is_mounting_known:
        heading = observe_heading(heading, view, step_s, distance_m, state.is_standing)
    prior = Prior(heading.direction, heading.std, distance_m, state.belief.below(SLOW_M_S) > 0.05)
    sight = measure_pair(
        view, prior, state.tilt, state.exposure, state.belief.below(SLOW_M_S) > CERTAIN, height_m
    )
    ratio = state.odometry and sight.odometry and distance_ratio(state.odometry, sight.odometry)
    belief = speed.predict(state.belief, step_s, state.clock.frozen_s, ratio)
    evidence = weigh_distances(sight, height_m, step_s, state.belief.below(DRAG_M_S) > CERTAIN)
    belief = speed.update(belief, height_m * LEVELS, evidence)
    clock = state.clock.advance(change, step_s, belief.duration_s)
    state = replace(
        state, heading=heading.facing(sight.odometry), belief=belief, clock=clock, odometry=sight.odometry
    )
    state, road = _find_road(state, sight, height_m)
    # In a slow drive, distant buildings stay as sharp in the mean image as the hood does.
    if not is_mounting_known and (road or sight.odometry) and belief.below(SLOW_M_S) < 0.5:
        exposure, mounting = learn_fixed_parts(state.exposure, state.mounting, view.grays, sight.camera, road)
        state = replace(state, exposure=exposure, mounting=mounting)
    veiled = road and state.exposure and find_veiled_road(state.mounting, state.exposure, view.grays[0], road)
    is_still = state.is_standing and bool(np.trace(sight.still.rotation) > 3 - ROCKING**2)
    hints = Hints(road=road, veiled=veiled, is_standing=is_still)
    return state, Step(hints, travel=_travel(state, sight, duration_s is not None))


def _rough_distance_m(state: DriveState, step_s: float) -> float:
    known = state.speed_within(MAX_ROAD_STD_FRAC)
    return step_s * (max(known.speed_m_s, 1.0) if known else USUAL_M_S)


def _find_road(state: DriveState, sight: Sight, height_m: float) -> tuple[DriveState, RoadMotion | None]:
    """Correct the road's tilt with the pair's patches, and return the road that the speed gives."""
    known, duration_s = state.speed_within(MAX_ROAD_STD_FRAC), state.belief.duration_s
    if known is None or sight.road is None:
        return state, None
    level = known.speed_m_s * duration_s / height_m
    tilt = state.tilt.corrected(sight.road, level, duration_s)
    return replace(state, tilt=tilt), road_motion(sight.camera, tilt, level)


def _travel(state: DriveState, sight: Sight, is_timed: bool) -> Travel:
    """Report what is known about a pair's motion."""
    seconds, known = state.belief.duration_s, state.speed_within(MAX_STD_FRAC)
    duration_s = seconds * state.clock.stretch if is_timed else None
    if state.is_standing:
        return Travel(
            camera=sight.still,
            distance_m=0.0,
            distance_std_m=STANDING_M_S / 2 * seconds,
            duration_s=duration_s,
        )
    if known is None:
        is_driving = sight.odometry is not None or state.speed_within(MAX_ROAD_STD_FRAC) is not None
        return Travel(camera=sight.camera if is_driving else None, duration_s=duration_s)
    return Travel(
        camera=sight.camera,
        distance_m=known.speed_m_s * seconds,
        distance_std_m=float(np.hypot(known.std_m_s, known.speed_m_s * state.tilt.distance_std)) * seconds,
        duration_s=duration_s,
    )


def _reduce(*images: Image) -> list[Gray]:
    size = reduced_size(images[0].shape, WORKING_PIXELS, MIN_SIDE_PX)
    return [resize(cv2.cvtColor(image, cv2.COLOR_RGB2GRAY), size) for image in images]


def _blank(size: tuple[int, ...]) -> DriveState:
    return DriveState(mounting=Mounting(np.zeros(size, bool), *np.zeros((2, *size), np.float32)))


def _after_gap(state: DriveState, gray: Gray, is_cut: bool) -> DriveState:
    """Forget the speed. Keep the mounting only if nothing suggests another camera."""
    is_same = not is_cut
    if state.exposure is not None and state.mounting.fixed.any():
        old, new = (
            cv2.Sobel(image, cv2.CV_32F, 0, 1)[state.mounting.fixed] for image in (state.exposure.gray, gray)
        )
        is_same = old @ new / (np.linalg.norm(old) * np.linalg.norm(new) + 1) > 0.5
    return (
        replace(state, belief=speed.Belief(), clock=Clock(), odometry=None) if is_same else _blank(gray.shape)
    )
