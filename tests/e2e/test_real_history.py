"""The memory of moving objects on real drives."""

from itertools import islice

import av
import numpy as np
import pytest
from benchmarks.results.history import read_kitti_clips, score_clip

import semraft
from tests.helpers import REAL_DATA, needs_real_data

pytestmark = [pytest.mark.extended, needs_real_data]


def test_a_stream_beats_its_last_pair_on_all_pixels_and_on_the_objects():
    scores = [score_clip(semraft.load(), clip, "fast") for clip in read_kitti_clips(REAL_DATA, "2015")]
    of_pair, of_stream = np.mean(scores, axis=0).reshape(2, 2).T
    assert (of_stream < of_pair).all()


def mark_moving(name, start, stop):
    """Return the moving pixels of a dashcam's pairs, without the first ten."""
    with av.open(str(REAL_DATA / "dashcams" / f"{name}.mp4")) as video:
        rate = float(video.streams.video[0].average_rate)
        stream = semraft.Stream(semraft.load(), fast=True, frames_per_s=rate)
        frames = islice(video.decode(video=0), start, stop)
        results = [stream.push(frame.to_ndarray(format="rgb24")) for frame in frames]
    return np.array([result.scene.moving for result in results[11:]])


def test_no_false_object_lasts_on_an_empty_road_at_night():
    assert mark_moving("night", 100, 140).mean(axis=(1, 2)).max() < 0.01


def test_the_shoulder_beside_a_slow_car_is_not_marked():
    moving = mark_moving("freeway", 80, 120)
    assert moving[:, 250:265, 470:500].mean() > 0.8
    assert moving[:, 240:, 595:].mean() < 0.005
