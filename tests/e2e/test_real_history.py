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


def test_no_false_object_lasts_on_an_empty_road_at_night():
    stream = semraft.Stream(semraft.load(), fast=True, frames_per_s=30)
    with av.open(str(REAL_DATA / "dashcams" / "night.mp4")) as video:
        frames = islice(video.decode(video=0), 100, 140)
        results = [stream.push(frame.to_ndarray(format="rgb24")) for frame in frames]
    assert max(result.scene.moving.mean() for result in results[10:]) < 0.01
