"""Tests of the camera's speed and path, on synthetic drives with exact ground truth and on real clips."""

import io
from itertools import islice, pairwise
from types import SimpleNamespace

import av
import cv2
import numpy as np
import pytest
from benchmarks.tools.footage import Footage, Motion, drive

from semraft.inference.estimator.camera import speed
from semraft.inference.estimator.camera.credibility import Credibility
from semraft.inference.estimator.camera.follower import CameraFollower
from semraft.inference.estimator.camera.repeats import Repeats
from semraft.inference.estimator.camera.road import LEVELS
from semraft.inference.estimator.drive_numba import match_patches, trace_path
from tests.helpers import REAL_DATA, needs_real_data
from tests.unit.inference.estimator.known_speeds import believe, film, follow, follow_film


@pytest.mark.slow
@pytest.mark.parametrize("kind", ["turn", "hill"])
def test_the_speed_the_rotation_and_the_direction_are_those_of_the_drive(kind):
    for step, pair in zip(follow_film(kind), film(kind)[0], strict=True):
        travel, distance_m = step.travel, np.linalg.norm(pair.translation_m)
        assert abs(travel.speed_m_s - 10 * distance_m) < 3 * travel.speed_std_m_s < 2.5 * distance_m
        assert np.linalg.norm(cv2.Rodrigues(travel.camera.rotation @ pair.rotation.T)[0]) < 0.005
        assert travel.camera.translation @ pair.translation_m / distance_m > 0.998


@pytest.mark.extended
def test_a_car_that_brakes_comes_to_stand():
    speeds = [step.travel.speed_m_s for step in follow_film("stop")]
    assert speeds[:8] == pytest.approx(3.8 - 0.4 * np.arange(8), abs=0.5)
    assert speeds[-3:] == [None, None, 0]  # The stop needs half a second.


@pytest.mark.extended
def test_a_camera_that_measures_no_road_notices_a_start(monkeypatch):
    follower = CameraFollower()
    for images in pairwise(film("stop")[1]):
        follower.observe(*images, True, 0.1)
    monkeypatch.setattr("semraft.inference.estimator.camera.measurements.MIN_FORWARD_COSINE", 2)
    steps = [follower.observe(*images, True, 0.1) for images in pairwise(film("stop")[1][::-1])]
    assert steps[3].travel.distance_m == 0
    assert steps[-1].travel.distance_m != 0


@pytest.mark.extended
def test_drops_on_the_windshield_are_no_evidence_that_the_camera_stands():
    drops = np.full((180, 320, 3), 140, np.uint8)
    rng = np.random.default_rng(0)
    for x, y in rng.integers(0, (320, 180), (400, 2)).tolist():
        cv2.circle(drops, (x, y), 2, (70, 70, 70), -1)
    frames = [(drops + rng.normal(0, 2, drops.shape)).astype(np.uint8) for _ in range(6)]
    assert [step.travel.distance_m for step in follow(frames, 30)] == 5 * [None]
    assert all(step.travel.distance_m != 0 for step in follow_film("drops", rate=20))


@pytest.mark.extended
def test_without_times_the_distance_is_known_and_the_speed_is_not():
    travel = follow_film("turn", rate=None)[-1].travel
    assert travel.distance_m == pytest.approx(0.8, rel=0.1)
    assert (travel.speed_m_s, travel.speed_std_m_s, travel.duration_s) == (None, None, None)


@pytest.mark.extended
def test_frames_that_were_dropped_or_repeated_before_lossy_encoding_leave_the_speed_alone():
    numbers = [0, 1, 2, 3, 4, 6, 7, 8, 8, 10, 11, 12]
    with av.open(file := io.BytesIO(), "w", "mp4") as video:
        # x264's output depends on its threads, and with AVX-512 it differs from run to run. In frames this
        # small, a CRF above 21 hides some repeats and gaps.
        options = {"crf": "18", "g": "4", "threads": "1", "x264-params": "asm=0"}
        stream = video.add_stream("libx264", 10, options)
        stream.codec_context.height, stream.codec_context.width = 180, 320
        for number in numbers:
            video.mux(stream.encode(av.VideoFrame.from_ndarray(film("turn")[1][number], format="rgb24")))
        video.mux(stream.encode(None))
    with av.open(io.BytesIO(file.getvalue())) as video:
        steps = follow_film("turn", [frame.to_ndarray(format="rgb24") for frame in video.decode(video=0)])
    assert [step.is_repeated for step in steps] == (np.diff(numbers) == 0).tolist()
    durations_s = [step.travel.duration_s or 0 for step in steps]
    np.testing.assert_allclose(durations_s, np.diff(numbers) / 10)
    assert [step.travel.speed_m_s for step in steps if not step.is_repeated] == pytest.approx(
        10 * [8], rel=0.15
    )


def test_a_padded_rate_stretches_the_time_of_the_other_pairs():
    repeats = Repeats()
    for number in range(300):
        repeats = repeats.repeat(1 / 30) if number % 6 == 5 else repeats.advance(20.0, 1 / 30, 1 / 30)
    assert repeats.stretch == pytest.approx(30 / 25, rel=0.01)


def test_a_few_misread_pairs_do_not_move_the_speed_but_lasting_evidence_does():
    steady = believe(10 * [20])
    assert believe(4 * [6], steady).estimate().speed_m_s == pytest.approx(20, rel=0.03)
    assert believe(30 * [6], steady).estimate().speed_m_s == pytest.approx(6, rel=0.05)


@pytest.mark.parametrize(
    ("speed_m_s", "unknown_s", "is_credible"),
    [(6, 0.1, False), (6, 3, True), (12, 0, True), (24, 0, True), (50, 0, True)],
)
def test_the_slower_side_of_an_impossible_jump_has_no_speed(speed_m_s, unknown_s, is_credible):
    before = Credibility(speed_m_s=25).without_speed(unknown_s)
    after = before.with_speed(SimpleNamespace(evidence=np.zeros(len(LEVELS))), speed_m_s, 0.5, 1 / 30, True)
    assert after.allows_speed == is_credible


def test_a_speed_before_a_drive_has_shown_contradicts_no_later_one():
    measured = SimpleNamespace(evidence=np.zeros(len(LEVELS)))
    before = Credibility().with_speed(measured, 30, 1.5, 0.1, has_driven=False)
    assert before.with_speed(measured, 16, 0.8, 0.1, has_driven=True).allows_speed


@pytest.mark.extended
def test_a_short_drive_with_few_corners_has_its_speed():
    pairs = list(drive(1, 3, (96, 160), "val", frames=5, footage=Footage(motion=Motion(speed=12.0))))
    frames = [pairs[0].sample.image1, *(pair.sample.image2 for pair in pairs)]
    steps = follow(
        frames, Footage().frames_per_s, pairs[0].intrinsics, 1 / np.linalg.norm(pairs[0].road_plane)
    )
    assert [step.travel.speed_m_s for step in steps] == pytest.approx(4 * [12], rel=0.15)


def test_the_uncertainty_grows_while_the_road_shows_nothing():
    steady = believe(10 * [20])
    before, after = steady.estimate(), believe(120 * [None], steady).estimate()
    assert after.speed_m_s == pytest.approx(20, rel=0.05)
    assert after.std_m_s == pytest.approx(np.hypot(before.std_m_s, 2 * speed.DRIFT), rel=0.25)


def test_the_patches_costs_equal_a_slow_reference():
    rng = np.random.default_rng(0)
    image, patches = (rng.normal(0, 9, shape).astype(np.float32) for shape in ((30, 40), (2, 3, 5)))
    far = np.stack([*rng.uniform(8, 20, (2, 2, 3, 5)), np.ones((2, 3, 5))]).astype(np.float32)
    dips, epipole, levels = (
        np.float32(rng.uniform(0.1, 0.3, (2, 3, 5))),
        np.float32([20, 9, 1]),
        np.float32([0, 1, 2]),
    )
    match_patches(image, patches, far, dips, epipole, levels, 0.0, costs := np.empty((2, 3), np.float32))
    for at, level in enumerate(levels):
        points = far + level * dips * epipole[:, None, None, None]
        (x, y), (left, top) = (points[:2] / points[2]) % 1, (points[:2] / points[2]).astype(int)
        seen = sum(
            image[top + j, left + i] * np.abs(1 - i - x) * np.abs(1 - j - y) for i in (0, 1) for j in (0, 1)
        )
        own, other, difference = (one.var(axis=2).mean(axis=1) for one in (patches, seen, patches - seen))
        np.testing.assert_allclose(costs[:, at], difference * 2 * own / (own + other), rtol=1e-3)


def test_the_traced_path_is_the_best_of_all_paths():
    gains, costs = np.random.default_rng(0).normal(size=(4, 5)).astype(np.float32), np.float32([0, 0.3, 0.9])
    trace_path(gains, costs, path := np.empty(5, np.int64))
    penalties = np.r_[costs, np.inf]
    best = max(
        np.ndindex(*5 * [4]),
        key=lambda rows: gains[rows, range(5)].sum() - penalties[np.abs(np.diff(rows))].sum(),
    )
    assert tuple(path) == best


@needs_real_data
@pytest.mark.extended
@pytest.mark.parametrize(
    ("name", "first", "speeds_m_s"),
    [
        ("city", 225, (5, 8)),
        ("reflections", 220, (22, 40)),
        ("reflections", 398, (18, 32)),
        ("night", 0, (22, 34)),
        ("night", 300, (18, 30)),
        ("rain", 0, None),
    ],
)
def test_real_dashcams_get_a_steady_speed_or_none(name, first, speeds_m_s):
    with av.open(str(REAL_DATA / f"dashcams/{name}.mp4")) as video:
        frames = [one.to_ndarray(format="rgb24") for one in islice(video.decode(video=0), first, first + 46)]
    speeds = np.array([step.travel.speed_m_s for step in follow(frames, 30)], float)
    assert not (speeds == 0).any()
    if speeds_m_s is not None:
        assert speeds_m_s[0] < speeds.min() <= speeds.max() < speeds_m_s[1]
        assert np.abs(speeds[15:] - speeds[:-15]).max() < 9.81 / 2
