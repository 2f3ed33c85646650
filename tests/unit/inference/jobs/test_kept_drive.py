"""A drive keeps what it knows when its lens changes, and a short range learns from the frames around it."""

import numpy as np
import pytest
from benchmarks.results.drives import to_pairs
from benchmarks.results.real_pairs import read_video
from benchmarks.tools.assumed_scale import trusting_assumed_camera

import semraft
from semraft.data.frames import Cut
from semraft.inference.estimator.camera.follower import CameraFollower
from semraft.inference.lens.bending import with_bending
from semraft.inference.lens.live_lens import LiveLens
from semraft.storage.table_rows import read_table
from tests.helpers import REAL_DATA, needs_real_data
from tests.unit.inference.corridor import corridor
from tests.unit.inference.jobs.drives import write_folder

pytestmark = pytest.mark.extended
HOOD = np.s_[-20:, 60:-60]


def film_with_hood():
    return [
        np.vstack([frame[:-28], np.full_like(frame[-28:], 240)]) for frame in corridor("clean", 17).frames
    ]


@trusting_assumed_camera()
def test_a_stream_keeps_its_speed_and_its_hood_when_it_finds_a_lens(monkeypatch):
    stream = semraft.Stream(semraft.load(), fast=True, frames_per_s=20)
    *frames, last = film_with_hood()
    *_, before = map(stream.push, frames)
    monkeypatch.setattr(LiveLens, "observe", lambda lens, *_: with_bending(lens.assumed, 6))
    after = stream.push(last)
    assert after.scene.lens is not None
    assert after.speed_m_s == pytest.approx(before.speed_m_s, rel=0.1)
    assert not after.flow[HOOD].any()


@pytest.mark.parametrize("first", [pytest.param(0, marks=pytest.mark.slow), 15])
@trusting_assumed_camera()
def test_one_pair_at_either_end_of_a_folder_has_its_speed_and_its_hood(tmp_path, first):
    folder = write_folder(tmp_path / "in", film_with_hood())
    options = {"formats": ["npy", "pairs"], "fast": True, "frames_per_s": 20, "camera_height": 1.5}
    semraft.predict_files(semraft.load(), folder, tmp_path / "out", cut=Cut(first, first + 1), **options)
    (row,) = read_table(tmp_path / "out/in_pairs.csv")
    assert float(row["speed_m_s"]) == pytest.approx(10, rel=0.1)
    assert not np.load(next(tmp_path.glob("out/*.npy")))[HOOD].any()


def test_a_warm_up_takes_nothing_across_a_gap():
    pairs = to_pairs(film_with_hood(), 20)
    alone, after_gap = CameraFollower(), CameraFollower()
    alone.warm_up(pairs[-2:])
    after_gap.warm_up(pairs[-2:], pairs[:8])
    np.testing.assert_array_equal(after_gap.state.belief.probabilities, alone.state.belief.probabilities)


def resting_frac(flow):
    return np.mean(flow[230:280, 160:480, 1] < 1)


@needs_real_data
def test_a_short_range_has_a_moving_lane_behind_reflections(tmp_path):
    video = REAL_DATA / "dashcams/reflections.mp4"
    semraft.predict_files(semraft.load(), video, tmp_path, cut=Cut(100, 105), fast=True, formats=["npy"])
    assert np.mean([resting_frac(np.load(file)) for file in tmp_path.glob("*.npy")]) < 0.1


@needs_real_data
@trusting_assumed_camera()
def test_a_real_stream_keeps_its_lane_when_it_finds_its_lens():
    frames, _ = read_video(REAL_DATA / "dashcams/reflections.mp4", 64, 99)
    results = list(map(semraft.Stream(semraft.load(), fast=True, frames_per_s=30).push, frames))[29:]
    assert [one.scene.lens is None for one in (results[0], results[-1])] == [True, False]
    assert all(one.speed_m_s and resting_frac(one.flow) < 0.1 for one in results)
