"""The search for a hood in the first pairs of a drive, and in changing light."""

from dataclasses import replace
from itertools import pairwise

import cv2
import numpy as np
import pytest
from benchmarks.results.real_pairs import read_video

from semraft.inference.estimator.camera.exposure import expose
from semraft.inference.estimator.camera.fixed_parts import KEPT_SEARCHES, FixedParts, find_fixed_parts
from semraft.inference.estimator.camera.follower import CameraFollower
from semraft.inference.estimator.scene.picture.quality import measure_picture
from semraft.sample.geometry.lens import centered_intrinsics
from semraft.sample.geometry.types import CameraMotion
from tests.helpers import REAL_DATA, needs_real_data
from tests.unit.inference.estimator.dashcam import SIZE

Y, X = np.indices(SIZE)
ARC = 140 + ((X - 160) / 50) ** 2
CAMERA = CameraMotion(centered_intrinsics(SIZE), np.eye(3), np.array([0, 0, -1.0]))
NOTHING = FixedParts(np.zeros(SIZE, bool), *np.zeros((2, *SIZE), np.float32))
BLANK = np.full(SIZE, 100, np.uint8)
FAR_MARK = (np.abs(X - 160) < 6) & (Y > 95) & (Y < 115)
LONG_MARK = (np.abs(X - 160) < 6) & (Y > 95)


def draw_hood(outline, paint=60):
    return cv2.GaussianBlur(np.where(outline < Y, paint, 100).astype(np.uint8), (0, 0), 1)


def search(grays, road=FAR_MARK, before=NOTHING):
    exposure = None
    for gray in grays:
        exposure = expose(exposure, gray)
    return find_fixed_parts(replace(exposure, agreement=np.float32(0.2) * road), CAMERA, before)


def has_hood(parts):
    return bool(parts.fixed[165:, 20:300].all() and not parts.fixed[:115].any())


def test_a_tall_dashboard_is_found_in_the_first_frames():
    assert has_hood(search(4 * [draw_hood(ARC - 14)]))


def test_a_tall_outline_above_a_hood_waits_for_more_frames():
    fixed = search(4 * [draw_hood(ARC + 14, 50) // 2 + draw_hood(ARC - 16, 80) // 2]).fixed
    assert fixed[170, 160]
    assert not fixed[135, 160]


def test_an_outline_that_spans_the_image_may_have_gaps_and_corners():
    outline = 145 + np.abs(X % 80 - 40) / 4
    is_gap = np.abs(X % 107 - 53) < 15
    faded = cv2.GaussianBlur(draw_hood(outline), (0, 0), 1e-3, sigmaY=25)
    assert has_hood(search(16 * [np.where(is_gap, faded, draw_hood(outline))]))


def test_a_hood_that_turns_from_brighter_to_darker_than_the_road_is_found():
    assert has_hood(search(12 * [draw_hood(ARC, 130)] + 12 * [draw_hood(ARC, 70)]))


def test_a_small_leak_of_a_textured_road_is_no_lane_mark():
    is_leak = (np.abs(X - 160) < 6) & (Y < 155)
    assert has_hood(search(16 * [draw_hood(ARC)], (Y > 95) & ((Y < ARC) | is_leak)))


def test_an_early_hood_outlasts_a_miss_unless_a_lane_mark_shows_in_it():
    early = search(4 * [draw_hood(ARC)])
    assert has_hood(search(6 * [BLANK], FAR_MARK, early))
    assert not search(6 * [BLANK], LONG_MARK, early).fixed.any()


def follow_clip(name, first, is_mirrored=False):
    """Return the hints of a stream's first twelve pairs."""
    frames, rate = read_video(REAL_DATA / f"dashcams/{name}.mp4", first, first + 13)
    frames = [cv2.flip(frame, 1) if is_mirrored else frame for frame in frames]
    follower = CameraFollower(levels=measure_picture(*frames[:2]))
    return [follower.observe(*images, True, 1 / rate).hints for images in pairwise(frames)]


@needs_real_data
@pytest.mark.extended
@pytest.mark.parametrize(("first", "is_mirrored"), [(20, False), (30, True), (40, False)])
def test_a_dark_dashboard_is_fixed_from_the_sixth_pair_of_a_stream(first, is_mirrored):
    for hints in follow_clip("freeway", first, is_mirrored)[5:]:
        assert hints.fixed is not None
        assert hints.fixed[395:].mean() > 0.9
        assert not hints.fixed[240:340].any()


@needs_real_data
@pytest.mark.extended
@pytest.mark.parametrize(("name", "first"), [("night", 100), ("hills", 30)])
def test_a_dark_road_and_a_shadow_are_no_hood(name, first):
    for hints in follow_clip(name, first):
        assert hints.fixed is None or not hints.fixed[len(hints.fixed) // 2 : -40, 80:-80].any()


def test_a_part_stays_found_until_its_outline_is_gone():
    wiper = (np.abs(X - 80) < 30) & (np.abs(Y - 150) < 8)
    parts = FixedParts(wiper, NOTHING.reflection, wiper.astype(np.float32))
    resting = cv2.GaussianBlur(np.where(wiper, 160, 100).astype(np.uint8), (0, 0), 1)
    for gray, is_kept in ((resting, True), (BLANK, False)):
        for _ in range(KEPT_SEARCHES + 1):
            parts = search(20 * [gray], before=parts)
        assert parts.fixed[150, 80] == is_kept
