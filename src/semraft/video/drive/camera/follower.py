"""Tracking of the ego-motion through consecutive pairs, cuts and gaps."""

from collections.abc import Iterable
from dataclasses import replace
from itertools import islice

import cv2
import numpy as np

from semraft.data.frames import FramePair
from semraft.data.frames.scene_change import is_in_margin, is_scene_change
from semraft.geometry.derived import to_gray
from semraft.geometry.lens import CAMERA_HEIGHT_M, centered_intrinsics
from semraft.geometry.sizes import Matrix, reduced_size, resize_mask, scaling, shrink
from semraft.geometry.types import Hints, Region
from semraft.inference.scene.corners import MIN_SIDE_PX, WORKING_PIXELS, GrayPair, track_corners
from semraft.inference.scene.matching import Gray
from semraft.sample import Image
from semraft.video.drive.camera import speed
from semraft.video.drive.camera.fixed_parts import FixedParts
from semraft.video.drive.camera.repeats import ASSUMED_STEP_S, Repeats, measure_change
from semraft.video.drive.camera.state import DriveState, Step, find_road, update_speed, update_state

ENOUGH_PAIRS = 30
"""The number of pairs that `warm_up` reads if they determine the speed."""
WARM_UP_PAIRS = 90
"""The maximum number of pairs that `warm_up` reads."""
CUT_FRAC = 0.25
"""A pair is tested for a cut if at most this fraction of its corners is found again."""


class CameraFollower:
    """Tracks the state of a camera through consecutive pairs.

    It uses past frames only, and its time and memory for a pair are constant.

    Args:
        fixed: Pixels that are known to be fixed to the camera. Those that are found are added to them.
        intrinsics: The camera matrix, if it is known.
        state: The `state` of another drive to continue from.
        height_m: The camera's height above the road, which is the scale of all distances.
        max_side: The longer side at which pairs are solved. It also limits the working size here.
    """

    def __init__(
        self,
        fixed: Region | None = None,
        intrinsics: Matrix | None = None,
        state: DriveState | None = None,
        height_m: float = CAMERA_HEIGHT_M,
        max_side: int | None = None,
    ) -> None:
        self._given = Hints(fixed=fixed, intrinsics=intrinsics)
        self.state = state
        self.height_m = height_m
        self._max_side = max_side

    def observe(
        self, image1: Image, image2: Image, follows: bool = True, duration_s: float | None = None
    ) -> Step:
        """Update the state with the next pair and return its estimates. `follows` is False after a gap."""
        if min(image1.shape[:2]) < MIN_SIDE_PX:
            return Step(self._given, is_repeated=np.array_equal(image1, image2))
        full = image1.shape[:2]
        grays = _reduce(image1, image2, max_side=self._max_side)
        state = self.state
        if state is None or state.parts.fixed.shape != grays[0].shape:
            state = _blank(grays[0].shape)
        if not follows:
            state = _after_gap(state, grays[0], is_cut=False)
        gray_pair = _track(state, grays, self._given, full)
        if _is_cut(gray_pair, image1, image2):
            self.state = _after_gap(state, grays[1], is_cut=True)
            step = Step(Hints(), is_cut=True)
        else:
            self.state, step = update_state(state, gray_pair, duration_s, self.height_m)
        return self._at_full_size(step, self.state.parts.fixed, full)

    def _at_full_size(self, step: Step, fixed: Region, full: tuple[int, ...]) -> Step:
        hints = replace(step.hints, fixed=fixed if fixed.any() else None).resized(fixed.shape, full)
        if self._given.fixed is not None:
            found = False if hints.fixed is None else hints.fixed
            hints = replace(hints, fixed=self._given.fixed | found)
        hints = replace(hints, intrinsics=self._given.intrinsics)
        return step._replace(hints=hints, travel=step.travel.resized(fixed.shape, full))


def warm_up(
    pairs: Iterable[FramePair],
    fixed: Region | None = None,
    intrinsics: Matrix | None = None,
    height_m: float = CAMERA_HEIGHT_M,
    max_side: int | None = None,
) -> DriveState | None:
    """Look ahead at the first pairs of a clip, up to a cut, and return the state to start the clip with.

    A forward pass estimates the heading and the fixed parts. A backward pass propagates the speed to the
    first pair.
    """
    given = Hints(fixed=fixed, intrinsics=intrinsics)
    state = None
    seen = []
    for pair in islice(pairs, WARM_UP_PAIRS):
        if min(pair.image1.shape[:2]) < MIN_SIDE_PX:
            break
        grays = _reduce(pair.image1, pair.image2, max_side=max_side)
        if state is None:
            state = _blank(grays[0].shape)
        if grays[0].shape != state.parts.fixed.shape:
            break
        gray_pair = _track(state, grays, given, pair.image1.shape[:2])
        if _is_cut(gray_pair, pair.image1, pair.image2):
            break
        frozen_s = state.repeats.frozen_s
        state, step = update_state(state, gray_pair, pair.duration_s, height_m)
        if not step.is_repeated:
            seen.append((gray_pair, pair.duration_s or ASSUMED_STEP_S, frozen_s))
        if len(seen) >= ENOUGH_PAIRS and step.travel.distance_m is not None:
            break
    if state is None:
        return None
    back = replace(state, belief=speed.Belief())
    for gray_pair, step_s, frozen_s in reversed(seen):
        back = replace(back, odometry=None, repeats=Repeats(frozen_s=frozen_s))
        back, _ = find_road(*update_speed(back, gray_pair, step_s, height_m), height_m)
    # The clip may begin with a repeat, which is recognized by the change of the pairs around it.
    change = measure_change(*seen[0][0].grays) if seen else 0.0
    return replace(back, odometry=None, repeats=replace(state.repeats, frozen_s=0.0, change=change))


def _track(state: DriveState, grays: list[Gray], given: Hints, full: tuple[int, ...]) -> GrayPair:
    """Track the corners of a pair that was reduced from the height and width `full`."""
    ignored = state.parts.fixed
    if given.fixed is not None:
        ignored = ignored | resize_mask(given.fixed, ignored.shape)
    intrinsics = centered_intrinsics(full) if given.intrinsics is None else given.intrinsics
    tracks = track_corners(grays[0], grays[1], ignored)
    return GrayPair(grays, ignored, scaling(full, ignored.shape) @ intrinsics, tracks)


def _is_cut(gray_pair: GrayPair, image1: Image, image2: Image) -> bool:
    tracks = gray_pair.tracks
    is_near = np.linalg.norm(tracks.ends - tracks.starts, axis=1) < 1  # A cut shifts text a little.
    overlaid = np.count_nonzero(is_near & is_in_margin(tracks.starts[:, 1], len(gray_pair.ignored)))
    if len(tracks.starts) - overlaid > CUT_FRAC * (tracks.tried - overlaid):
        return False
    return is_scene_change(image1, image2, gray_pair.ignored)


def _reduce(*images: Image, max_side: int | None) -> list[Gray]:
    short, long = sorted(images[0].shape[:2])
    pixels: float = WORKING_PIXELS
    if max_side is not None and max_side < long:
        pixels = (0.75 * max_side) ** 2 * short / long
    size = reduced_size(images[0].shape, np.clip(pixels, WORKING_PIXELS / 2, WORKING_PIXELS), MIN_SIDE_PX)
    return [shrink(to_gray(image), size) for image in images]


def _blank(size: tuple[int, ...]) -> DriveState:
    return DriveState(parts=FixedParts(np.zeros(size, bool), *np.zeros((2, *size), np.float32)))


def _after_gap(state: DriveState, gray: Gray, is_cut: bool) -> DriveState:
    """Reset the speed. Keep the heading and the fixed parts only if the camera seems to be the same."""
    is_same = not is_cut
    if state.exposure is not None and state.parts.fixed.any():
        old, new = (
            cv2.Sobel(image, cv2.CV_32F, 0, 1)[state.parts.fixed] for image in (state.exposure.gray, gray)
        )
        is_same = old @ new / (np.linalg.norm(old) * np.linalg.norm(new) + 1) > 0.5
    kept = replace(state, belief=speed.Belief(), repeats=Repeats(), odometry=None)
    return kept if is_same else _blank(gray.shape)
