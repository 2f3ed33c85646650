"""What the preceding frames of a drive tell about the next pair: its fixed parts and its road."""

from collections.abc import Iterable
from dataclasses import dataclass, replace
from itertools import islice
from typing import NamedTuple

import cv2
import numpy as np

from semraft.data.frames import FramePair
from semraft.data.frames.scene_change import is_scene_change
from semraft.drive.lanes import assume_odometry, find_marks
from semraft.drive.mounting import (
    Exposure,
    Mounting,
    Region,
    add_agreement,
    expose,
    find_mounting,
    find_veiled_road,
)
from semraft.drive.odometry import Gray, Odometry, Tracks, fit_odometry, speed_ratio, track_corners
from semraft.drive.road import MEMORY, NO_EVIDENCE, RoadEvidence, fit_road
from semraft.drive.travel import Travel
from semraft.geometry.lens import CAMERA_HEIGHT_M, centered_intrinsics
from semraft.geometry.sizes import Matrix, resize
from semraft.geometry.types import Hints
from semraft.sample import Image

WARM_UP_PAIRS = 30
"""The number of pairs from which `learn_mounting` learns enough."""
WORKING_PIXELS = 130_000
"""Larger frames are reduced to this size, which all thresholds in pixels assume."""
MIN_SIDE_PX = 48
CUT_FRAC = 0.25
"""A pair is tested for a cut if at most this fraction of its corners is found again."""
FIXED_EVERY = 8
"""The fixed parts are searched for in one of this many pairs, and in the first pairs."""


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
    odometry: Odometry | None = None
    road: RoadEvidence = NO_EVIDENCE
    pace: float = 1.0
    """The speed of the last pair relative to that of the first."""
    driving: float = 0.0
    """The number of pairs in which the camera drove, with less weight on earlier ones."""


class Drive:
    """Learns the mounting of a camera and the motion of the road from consecutive pairs.

    It uses past frames only, and its time and memory for a pair are constant.

    Args:
        fixed: Pixels that are known to be fixed to the camera. Those that are found are added to them.
        intrinsics: The camera matrix, if it is known.
        state: The `state` of another drive to continue from, or the result of `learn_mounting`.
    """

    def __init__(
        self,
        fixed: Region | None = None,
        intrinsics: Matrix | None = None,
        state: DriveState | None = None,
        height_m: float = CAMERA_HEIGHT_M,
    ) -> None:
        self.height_m = height_m
        self._given = Hints(fixed=fixed, intrinsics=intrinsics)
        self.state = state

    def observe(
        self, image1: Image, image2: Image, follows: bool = True, duration_s: float | None = None
    ) -> Step:
        """Learn from the next pair, and return its hints. Without `follows`, it comes after a gap."""
        full = image1.shape[:2]
        shrink = max((full[0] * full[1] / WORKING_PIXELS) ** 0.5, 1)
        size = round(full[0] / shrink), round(full[1] / shrink)
        if min(size) < MIN_SIDE_PX:
            return Step(self._given, is_repeated=np.array_equal(image1, image2))
        grays = [resize(cv2.cvtColor(image, cv2.COLOR_RGB2GRAY), size) for image in (image1, image2)]
        given = self._given.resized(full, size)
        blank = DriveState(mounting=Mounting(np.zeros(size, bool), *np.zeros((2, *size), np.float32)))
        state = blank if self.state is None or self.state.mounting.fixed.shape != size else self.state
        if not follows:
            state = _after_gap(state, grays[0]) or blank
        ignored = state.mounting.fixed if given.fixed is None else state.mounting.fixed | given.fixed
        is_repeated = cv2.norm(grays[0], grays[1], cv2.NORM_INF) <= 2
        tracks = track_corners(grays[0], grays[1], ignored)
        is_cut = len(tracks.starts) <= CUT_FRAC * tracks.tried and is_scene_change(image1, image2)
        hints = Hints()
        if is_cut:
            state = _after_gap(state, grays[1]) or blank
        elif not is_repeated:
            intrinsics = centered_intrinsics(size) if given.intrinsics is None else given.intrinsics
            state, hints = _learn(state, grays, tracks, intrinsics, ignored)
        self.state = state
        fixed = state.mounting.fixed
        hints = replace(hints, fixed=fixed if fixed.any() else None).resized(size, full)
        if self._given.fixed is not None:
            hints = replace(hints, fixed=self._given.fixed | (False if hints.fixed is None else hints.fixed))
        travel = Travel(duration_s=duration_s)
        if hints.road is not None:
            distance_m = self.height_m * float(np.linalg.norm(hints.road.plane))
            travel = replace(
                travel, camera=hints.road.camera, distance_m=distance_m, distance_std_m=0.05 * distance_m
            )
        return Step(replace(hints, intrinsics=self._given.intrinsics), is_cut, is_repeated, travel)


def learn_mounting(
    pairs: Iterable[FramePair],
    fixed: Region | None = None,
    intrinsics: Matrix | None = None,
    height_m: float = CAMERA_HEIGHT_M,
) -> DriveState | None:
    """Look ahead at the first pairs of a clip, up to a cut, and return the state to start the clip with."""
    drive, state = Drive(fixed, intrinsics, None, height_m), None
    for pair in islice(pairs, WARM_UP_PAIRS):
        if drive.observe(pair.image1, pair.image2, True, pair.duration_s).is_cut:
            break
        state = drive.state
    if state is None or state.odometry is None or state.exposure is None or state.exposure.frames < 3:
        return None
    return replace(
        state,
        mounting=find_mounting(state.exposure, state.odometry.camera, state.mounting),
        odometry=replace(state.odometry, points=np.zeros((0, 2)), nearness=np.zeros(0)),
        road=state.road.rescaled(1 / state.pace, keep=0.5),
        driving=state.driving / 2,
    )


def _learn(
    state: DriveState, grays: list[Gray], tracks: Tracks, intrinsics: Matrix, ignored: Region
) -> tuple[DriveState, Hints]:
    """Update the state with a pair. A camera that does not drive teaches nothing about its mounting."""
    odometry = fit_odometry(tracks, ignored.shape, intrinsics, state.odometry, state.driving > 3)
    exposure = expose(state.exposure or expose(None, grays[0]), grays[1])
    changes = [cv2.GaussianBlur(gray - exposure.recent, (5, 5), 1) for gray in grays]
    hidden, ratio = np.where(ignored, np.float32(np.nan), np.float32(0)), 1.0
    if odometry is not None:
        ratio = speed_ratio(state.odometry, odometry, tracks) if state.odometry else 1.0
        road, evidence = fit_road([one + hidden for one in changes], odometry, state.road.rescaled(ratio))
    else:
        road, evidence = None, replace(state.road.rescaled(1.0, keep=MEMORY), misses=state.road.misses + 1)
        if (odometry := assume_odometry(tracks, grays, intrinsics, state.odometry)) is not None:
            marks = [find_marks(gray) + hidden for gray in grays]
            road, evidence = fit_road(marks, odometry, state.road, is_assumed=True)
        if road is None or odometry is None:
            return replace(state, road=evidence, driving=MEMORY * state.driving), Hints()
    if road is not None:
        exposure = replace(exposure, agreement=add_agreement(exposure, grays, road))
    mounting = state.mounting
    if exposure.frames > 2 and (exposure.frames < 5 or exposure.frames % FIXED_EVERY == 0):
        mounting = find_mounting(exposure, odometry.camera, mounting)
    pace = float(np.clip(state.pace * ratio, 0.01, 100))
    state = DriveState(
        mounting=mounting,
        exposure=exposure,
        odometry=odometry,
        road=evidence,
        pace=pace,
        driving=MEMORY * state.driving + 1,
    )
    return state, Hints(
        road=road, veiled=None if road is None else find_veiled_road(mounting, changes[0], road)
    )


def _after_gap(state: DriveState, gray: Gray) -> DriveState | None:
    """Forget the speed, or return None if the fixed parts are no longer in their place."""
    if state.exposure is None or not state.mounting.fixed.any():
        return None
    old, new = (
        cv2.Sobel(image, cv2.CV_32F, 0, 1)[state.mounting.fixed] for image in (state.exposure.gray, gray)
    )
    similarity = old @ new / (np.linalg.norm(old) * np.linalg.norm(new) + 1)
    road = replace(NO_EVIDENCE, tilts=state.road.tilts)
    return replace(state, road=road, odometry=None, driving=0.0) if similarity > 0.5 else None
