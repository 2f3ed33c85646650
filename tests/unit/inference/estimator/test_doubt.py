"""A doubtful finding decides nothing, on the real clips in which one did."""

import csv
from itertools import pairwise

import cv2
import numpy as np
import pytest
from benchmarks.results import dashcams, planes
from benchmarks.results.real_pairs import read_video

import semraft
from semraft.data.frames import Cut
from semraft.inference.estimator.camera.follower import CameraFollower
from semraft.inference.estimator.camera.heading import find_lane_direction
from semraft.inference.estimator.confidence import MAX_GUESSED, lower_confidence
from semraft.inference.estimator.scene.picture.quality import measure_picture
from semraft.sample.geometry.lens import centered_intrinsics
from semraft.sample.geometry.types import Scene
from tests.helpers import REAL_DATA, needs_real_data

pytestmark = [pytest.mark.extended, pytest.mark.filterwarnings("ignore::semraft.SemraftWarning")]


@needs_real_data
def test_the_road_does_not_depend_on_the_first_frame_of_a_range():
    pair = next(pair for pair in planes.read_pairs(REAL_DATA) if pair.name == "reflections-80")
    flow = dashcams.predict_range(pair, semraft.load(), count=9)
    assert max(region.score(flow)[0] for region in pair.regions if region.kind == "road") < 20


@pytest.mark.parametrize(("row", "is_found"), [(130, True), (55, False)])
def test_lines_that_meet_outside_the_searched_window_give_no_heading(row, is_found):
    rows, columns = np.indices((270, 480))
    lane = np.uint8(60 + 100 * (np.abs(columns - 240) < rows - row))
    assert (find_lane_direction(lane, centered_intrinsics(lane.shape)) is not None) == is_found


@needs_real_data
def test_a_dark_bridge_keeps_its_flow():
    frames, rate = read_video(REAL_DATA / "dashcams/freeway.mp4", 71, 75)
    stream = semraft.Stream(semraft.load(), fast=True, frames_per_s=rate, field_of_view=80)
    for result in list(map(stream.push, frames))[1:]:
        assert np.median(np.linalg.norm(np.asarray(result.flow)[130:201, 6:76], axis=2)) > 0.5


@needs_real_data
@pytest.mark.slow
def test_a_car_in_the_rain_has_no_speed_of_zero(tmp_path):
    options = {"fast": True, "camera_height": 1.3, "formats": ["pairs"], "cut": Cut(0, 62)}
    semraft.predict_files(semraft.load(), REAL_DATA / "dashcams/rain.mp4", tmp_path, **options)
    rows = csv.DictReader((tmp_path / "rain_pairs.csv").read_text("utf-8").splitlines())
    assert {(row["status"], row["speed_m_s"]) for row in rows} == {("unknown", "")}


@needs_real_data
def test_trees_are_not_marked_as_moving_while_the_camera_jolts():
    frames, rate = read_video(REAL_DATA / "dashcams/hills.mp4", 30, 43)
    stream = semraft.Stream(semraft.load(), frames_per_s=rate)
    results = list(map(stream.push, frames))[-3:]
    assert max(result.scene.moving.mean() for result in results) < 0.01


ALTERED = {
    "narrow": ("rain", 0, lambda frame: frame[:, 190:392]),
    "letterboxed": ("reflections", 200, lambda frame: np.pad(frame, [(60, 60), (0, 0), (0, 0)])),
    "upside down": ("reflections", 200, lambda frame: frame[::-1, ::-1]),
}


@needs_real_data
@pytest.mark.parametrize("name", ALTERED)
def test_a_drive_does_not_stand(name):
    clip, first, alter = ALTERED[name]
    frames, rate = read_video(REAL_DATA / f"dashcams/{clip}.mp4", first, first + 10)
    follower = CameraFollower()
    for images in pairwise(np.ascontiguousarray(alter(frame)) for frame in frames):
        assert follower.observe(*images, True, 1 / rate).travel.distance_m != 0


@needs_real_data
def test_a_vehicle_that_keeps_pace_is_no_reflection():
    pair = next(pair for pair in planes.read_pairs(REAL_DATA, "vehicles") if pair.name == "city-780")
    frames, rate = read_video(pair.clip, pair.frame - 8, pair.frame + 2)
    follower = CameraFollower(levels=measure_picture(*frames[:2]))
    veiled = [follower.observe(*images, True, 1 / rate) for images in pairwise(frames)][-1].hints.veiled
    assert veiled[pair.regions[0].ground_truth(veiled.shape)[1]].mean() < 0.05


@needs_real_data
def test_a_sticker_does_not_move_with_confidence():
    frames, rate = read_video(REAL_DATA / "dashcams/gentle_bend.mp4", 0, 14)
    stream = semraft.Stream(semraft.load(), fast=True, frames_per_s=rate)
    for frame in frames:
        frame = cv2.resize(frame, (640, 360), interpolation=cv2.INTER_AREA)
        cv2.rectangle(frame, (470, 250), (570, 300), (0, 128, 0), -1)
        cv2.putText(frame, "4 AB", (480, 288), cv2.FONT_HERSHEY_SIMPLEX, 1, (255, 255, 255), 2)
        result = stream.push(frame)
    moves = np.linalg.norm(result.flow, axis=2) > 3
    assert (moves & (result.scene.confidence > 0.6))[255:295, 475:565].mean() < 0.05


@pytest.mark.parametrize(("shift_px", "confidence"), [(20, 0), (200, MAX_GUESSED)])
def test_only_a_flow_that_stays_in_the_image_can_be_contradicted(shift_px, confidence):
    image = np.random.default_rng(0).integers(0, 256, (96, 160, 3), np.uint8)
    flow = np.full((96, 160, 2), shift_px, np.float32)
    ones = np.ones((96, 160), np.float32)
    scene = Scene(
        flow=flow,
        confidence=ones,
        moving=ones == 0,
        status="driving",
        reason="",
        has_road=False,
        camera=None,
        inverse_depth=None,
        static_flow=flow,
    )
    assert (lower_confidence(scene, image, image.copy()).confidence[:60, :120] == confidence).all()
