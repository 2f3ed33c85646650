"""A stop needs half a second, and so does its end."""

from dataclasses import replace
from itertools import pairwise

import cv2
import numpy as np
import pytest
from benchmarks.results.real_pairs import read_video
from benchmarks.tools.conditions import compress_video

import semraft
from semraft.data.frames import FramePair
from semraft.inference.estimator.camera.follower import CameraFollower
from semraft.inference.estimator.camera.rest import REST_S
from tests.helpers import REAL_DATA, needs_real_data
from tests.unit.inference.estimator.dashcam import film, observe

pytestmark = pytest.mark.extended


def film_wall(count, zoom_per_frame=0.0, gain_per_frame=0.0):
    """Film a wall of tiles and a blinking lamp at 20 frames per second."""
    tiles = np.random.default_rng(0).integers(40, 200, (12, 20), np.uint8)
    wall = cv2.GaussianBlur(cv2.resize(tiles, (320, 180), interpolation=cv2.INTER_NEAREST), (0, 0), 1)
    frames = []
    for number in range(count):
        zoom = cv2.getRotationMatrix2D((160, 90), 0, 1 + zoom_per_frame * number)
        gain = 1 + gain_per_frame * number
        frame = cv2.convertScaleAbs(cv2.warpAffine(wall, zoom, (320, 180)), alpha=gain, beta=120 * (1 - gain))
        frame[150:170, 20:50] = 255 * (number % 2)
        frames.append(cv2.cvtColor(frame, cv2.COLOR_GRAY2RGB))
    return frames


@pytest.mark.parametrize("gain_per_frame", [0, 0.02])
def test_a_stream_stands_after_half_a_second_and_has_the_flow_of_a_stop_before(gain_per_frame):
    steps = observe(film_wall(17, gain_per_frame=gain_per_frame))
    assert all(step.hints.is_stationary for step in steps[1:])
    assert [step.travel.distance_m for step in (*steps[:9], steps[-1])] == [*9 * [None], 0]


def test_a_job_stands_from_its_first_pair():
    frames, follower = film_wall(17), CameraFollower()
    follower.warm_up(FramePair("", *images, duration_s=0.05) for images in pairwise(frames))
    assert {step.travel.distance_m for step in observe(frames, follower)} == {0}


def test_a_still_scene_is_no_copy_for_long_in_a_stream_without_time_stamps():
    wall = film_wall(1)[0]
    noise = np.random.default_rng(0).integers(0, 5, (8, 180, 320, 1), np.uint8)
    stream = semraft.Stream(semraft.load(), fast=True, frames_per_s=10)
    results = [stream.push(frame) for frame in wall + noise]
    assert (results[1].is_repeated, results[-1].is_repeated) == (True, False)


def test_a_drive_that_no_single_pair_shows_does_not_stand():
    steps = observe(film_wall(17, zoom_per_frame=0.0007))
    assert steps[-1].hints.is_stationary
    assert all(step.travel.distance_m is None for step in steps)


def test_the_first_pair_after_a_stop_does_not_drive_and_a_later_one_does():
    frames, follower = film("turning")[1], CameraFollower()
    observe(frames[:4], follower)
    follower.state = replace(follower.state, starting_s=REST_S)
    first, *_, last = (step.travel for step in observe(frames[3:], follower))
    assert (first.may_stand, first.camera) == (True, None)
    assert last.distance_m > 0


@needs_real_data
def test_a_drive_that_begins_with_lossy_copies_keeps_its_steps():
    frames, rate = read_video(REAL_DATA / "dashcams/reflections.mp4", 0, 16)
    steps = observe(compress_video([frames[at // 3 * 3] for at in range(16)], 20, 30), rate=rate)
    assert [step.is_repeated for step in steps] == 5 * [True, True, False]
    assert all(step.travel.camera.translation[2] < -0.9 for step in steps[2::3])


@needs_real_data
def test_magnified_raindrops_do_not_stand():
    frames, rate = read_video(REAL_DATA / "dashcams/rain.mp4", 0, 20)
    steps = observe([cv2.resize(frame[180:, 160:480], (640, 360)) for frame in frames], rate=rate)
    assert all(step.travel.distance_m is None for step in steps)
