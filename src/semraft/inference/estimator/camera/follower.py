"""Tracking of the ego-motion through consecutive pairs, cuts and gaps."""

from collections.abc import Iterable
from dataclasses import dataclass, replace
from itertools import chain, islice

import cv2
import numpy as np

from semraft.data.frames import FramePair
from semraft.data.frames.scene_change import is_in_margin, is_scene_change
from semraft.inference.estimator.camera import speed
from semraft.inference.estimator.camera.cadence import Cadence
from semraft.inference.estimator.camera.credibility import Credibility
from semraft.inference.estimator.camera.fixed_parts import FixedParts
from semraft.inference.estimator.camera.repeats import ASSUMED_STEP_S, SAME_LEVELS, Repeats, measure_change
from semraft.inference.estimator.camera.scenery import WINDOW_S, Scenery
from semraft.inference.estimator.camera.state import (
    DriveState,
    Step,
    find_road,
    suggest_road,
    update_speed,
    update_state,
)
from semraft.inference.estimator.hints import Hints
from semraft.inference.estimator.imaging.levels import Levels, standardize
from semraft.inference.estimator.scene.correspondence.corners import (
    MIN_SIDE_PX,
    WORKING_PIXELS,
    GrayPair,
    track_corners,
)
from semraft.inference.estimator.scene.correspondence.matching import Gray
from semraft.inference.lens.pinhole import Pinhole
from semraft.inference.lens.rectification import Rectifier
from semraft.sample import Image
from semraft.sample.geometry.bars import mark_bars
from semraft.sample.geometry.derived import to_gray
from semraft.sample.geometry.lens import CAMERA_HEIGHT_M, centered_intrinsics
from semraft.sample.geometry.matrix import Matrix
from semraft.sample.geometry.sizes import reduced_size, resize_mask, scaling, shrink
from semraft.sample.geometry.types import Region

type SeenPair = tuple[GrayPair, float, Scenery]
"""A pair of the look ahead, with the time of the repeats before it and the scenery after it."""

ENOUGH_PAIRS = 30
"""The number of pairs that `warm_up` reads if they determine the speed."""
WARM_UP_PAIRS = 90
"""The maximum number of pairs that `warm_up` reads."""
CUT_FRAC = 0.25
"""A pair is tested for a cut if at most this fraction of its corners is found again."""
BLANK_STEP_LEVELS = 32
"""A blank frame next to one with this range of gray levels is a cut, and not the end of a fade."""


@dataclass
class CameraFollower:
    """Tracks the state of a camera through consecutive pairs.

    It uses past frames only, and its time and memory for a pair are constant.

    Attributes:
        fixed: Pixels that are known to be fixed to the camera. Those that are found are added to them.
        intrinsics: The camera matrix, if it is known.
        state: What the pairs so far have shown. Another follower can continue from it.
        height_m: The camera's height above the road, which is the scale of all distances.
        max_side: The longer side at which pairs are solved. It also limits the working size here.
        rectifier: The rectifier that has made the images, if the camera has a distortion.
        levels: The levels of the next frames.
    """

    fixed: Region | None = None
    intrinsics: Matrix | None = None
    state: DriveState | None = None
    height_m: float = CAMERA_HEIGHT_M
    max_side: int | None = None
    rectifier: Rectifier | None = None
    levels: Levels = Levels()

    @classmethod
    def of(
        cls, pinhole: Pinhole, state: DriveState | None = None, max_side: int | None = None
    ) -> CameraFollower:
        """Return a follower of the camera's motion in a pinhole's images."""
        hints = pinhole.hints
        return cls(hints.fixed, hints.intrinsics, state, pinhole.camera.height_m, max_side, pinhole.rectifier)

    def working_size(self, full_size: tuple[int, ...]) -> tuple[int, int]:
        """Return the height and width at which images of this size are followed."""
        pixels: float = WORKING_PIXELS
        if self.max_side is not None and self.max_side < max(full_size):
            pixels = (0.75 * self.max_side) ** 2 * min(full_size) / max(full_size)
        return reduced_size(full_size, np.clip(pixels, WORKING_PIXELS / 2, WORKING_PIXELS), MIN_SIDE_PX)

    def observe(
        self, image1: Image, image2: Image, follows: bool = True, duration_s: float | None = None
    ) -> Step:
        """Update the state with the next pair and return its estimates. `follows` is False after a gap."""
        size = image1.shape[:2]
        if min(size) < MIN_SIDE_PX:
            stated_hints = Hints(fixed=self.fixed, intrinsics=self.intrinsics)
            return Step(stated_hints, is_repeated=np.array_equal(image1, image2))
        state, pair = self._track(image1, image2, follows, duration_s)
        if _has_one_blank_frame(pair) or _is_cut(pair, image1, image2):
            self.state = _reset_after_gap(state, pair.grays[1], is_cut=True)
            step = Step(Hints(), is_cut=True)
        else:
            self.state, step = update_state(state, pair)

        fixed = self.state.parts.fixed
        hints = replace(step.hints, fixed=fixed if fixed.any() else None).resized(fixed.shape, size)
        if self.fixed is not None:
            hints = replace(hints, fixed=self.fixed | (False if hints.fixed is None else hints.fixed))
        travel = step.travel.resized(fixed.shape, size)
        if duration_s is None:
            travel = replace(travel, duration_s=None)
        return step._replace(hints=replace(hints, intrinsics=self.intrinsics), travel=travel, tracked=pair)

    def observe_alone(self, image1: Image, image2: Image) -> Step:
        """Return the estimates of a pair that is no part of a drive. It has at most a likely road."""
        hints = Hints(fixed=self.fixed, intrinsics=self.intrinsics)
        size = image1.shape[:2]
        if min(size) < MIN_SIDE_PX:
            return Step(hints, is_scene_change(image1, image2, self.fixed))
        state, pair = self._track(image1, image2, follows=True, duration_s=None)
        if _is_cut(pair, image1, image2):
            return Step(hints, is_cut=True)
        road = suggest_road(state, pair)
        return Step(replace(hints, likely_road=road and road.warped(scaling(pair.ignored.shape, size))))

    def warm_up(self, pairs: Iterable[FramePair], earlier: Iterable[FramePair] = ()) -> None:
        """Look ahead at the first pairs of a clip, up to a cut, and set the state to start the clip with.

        A forward pass estimates the heading and the fixed parts. A backward pass propagates the speed to the
        first pair. The `earlier` pairs, which lead up to the first, are read only if too few pairs follow,
        or if these leave the heading in dispute.
        """
        pairs = iter(pairs)
        first_pairs = list(islice(pairs, 1))
        tracked_pairs = self._look_ahead(chain(first_pairs, pairs))
        belief = speed.Belief()
        is_disputed = self.state is not None and self.state.heading.is_disputed
        if (
            tracked_pairs
            and (len(tracked_pairs) < ENOUGH_PAIRS or is_disputed)
            and (state := self._observe_earlier_pairs(first_pairs[0], earlier)) is not None
        ):
            for at, (pair, frozen_s, _) in enumerate(tracked_pairs):
                state, _ = update_state(state, pair)
                tracked_pairs[at] = pair, frozen_s, state.scenery
            self.state = state
            belief = state.belief
        if self.state is None:
            return
        cadence = Cadence()
        if self.state.cadence.is_resampled:  # A new filter would miss the first uneven steps again.
            belief = self.state.belief
            cadence = self.state.cadence.rewind(len(tracked_pairs))
        backward_state = replace(self.state, belief=belief, odometry=None, cadence=cadence)
        sceneries = _share_first_state(tracked_pairs)
        for (pair, frozen_s, _), scenery in zip(tracked_pairs[::-1], sceneries[::-1], strict=True):
            backward_state = replace(backward_state, repeats=Repeats(frozen_s=frozen_s), scenery=scenery)
            backward_state, _ = find_road(*update_speed(backward_state, pair, is_backward=True))
        # The clip may begin with a repeat, which is recognized by the change of the pairs around it.
        change = measure_change(*tracked_pairs[0][0].grays) if tracked_pairs else 0.0
        repeats = replace(self.state.repeats, frozen_s=0.0, change=change)
        cadence = backward_state.cadence.rewind(len(tracked_pairs))
        scenery = replace(backward_state.scenery, age_s=0.0, frames=())
        self.state = replace(backward_state, odometry=None, repeats=repeats, cadence=cadence, scenery=scenery)

    def _look_ahead(self, pairs: Iterable[FramePair]) -> list[SeenPair]:
        """Learn from pairs until the speed is known."""
        self.state = None
        tracked_pairs = []
        for frame_pair in islice(pairs, WARM_UP_PAIRS):
            images = frame_pair.image1, frame_pair.image2
            if min(images[0].shape[:2]) < MIN_SIDE_PX:
                break
            previous_state, pair = self._track(*images, True, frame_pair.duration_s)
            is_resized = self.state is not None and self.state.parts.fixed.shape != pair.ignored.shape
            if is_resized or _has_one_blank_frame(pair) or _is_cut(pair, *images):
                break
            self.state, step = update_state(previous_state, pair)
            if not step.is_repeated:
                tracked_pairs.append((pair, previous_state.repeats.frozen_s, self.state.scenery))
            is_known = step.travel.distance_m and not self.state.heading.is_disputed
            if len(tracked_pairs) >= ENOUGH_PAIRS and (is_known or step.travel.distance_m == 0):
                break
        return tracked_pairs

    def _observe_earlier_pairs(self, first_pair: FramePair, pairs: Iterable[FramePair]) -> DriveState | None:
        """Return the state after some pairs, unless a gap separates them from the first pair of a clip."""
        follower = replace(self, state=None)
        next_name = None
        for pair in pairs:
            follower.observe(pair.image1, pair.image2, pair.name == next_name, pair.duration_s)
            next_name = pair.name2
        return follower.state if next_name == first_pair.name else None

    def _track(
        self, image1: Image, image2: Image, follows: bool, duration_s: float | None
    ) -> tuple[DriveState, GrayPair]:
        """Return the state that a pair starts from, and the reduced pair with its tracked corners."""
        full_size = image1.shape[:2]
        size = self.working_size(full_size)
        levels = self.levels.without_amplified_artifacts()
        grays = [standardize(shrink(to_gray(image), size), levels) for image in (image1, image2)]

        state = self.state
        if state is None or state.parts.fixed.shape != size:
            state = _initial_state(size)
        if not follows:
            state = _reset_after_gap(state, grays[0], is_cut=False)
        stated = mark_bars(image1, image2, self.fixed)
        ignored = state.parts.fixed | (False if stated is None else resize_mask(stated, size))
        intrinsics = centered_intrinsics(full_size) if self.intrinsics is None else self.intrinsics
        tracks = track_corners(grays[0], grays[1], ignored)
        step_s = duration_s or ASSUMED_STEP_S
        reduced_intrinsics = scaling(full_size, size) @ intrinsics
        return state, GrayPair(
            grays,
            ignored,
            reduced_intrinsics,
            tracks,
            step_s,
            self.height_m,
            rectifier=self.rectifier,
            levels=self.levels,
        )


def _share_first_state(pairs: list[SeenPair]) -> list[Scenery]:
    """Return the scenery of each pair. The first state that shows holds for the half second before it."""
    sceneries = [scenery for *_, scenery in pairs]
    times_s = np.cumsum([pair.step_s + frozen_s for pair, frozen_s, _ in pairs])
    for at, scenery in enumerate(sceneries[: np.searchsorted(times_s, 1.5 * WINDOW_S)]):
        if scenery.state != "unknown":
            return at * [scenery] + sceneries[at:]
    return sceneries


def _has_one_blank_frame(pair: GrayPair) -> bool:
    """Return whether the picture vanishes or returns. Such a pair shows nothing of the drive."""
    lower, higher = sorted(np.ptp(gray[len(gray) // 4 : -len(gray) // 4]) for gray in pair.grays)
    return bool(lower <= SAME_LEVELS and higher > BLANK_STEP_LEVELS)


def _is_cut(gray_pair: GrayPair, image1: Image, image2: Image) -> bool:
    tracks = gray_pair.tracks
    is_still = np.linalg.norm(tracks.ends - tracks.starts, axis=1) < 1  # A cut shifts text a little.
    text_corners = np.count_nonzero(is_still & is_in_margin(tracks.starts[:, 1], len(gray_pair.ignored)))
    if len(tracks.starts) - text_corners > CUT_FRAC * (tracks.tried - text_corners):
        return False
    return is_scene_change(image1, image2, gray_pair.ignored)


def _initial_state(size: tuple[int, ...]) -> DriveState:
    return DriveState(parts=FixedParts(np.zeros(size, bool), *np.zeros((2, *size), np.float32)))


def _reset_after_gap(state: DriveState, gray: Gray, is_cut: bool) -> DriveState:
    """Reset the speed. Keep the heading and the fixed parts only if the camera seems to be the same."""
    is_same_camera = not is_cut
    if state.exposure is not None and state.parts.fixed.any():
        old_dy, new_dy = (
            cv2.Sobel(image, cv2.CV_32F, 0, 1)[state.parts.fixed] for image in (state.exposure.gray, gray)
        )
        is_same_camera = old_dy @ new_dy / (np.linalg.norm(old_dy) * np.linalg.norm(new_dy) + 1) > 0.5
    scenery = Scenery(direction=None if is_cut else state.scenery.direction)
    reset_state = replace(state, belief=speed.Belief(), repeats=Repeats(), odometry=None, scenery=scenery)
    return replace(reset_state, credibility=Credibility()) if is_same_camera else _initial_state(gray.shape)
