"""Tests of what a drive learns from its frames, on synthetic drives with exact ground truth."""

from dataclasses import replace
from itertools import pairwise

import cv2
import numpy as np
import pytest

from semraft.data.frames import FramePair
from semraft.inference.estimator.camera.agreement import adopt_travel
from semraft.inference.estimator.camera.depth import _carry_forward, use_known_depth
from semraft.inference.estimator.camera.exposure import expose
from semraft.inference.estimator.camera.fixed_parts import KEPT_SEARCHES, FixedParts, find_fixed_parts
from semraft.inference.estimator.camera.follower import CameraFollower
from semraft.inference.estimator.camera.road import road_homography
from semraft.inference.estimator.camera.travel import Travel, metric_depth
from semraft.inference.estimator.tracking.marks import confirm_moving
from semraft.sample.geometry.lens import centered_intrinsics
from semraft.sample.geometry.types import CameraMotion, Scene
from tests.unit.inference.estimator.dashcam import SIZE, dark_road, film, observe

PIXELS = np.indices(SIZE, np.float32)[::-1].transpose(1, 2, 0).copy()


def to_pairs(frames):
    return [FramePair("", *images, duration_s=0.05) for images in pairwise(frames)]


def warm_up(frames):
    follower = CameraFollower()
    follower.warm_up(to_pairs(frames))
    return follower


def road_error(step, pair):
    """Return the median error of the road's flow, as a fraction of its length."""
    flow = cv2.perspectiveTransform(PIXELS, road_homography(step.hints.road)) - PIXELS
    road = pair.sample.labels1 == 0
    truth = pair.sample.flow[road]
    return np.median(np.linalg.norm(flow[road] - truth, axis=1) / np.linalg.norm(truth, axis=1))


@pytest.mark.slow
@pytest.mark.parametrize("kind", ["flat", "turning", "rear"])
def test_the_road_gets_its_motion(kind):
    pairs, frames = film(kind)
    for step, pair in list(zip(observe(frames), pairs, strict=True))[-3:]:
        assert road_error(step, pair) < 0.15


@pytest.mark.extended
def test_the_hood_the_text_and_the_bars_are_fixed_and_the_reflections_are_not():
    pairs, frames = film("flat")
    found, truth = observe(frames)[-1].hints.fixed, pairs[0].fixed
    assert found[truth].mean() > 0.97
    assert found[~truth].mean() < 0.05


def test_a_camera_without_fixed_parts_gets_none():
    assert observe(film("turning")[1])[-1].hints.fixed is None


@pytest.mark.extended
def test_a_standing_camera_learns_nothing_from_traffic():
    for step in observe(film("standing")[1]):
        assert (step.hints.road, step.hints.fixed, step.is_cut) == (None, None, False)


@pytest.mark.extended
def test_the_marks_of_a_dark_road_show_that_the_camera_drives():
    hints = observe([dark_road(0.4 * frame) for frame in range(13)], rate=30)[-1].hints
    assert np.linalg.norm(hints.road.plane) == pytest.approx(0.4, rel=0.1)
    assert hints.road.camera.focus_of_expansion == pytest.approx((170, 80), abs=4)
    assert hints.fixed is None


@pytest.mark.extended
def test_the_many_patches_of_a_reflection_do_not_outvote_the_marks():
    rng = np.random.default_rng(0)
    reflection = 30 + cv2.GaussianBlur(rng.normal(0, 30, PIXELS.shape[:2]), (0, 0), 4)[..., None]
    noise = rng.normal(0, 1, (7, *reflection.shape))
    frames = [0.4 * dark_road(0.4 * frame) + reflection + noise[frame] for frame in range(len(noise))]
    road = observe([frame.astype(np.uint8) for frame in frames], rate=30)[-1].hints.road
    assert road is not None
    assert np.linalg.norm(road.plane) == pytest.approx(0.4, rel=0.2)


@pytest.mark.extended
def test_traffic_on_a_dark_road_does_not_make_a_standing_camera_drive():
    steps = observe([dark_road(0, truck_x=200 - 12 * frame) for frame in range(12)])
    assert [step.hints.road for step in steps] == 11 * [None]


def windshield(frame):
    """Draw a road with dashes behind a mirrored dashboard, which has a smooth outline, and a watermark."""
    image = dark_road(0.4 * frame).astype(np.float32)
    x, y = PIXELS.transpose(2, 0, 1)
    image[y > 128 - ((x - 160) / 50) ** 2] += 30
    watermark = cv2.putText(np.zeros_like(image, np.uint8), "clips.net", (130, 154), 2, 0.6, (90, 90, 90), 1)
    return (image + watermark).clip(0, 255).astype(np.uint8)


@pytest.mark.extended
def test_the_lane_below_a_reflection_and_a_watermark_is_not_fixed():
    frames = [windshield(frame) for frame in range(22)]
    (step,) = observe(frames[:2], warm_up(frames))
    assert step.hints.fixed is None or step.hints.fixed[135:, 100:240].mean() < 0.02
    assert step.hints.veiled[144:154, 140:200].all()


@pytest.mark.parametrize(("width_px", "is_hood"), [(0, True), (3, True), (11, False)])
def test_an_outline_is_no_hood_if_a_solid_lane_mark_continues_below_it(width_px, is_hood):
    x, y = PIXELS.transpose(2, 0, 1)
    gray = cv2.GaussianBlur(np.where(y > 128 - ((x - 160) / 50) ** 2, 120, 80).astype(np.float32), (0, 0), 1)
    widths_px = np.where(y < 122, 11, width_px)
    is_mark = (np.abs(x - 160) < widths_px / 2) & (y > 90) & (y < 165)
    is_mark |= (width_px > 0) & (np.abs(x - 160) < 6) & (np.abs(y - 160) < 3)
    agreement = np.float32(0.2) * is_mark
    agreement[122:135] = 0  # The glare on the outline itself hides the road.
    exposure = replace(expose(None, gray.astype(np.uint8)), agreement=agreement, frames=30)
    camera = CameraMotion(centered_intrinsics(SIZE), np.eye(3), np.array([0, 0, -1.0]))
    nothing = FixedParts(np.zeros(SIZE, bool), *np.zeros((2, *SIZE), np.float32))
    assert find_fixed_parts(exposure, camera, nothing).fixed[150, 160] == is_hood


@pytest.mark.extended
def test_a_hood_outlasts_a_few_searches_that_miss_it():
    state = warm_up(film("flat")[1]).state
    gray = np.full_like(state.exposure.gray, 99)
    blank, parts, found = replace(state.exposure, gray=gray, recent=gray), state.parts, []
    for _ in range(KEPT_SEARCHES):
        parts = find_fixed_parts(
            blank, CameraMotion(film("flat")[0][0].intrinsics, np.eye(3), -state.heading.direction), parts
        )
        found.append(bool(parts.fixed[-20, 160]))
    assert found == [*(KEPT_SEARCHES - 1) * [True], False]


@pytest.mark.extended
def test_a_warm_up_serves_the_first_pair():
    pairs, frames = film("flat")
    (step,) = observe(frames[:2], warm_up(frames))
    assert road_error(step, pairs[0]) < 0.15
    assert step.hints.fixed[pairs[0].fixed].mean() > 0.95


@pytest.mark.extended
def test_dropped_and_repeated_frames_change_only_their_own_pair():
    frames = film("flat")[1]
    *_, before, repeated, single, double, after = observe([*frames[:12], *frames[11:13], *frames[14:16]])
    assert repeated.is_repeated
    assert repeated.hints.road is None
    speeds = np.array([np.linalg.norm(step.hints.road.plane) for step in (before, single, double, after)])
    assert speeds / speeds[0] == pytest.approx([1, 1, 2, 1], rel=0.15)


@pytest.mark.extended
def test_a_cut_to_another_camera_forgets_the_mounting():
    *_, before, cut, after = observe([*film("flat")[1][:9], *film("turning")[1][:2]])
    assert [step.is_cut for step in (before, cut, after)] == [False, True, False]
    assert before.hints.fixed is not None
    assert after.hints.fixed is None


@pytest.mark.extended
def test_a_drive_continues_exactly_from_its_state():
    frames, first = film("flat")[1], CameraFollower()
    observe(frames[:6], first)
    state = first.state
    expected, found = (
        observe(frames[5:9], learner)[-1].hints for learner in (first, CameraFollower(state=state))
    )
    np.testing.assert_array_equal(found.road.plane, expected.road.plane)
    np.testing.assert_array_equal(found.fixed, expected.fixed)


@pytest.mark.parametrize("size", [(8, 8), (50, 700), (64, 64), (300, 49)])
@pytest.mark.parametrize("contrast", [0, 255])
def test_blank_and_random_frames_give_only_the_given_hints(size, contrast):
    frames = np.random.default_rng(0).integers(0, contrast + 1, (4, *size, 3), np.uint8)
    for fixed in (np.eye(*size, dtype=bool), np.ones(size, bool)):
        hints = observe(frames, CameraFollower(fixed))[-1].hints
        assert hints.road is None
        np.testing.assert_array_equal(hints.fixed, fixed)


def true_scene(pair):
    distance = np.linalg.norm(pair.translation_m)
    return Scene(
        flow=pair.sample.flow,
        confidence=np.where(pair.sample.occluded1, np.float32(0.2), np.float32(0.9)),
        moving=pair.sample.moving1,
        status="driving",
        reason="",
        has_road=True,
        camera=CameraMotion(pair.intrinsics, pair.rotation, pair.translation_m / distance),
        inverse_depth=pair.inverse_depth * np.float32(distance),
        static_flow=pair.sample.flow,
    )


def with_half_depth(pair, wrong):
    truth = true_scene(pair)
    depth = np.where(wrong, truth.inverse_depth / 2, truth.inverse_depth)
    rays = np.dstack([PIXELS, np.ones(SIZE)]) @ (pair.rotation @ np.linalg.inv(pair.intrinsics)).T
    ends = (rays + depth[..., None] * truth.camera.translation) @ pair.intrinsics.T
    flow = np.where(wrong[..., None], ends[..., :2] / ends[..., 2:] - PIXELS, truth.flow).astype(np.float32)
    confidence = np.where(wrong, np.float32(0.02), truth.confidence)
    return replace(truth, flow=flow, static_flow=flow, inverse_depth=depth, confidence=confidence)


def test_depth_that_was_measured_two_pairs_ago_fills_a_hole():
    first, *later = film("turning")[0][1:4]
    nowhere = np.zeros(SIZE, bool)
    _, known = use_known_depth(
        None, true_scene(first), first.sample.image1, first.sample.image2, nowhere, nowhere
    )
    for pair in later:
        hole = (PIXELS[..., 0] > 250) & (PIXELS[..., 1] > 100) & ~pair.sample.moving1
        scene = with_half_depth(pair, hole)
        images = pair.sample.image1, pair.sample.image2
        spared, _ = use_known_depth(known, scene, *images, nowhere, ~nowhere)
        np.testing.assert_array_equal(spared.flow, scene.flow)
        corrected, known = use_known_depth(known, scene, *images, nowhere, nowhere)
    old, new = (np.linalg.norm(one.flow - pair.sample.flow, axis=2) for one in (scene, corrected))
    assert new[hole].mean() < 0.2 * old[hole].mean()
    assert new[~hole].mean() < 0.1


@pytest.mark.parametrize("shift", [-10, 10])
def test_carried_depth_keeps_the_nearest_of_the_points_that_land_together(shift):
    depth = np.full((30, 60), 0.01, np.float32)
    depth[10:20, 25:35] = 0.2
    targets = np.indices(depth.shape, np.float32)[::-1].copy()
    targets[0, 10:20, 25:35] += shift
    carried = _carry_forward(depth, np.ones_like(depth), targets).inverse_depth
    np.testing.assert_allclose(carried[12:18, 27 + shift : 33 + shift], 0.2)


def test_a_scene_takes_the_camera_of_the_drive_with_a_depth_that_fits_it():
    pair = film("turning")[0][2]
    truth, distance_m = true_scene(pair), float(np.linalg.norm(pair.translation_m))
    skewed = (0.8 * truth.inverse_depth + 1e-5 * PIXELS[..., 0]) * (truth.inverse_depth > 0)
    scene = replace(
        truth,
        camera=replace(truth.camera, rotation=np.eye(3)),
        inverse_depth=skewed,
        moving=0 * truth.moving > 0,
    )
    travel = Travel(camera=truth.camera, distance_m=distance_m, state="driving")
    adopted, road = adopt_travel(scene, travel), pair.sample.labels1 == 0
    assert adopted.camera is truth.camera
    assert (
        np.nanmedian(np.abs(metric_depth(adopted, travel.distance_m) * pair.inverse_depth - 1)[road]) < 0.03
    )
    np.testing.assert_array_equal(adopted.confidence, scene.confidence)


@pytest.mark.parametrize("status", ["driving", "standing"])
@pytest.mark.parametrize("state", ["driving", "standing", "unknown"])
def test_the_drive_decides_the_status_and_leaves_the_confidence(status, state):
    scene, travel = replace(true_scene(film("turning")[0][2]), status=status), Travel(state=state)
    assert adopt_travel(scene, travel).status == state
    assert (adopt_travel(scene, travel).inverse_depth is None) == (state != status)
    np.testing.assert_array_equal(adopt_travel(scene, travel).confidence, scene.confidence)


def test_a_region_is_moving_only_if_it_also_moved_in_the_preceding_pair():
    scene = true_scene(film("turning")[0][2])
    before, car, fence, labeled = np.zeros((4, *SIZE), bool)
    before[90:120, 20:60] = car[90:120, 70:115] = fence[90:120, 20:60] = labeled[20:40, 200:240] = True
    previous = replace(scene, moving=before, flow=np.full_like(scene.flow, (50, 0)))
    scene = replace(scene, moving=car | fence | labeled)
    found = confirm_moving(previous, scene, labeled.astype(np.int32))
    np.testing.assert_array_equal(found.moving, car | labeled)
    assert confirm_moving(replace(previous, camera=None), scene, None) is scene
