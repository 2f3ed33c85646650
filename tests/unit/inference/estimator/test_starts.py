"""The flow of a pair does not depend on where its job began, on a cut before it, or on `fast`."""

import numpy as np
import pytest
from benchmarks.results.real_pairs import read_video

import semraft
from semraft.data.frames import Cut
from tests.helpers import REAL_DATA, needs_real_data
from tests.unit.data.frames.clips import write_clip

pytestmark = [
    needs_real_data,
    pytest.mark.extended,
    pytest.mark.filterwarnings("ignore::semraft.SemraftWarning"),
]


def measure_lane(video, first, last, **options):
    """Return the flow of each pair on a patch of the lane of `reflections.mp4`, in pixels."""
    results = semraft.predict_video(semraft.load(), video, cut=Cut(first, last), **options)
    return [np.median(np.linalg.norm(result.flow[244:280, 224:416], axis=2)) for result in results]


def test_fast_keeps_the_lane_behind_reflections():
    """The default gives these pairs 15.4 to 15.9 px."""
    lane_px = measure_lane(REAL_DATA / "dashcams/reflections.mp4", 0, 8, fast=True)
    assert lane_px == pytest.approx(8 * [15.6], rel=0.1)


@pytest.mark.parametrize("first", [450, 465])
def test_a_job_that_starts_beside_a_large_car_finds_the_lane(first):
    """A job that starts at frame 440 gives these pairs about 13 px."""
    lane_px = measure_lane(REAL_DATA / "dashcams/reflections.mp4", first, first + 2)
    assert lane_px == pytest.approx([13, 13], rel=0.25)


def test_a_scene_after_a_cut_starts_as_a_file_does(tmp_path):
    city, _ = read_video(REAL_DATA / "dashcams/city.mp4", 150, 153)
    freeway, _ = read_video(REAL_DATA / "dashcams/reflections.mp4", 200, 214)
    video = write_clip(tmp_path / "a.mp4", city + freeway, options={"crf": "16"}, rate=30)
    assert measure_lane(video, 0, 6, fast=True)[3:] == pytest.approx(3 * [20], rel=0.2)
