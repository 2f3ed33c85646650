"""The tracks of the last half second decide whether a camera drives or stands."""

from itertools import pairwise

import cv2
import numpy as np
import pytest
from benchmarks.results.real_pairs import read_video
from benchmarks.tools.conditions import compress_video

import semraft
from semraft.data.frames import FramePair
from semraft.inference.estimator.camera.follower import CameraFollower
from semraft.inference.estimator.camera.scenery import decide_state
from semraft.inference.estimator.scene.correspondence.corners import CornerTracks, GrayPair
from semraft.sample.geometry.lens import centered_intrinsics
from semraft.sample.geometry.types import CameraMotion
from tests.helpers import REAL_DATA, needs_real_data
from tests.unit.inference.estimator.dashcam import observe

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
def test_a_stream_stands_after_half_a_second(gain_per_frame):
    steps = observe(film_wall(17, gain_per_frame=gain_per_frame))
    assert steps[-1].hints.is_stationary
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


def test_a_zoom_that_no_single_pair_shows_neither_stands_nor_drives():
    assert {step.travel.state for step in observe(film_wall(17, zoom_per_frame=0.0007))} == {"unknown"}


def test_a_scenery_below_an_open_sky_stands():
    frames = film_wall(14)
    for frame in frames:
        frame[:85] = 200
    assert observe(frames)[-1].travel.state == "standing"


def test_a_small_motion_after_a_jolt_is_no_copy():
    frames = [np.roll(frame, 6 * min(at, 2), axis=0) for at, frame in enumerate(film_wall(1) * 7)]
    for at, frame in enumerate(frames):
        frame[100:112, 100 + at : 106 + at] = 255
    assert not any(step.is_repeated for step in observe(frames))


def track_group(count, columns, rows, growth, point=(240, 135)):
    """Return tracks that spread from a point by up to this fraction of their distance from it."""
    rng = np.random.default_rng(count)
    starts = rng.uniform(*np.transpose([columns, rows]), (count, 2))
    return np.stack([starts, starts + (starts - point) * growth * rng.uniform(0.2, 1, (count, 1))])


STREET = track_group(60, (10, 470), (60, 200), 0.08)
TRUCK = track_group(100, (300, 470), (20, 250), -0.08)
LAMPS = track_group(21, (5, 475), (90, 190), 0)


@pytest.mark.parametrize(
    ("groups", "ahead"),
    [
        ([STREET], 1),
        ([STREET[::-1]], -1),
        ([STREET, TRUCK], 1),
        ([TRUCK], None),
        ([track_group(60, (130, 350), (100, 250), 0.08)], 1),
        ([track_group(60, (130, 350), (100, 250), 0.08), LAMPS], None),
    ],
    ids=["street", "backward", "overtaken", "only a truck", "narrow street", "traffic between lamps"],
)
@pytest.mark.parametrize("sign", [1, -1])
def test_the_widest_group_gives_the_direction_and_not_the_largest(groups, ahead, sign, rng):
    gray = rng.integers(0, 256, (270, 480), np.uint8)
    starts, ends = np.concatenate(groups, axis=1).astype(np.float32)
    intrinsics = centered_intrinsics(gray.shape)
    pair = GrayPair([gray, gray], gray < 0, intrinsics, CornerTracks(starts, ends, len(starts)), 0.1, 1.3)
    state, direction = decide_state(pair, CameraMotion(intrinsics, np.eye(3), np.array([0, 0, sign * 1.0])))
    assert (state, direction is not None and direction[2]) == ("driving" if ahead else "unknown", ahead or 0)


@needs_real_data
def test_a_fixed_camera_that_sees_only_lit_vehicles_does_not_drive():
    frames, rate = read_video(REAL_DATA / "fixed_cameras/road.mp4", 500, 530)
    empty = np.median(frames[::3], axis=0).astype(np.uint8)
    lit = [frame * (cv2.blur(cv2.absdiff(frame, empty), (9, 9))[..., 1:2] > 20) for frame in frames]
    assert {step.travel.state for step in observe(lit[::-1], rate=rate)} == {"unknown"}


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
