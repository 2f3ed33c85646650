"""The speed of a video whose frames are unevenly spaced, although its timestamps are regular."""

import warnings
from itertools import pairwise

import cv2
import numpy as np
import pytest
from benchmarks.results.real_pairs import read_video
from benchmarks.tools.conditions import compress_video

import semraft
from semraft.inference.estimator.camera import speed
from semraft.inference.estimator.camera.cadence import Cadence
from semraft.inference.estimator.camera.follower import CameraFollower
from semraft.inference.estimator.camera.state import Step
from semraft.inference.estimator.hints import Hints
from semraft.inference.estimator.imaging.levels import Levels
from semraft.inference.stream.speed_notice import SpeedNotice
from tests.helpers import REAL_DATA, needs_real_data
from tests.unit.inference.estimator.known_speeds import DISTANCES_M, follow


def count(spans, speed_m_s=10.0, cadence=None):
    cadence = cadence or Cadence()
    for span in spans:
        cadence = cadence.advance(span, speed_m_s)
    return cadence


def test_occasional_long_pairs_have_lost_frames_and_recurring_ones_are_resampled():
    dropped = count([*9 * [1], 2, *9 * [1], 3, 1])
    assert dropped.interval_span == 1
    np.testing.assert_array_equal(dropped.odds, speed.SPAN_ODDS)
    assert count(20 * [1, 2, 1, 1]).interval_span == pytest.approx(30 / 24, rel=0.01)


def spans_without(lost, frames=60):
    return np.diff([number for number in range(frames) if number not in lost])


@pytest.mark.parametrize(
    "lost",
    [
        (20, 23, 26, 29),
        (3, 6, 9, 12),
        (15, 19, 23, 27, 31, 35),
        (5, 7, 16, 17, 22, 31, 34, 41),
        (8, 19, 27, 38),
    ],
)
def test_a_burst_of_lost_frames_and_scattered_ones_never_change_an_interval(lost):
    spans = spans_without(lost)
    assert {count(spans[:end]).interval_span for end in range(len(spans))} == {1}


@pytest.mark.parametrize("ratio", [30 / 28, 30 / 25, 30 / 24, 30 / 23, 25 / 18, 30 / 20, 50 / 30, 1.8])
def test_any_change_of_the_frame_rate_is_a_regular_pattern(ratio):
    cadence = count(np.diff(np.floor(ratio * np.arange(80) + 0.01)))
    assert cadence.is_resampled
    assert cadence.interval_span == pytest.approx(ratio, rel=0.02)


def test_a_pattern_outlasts_a_missed_step_but_not_its_end():
    assert count([*6 * [1, 1, 2], 1, 1, 1, *3 * [1, 1, 2]]).is_resampled
    assert not count([*4 * [1, 1, 2], *5 * [1]]).is_resampled


def test_a_warm_up_keeps_its_verdict_while_its_pairs_are_seen_again():
    burst = spans_without((4, 8, 12, 16), 35)
    assert count(burst[:13]).is_resampled
    assert not count(burst[:13], cadence=count(burst[::-1]).rewind(len(burst))).is_resampled
    assert count([1], cadence=count(8 * [2, 1, 1]).rewind(24)).interval_span == pytest.approx(4 / 3)


def test_a_changed_frame_rate_is_reported_once():
    notice = SpeedNotice()
    resampled = Step(Hints(), is_resampled=True)
    notice.observe("a", Step(Hints()), Levels())
    with pytest.warns(semraft.SemraftWarning, match="pair b .*frame rate"):
        notice.observe("b", resampled, Levels())
    with warnings.catch_warnings(action="error"):
        notice.observe("c", resampled, Levels())


def test_a_jump_of_the_speed_forgets_the_steps_and_a_crawl_adds_none():
    uneven = count(5 * [1, 2])
    assert count([1], 20.0, uneven).interval_span == 1
    assert count(9 * [3], 1.0, uneven) is uneven


@pytest.mark.parametrize("steps", [(1, 2, 2, 3, 2), (1, 1, 1, 2), (2, 3), (1, 3)])
def test_the_filter_finds_the_distance_of_each_pair_and_the_mean_speed(steps):
    belief = speed.Belief()
    cadence = Cadence()
    distances_m = np.resize(steps, 20) * 0.4 / np.mean(steps)
    for at, distance_m in enumerate(distances_m):
        ratio = (np.log(distance_m / distances_m[at - 1]), 0.02) if at else None
        peak = 5 * np.exp(-50 * (DISTANCES_M / distance_m - 1) ** 2)
        belief = speed.update(speed.predict(belief, 1 / 15, 0.0, ratio, cadence.odds), DISTANCES_M, peak)
        cadence = cadence.advance(15 * belief.duration_s, belief.estimate().speed_m_s)
    assert belief.estimate().speed_m_s * belief.duration_s == pytest.approx(distances_m[-1], rel=0.05)
    assert belief.estimate().speed_m_s * cadence.interval_span == pytest.approx(6, rel=0.05)


def test_a_scattering_ratio_is_no_evidence_for_a_low_speed():
    even = speed.predict(speed.Belief(), 1 / 15, 0.0, None)
    below = [speed.predict(even, 1 / 15, 0.0, (log_ratio, 0.01)).below(8) for log_ratio in (0.0, -0.15)]
    assert below[1] == pytest.approx(below[0], abs=0.05)


@needs_real_data
@pytest.mark.extended
@pytest.mark.parametrize(
    ("name", "steps"), [("city", (1, 2, 2, 3, 2)), ("gentle_bend", (1, 1, 1, 2)), ("city", (1, 2))]
)
def test_a_resampled_dashcam_has_the_speed_of_its_original(name, steps):
    frames, rate = read_video(REAL_DATA / f"dashcams/{name}.mp4", 30, 71)
    numbers = np.r_[0, np.cumsum(np.resize(steps, 20))]
    even = np.median([step.travel.speed_m_s for step in follow(frames[: numbers[-1] + 1], rate)])
    resampled = compress_video([frames[number] for number in numbers], 16)
    followed = follow(resampled, rate / np.mean(steps))
    assert followed[0].is_resampled
    speeds = np.array([step.travel.speed_m_s for step in followed], float)
    assert np.count_nonzero(np.abs(speeds / even - 1) < 0.15) >= 17


@needs_real_data
@pytest.mark.extended
@pytest.mark.parametrize("is_job", [False, True])
def test_four_lost_frames_keep_the_speed_relative_to_gps(is_job):
    drive = REAL_DATA / "kitti_raw/2011_09_26/2011_09_26_drive_0013_sync"
    kept = [number for number in range(42) if number not in (20, 23, 26, 29)]
    files, records = (sorted((drive / name / "data").iterdir()) for name in ("image_02", "oxts"))
    frames = [cv2.pyrDown(semraft.read_image(files[number])) for number in kept]
    intrinsics = np.array([[360.75, 0, 304.5], [0, 360.75, 86.3], [0, 0, 1]])
    if is_job:
        steps = follow(frames, 9.65, intrinsics, 1.65)
    else:
        follower = CameraFollower(intrinsics=intrinsics, height_m=1.65)
        steps = [follower.observe(*images, True, 1 / 9.65) for images in pairwise(frames)]
    gps_m_s = [np.loadtxt(records[number])[8] for number in kept[:-1]]
    ratios = np.array([step.travel.speed_m_s for step in steps], float) / gps_m_s
    assert np.median(ratios[27:]) == pytest.approx(np.median(ratios[5:19]), rel=0.05)
    assert np.median(ratios[5:19]) == pytest.approx(1, abs=0.08)
    assert not any(step.is_resampled for step in steps)
