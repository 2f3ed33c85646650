"""The speed of a video whose frames are unevenly spaced, although its timestamps are regular."""

import numpy as np
import pytest
from benchmarks.results.real_pairs import read_video
from benchmarks.tools.conditions import compress_video

from semraft.video.drive.camera import speed
from semraft.video.drive.camera.cadence import Cadence
from tests.helpers import REAL_DATA, needs_real_data
from tests.unit.video.drive.known_speeds import DISTANCES_M, follow


def count(spans, speed_m_s=10.0, cadence=None):
    cadence = cadence or Cadence()
    for span in spans:
        cadence = cadence.advance(span, speed_m_s)
    return cadence


def test_occasional_long_pairs_have_lost_frames_and_recurring_ones_are_resampled():
    dropped = count([*9 * [1], 2, *9 * [1], 3, 1])
    assert dropped.mean_span == 1
    np.testing.assert_array_equal(dropped.odds, speed.SPAN_ODDS)
    assert count(20 * [1, 2, 1, 1]).mean_span == pytest.approx(30 / 24, rel=0.01)


def test_a_jump_of_the_speed_forgets_the_steps_and_a_crawl_adds_none():
    uneven = count(5 * [1, 2])
    assert count([1], 20.0, uneven).mean_span == 1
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
    assert belief.estimate().speed_m_s * cadence.mean_span == pytest.approx(6, rel=0.05)


def test_a_scattering_ratio_is_no_evidence_for_a_low_speed():
    even = speed.predict(speed.Belief(), 1 / 15, 0.0, None)
    below = [speed.predict(even, 1 / 15, 0.0, (log_ratio, 0.01)).below(8) for log_ratio in (0.0, -0.15)]
    assert below[1] == pytest.approx(below[0], abs=0.05)


@needs_real_data
@pytest.mark.extended
@pytest.mark.parametrize(("name", "steps"), [("city", (1, 2, 2, 3, 2)), ("gentle_bend", (1, 1, 1, 2))])
def test_a_resampled_dashcam_has_the_speed_of_its_original(name, steps):
    frames, rate = read_video(REAL_DATA / f"dashcams/{name}.mp4", 30, 71)
    numbers = np.r_[0, np.cumsum(np.resize(steps, 20))]
    even = np.median([step.travel.speed_m_s for step in follow(frames[: numbers[-1] + 1], rate)])
    resampled = compress_video([frames[number] for number in numbers], 16)
    speeds = np.array([step.travel.speed_m_s for step in follow(resampled, rate / np.mean(steps))], float)
    assert np.count_nonzero(np.abs(speeds / even - 1) < 0.15) >= 17
