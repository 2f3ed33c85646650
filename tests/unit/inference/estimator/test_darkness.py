"""In the dark, neither noise nor traffic moves a stationary camera, and compression does not stop a drive."""

from itertools import pairwise

import cv2
import numpy as np
import pytest
from benchmarks.results.real_pairs import read_video
from benchmarks.results.scorecard.cases import Frames, score_compressed_night, score_dark_camera

import semraft
from semraft.inference.estimator.camera.follower import CameraFollower
from semraft.inference.estimator.camera.road import Tilt, match_road
from semraft.inference.estimator.camera.state import Step
from semraft.inference.estimator.camera.travel import Travel
from semraft.inference.estimator.hints import Hints
from semraft.inference.estimator.imaging.levels import Levels
from semraft.inference.estimator.scene.correspondence.corners import GrayPair
from semraft.inference.stream.speed_notice import LEARNING_PAIRS, SpeedNotice
from semraft.sample.geometry.types import CameraMotion
from tests.helpers import REAL_DATA, needs_real_data
from tests.unit.inference.estimator.dashcam import dark_road

COMPRESSED = Levels(compression=1.0)
FORWARD = CameraMotion(np.eye(3), np.eye(3), np.array([0, 0, -1.0]))


def grain(rng, shape, strength, blur_px=0.7):
    values = cv2.GaussianBlur(rng.normal(size=shape[:2]), (0, 0), blur_px)
    return strength * values[..., None] / values.std()


def follow_frames(frames, levels):
    follower = CameraFollower(levels=levels)
    images = [frame.clip(0, 255).astype(np.uint8) for frame in frames]
    return [follower.observe(*pair, True, 1 / 30) for pair in pairwise(images)]


@pytest.mark.extended
@pytest.mark.parametrize("sky_rows", [0, 60])
def test_what_approaches_like_a_road_does_not_move_a_motionless_scenery(sky_rows):
    scenery = 20 + grain(np.random.default_rng(0), (180, 320), 5, 1)
    scenery[:sky_rows] = 20
    steps = follow_frames([scenery + dark_road(0.4 * frame) for frame in range(12)], Levels())
    assert [(step.hints.road, step.travel.speed_m_s) for step in steps] == 11 * [(None, None)]


def test_the_grain_of_a_dark_hood_does_not_crowd_out_the_lane_marks():
    rng = np.random.default_rng(0)
    frames = [dark_road(0.4 * frame) + np.float32(60) for frame in range(2)]
    for frame in frames:
        frame[135:] = 25 + grain(rng, (45, 320), 6, 1)
    grays = [frame[..., 0].clip(0, 255).astype(np.uint8) for frame in frames]
    intrinsics = np.array([[190, 0, 170], [0, 190, 80], [0, 0, 1.0]])
    pair = GrayPair(grays, np.zeros((180, 320), bool), intrinsics, None, 1 / 30, 1.3)
    images = [cv2.GaussianBlur(gray.astype(np.float32), (5, 5), 0.8) for gray in grays]
    camera = CameraMotion(intrinsics, np.eye(3), FORWARD.translation)
    plain, strict = (match_road(images, pair, camera, None, Tilt(), graininess) for graininess in (0.0, 1.0))
    plain_rows, strict_rows = (80 + 190 / matches.places[:, 0] for matches in (plain, strict))
    assert np.mean(plain_rows > 140) > 0.5
    assert not (strict_rows > 140).any()
    assert (strict_rows < 130).sum() == (plain_rows < 130).sum() > 0


def test_the_warning_blames_the_compression_only_in_a_drive_that_faces_its_road():
    notice = SpeedNotice()
    sideways = CameraMotion(np.eye(3), np.eye(3), np.array([1.0, 0, 0]))
    for camera, levels in (None, COMPRESSED), (sideways, COMPRESSED):
        for _ in range(2 * LEARNING_PAIRS):
            notice.observe("7", Step(Hints(), travel=Travel(camera=camera)), levels)
    driving = Step(Hints(), travel=Travel(camera=FORWARD))
    for _ in range(LEARNING_PAIRS):
        notice.observe("7", driving, COMPRESSED)
    assert not notice.is_given
    with pytest.warns(semraft.SemraftWarning, match="compression"):
        notice.observe("7", driving, COMPRESSED)


@needs_real_data
@pytest.mark.extended
@pytest.mark.parametrize(("name", "first"), [("city", 30), ("night", 30), ("hills", 900)])
def test_the_noisy_sky_of_a_waiting_camera_gets_no_flow(name, first):
    sky_rows = 120
    rng = np.random.default_rng(0)
    (image,), rate = read_video(REAL_DATA / f"dashcams/{name}.mp4", first, first + 1)
    image[:sky_rows] = 20, 28, 42
    frames = [(image + grain(rng, image.shape, 5.5)).clip(0, 255).astype(np.uint8) for _ in range(6)]
    results = list(map(semraft.Stream(semraft.load(), fast=True, frames_per_s=rate).push, frames))[2:]
    sky_px = np.linalg.norm([result.flow[:sky_rows] for result in results], axis=-1)
    assert sky_px.mean() < 1
    assert np.mean(sky_px > 3) < 0.08
    assert not any(result.speed_m_s for result in results)


@needs_real_data
@pytest.mark.slow
@pytest.mark.parametrize("rate_factor", [28, 32])
def test_a_compressed_night_keeps_its_road_and_its_speed(rate_factor):
    scores = score_compressed_night(Frames(REAL_DATA, 0), rate_factor)
    assert scores["EPE, px"] < 13
    assert scores["no plausible speed, pairs"] <= 3


@needs_real_data
@pytest.mark.slow
def test_a_fixed_camera_in_the_dark_does_not_drive():
    scores = score_dark_camera(Frames(REAL_DATA, 0), 135)
    assert scores["flow of the ground, px"] < 0.5
    assert scores["driving, pairs"] == 0
