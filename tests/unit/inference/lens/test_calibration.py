"""Tests of cameras in jobs and streams: distorted lenses, self-calibration, uncertainty and mounting."""

import csv
from dataclasses import replace
from functools import cache
from itertools import pairwise

import av
import cv2
import numpy as np
import pytest
from benchmarks.tools.footage import Footage, Motion, drive

import semraft
from semraft.cli.main import run
from semraft.data.cameras.camera_file import read_camera, write_camera
from semraft.data.frames import Cut, FramePair
from semraft.inference.estimator.camera.follower import CameraFollower
from semraft.inference.jobs import pipeline
from semraft.inference.jobs.publisher import Publisher
from semraft.inference.lens.calibration import automatic
from semraft.inference.lens.calibration.lens_search import LensResult
from semraft.inference.lens.pinhole import Pinhole
from semraft.inference.lens.rectification import Rectifier
from semraft.sample.geometry.camera import STATED, Certainty
from tests.helpers import REAL_DATA, needs_real_data
from tests.systems import needs_symlinks
from tests.unit.data.frames.clips import write_clip
from tests.unit.inference.corridor import corridor
from tests.unit.inference.estimator.known_speeds import film, follow
from tests.unit.inference.jobs.drives import drive_frames, write_folder
from tests.unit.inference.objects.pretrained.tiny_models import save_tiny_models


def fisheye(size, focal_px):
    intrinsics = np.array([[focal_px, 0, (size[1] - 1) / 2], [0, focal_px, (size[0] - 1) / 2], [0, 0, 1]])
    return semraft.Camera(size=size, intrinsics=intrinsics, model="equidistant", distortion=(0.0,) * 4)


def rays_of(camera):
    """Return the ray of each pixel of an equidistant lens, without the code under test."""
    plane = (np.dstack(np.indices(camera.size)[::-1]) - camera.intrinsics[:2, 2]) / camera.intrinsics[0, 0]
    angles = np.linalg.norm(plane, axis=2, keepdims=True)
    return plane * np.tan(angles) / angles


def pixels_of(camera, rays):
    tangents = np.linalg.norm(rays, axis=2, keepdims=True)
    return rays * np.arctan(tangents) / tangents * camera.intrinsics[0, 0] + camera.intrinsics[:2, 2]


def read_speeds(out):
    with next(out.glob("*_pairs.csv")).open() as file:
        return np.array([(row["speed_m_s"], row["speed_std_m_s"]) for row in csv.DictReader(file)], float).T


@cache
def turn():
    footage = Footage(motion=Motion(speed=7.0, turn_rate=0.45), frames_per_s=8.0, field_of_view_deg=55)
    pairs = list(drive(1, 4, (160, 288), "val", frames=17, footage=footage))
    return pairs[0], [pairs[0].sample.image1, *(pair.sample.image2 for pair in pairs)]


def test_the_flow_of_a_pinhole_returns_to_the_pixels_of_a_fisheye_of_140_degrees():
    camera = fisheye((90, 160), 80 / np.radians(70))
    rectifier = Rectifier(camera)
    center = rectifier.intrinsics[:2, 2]
    zoom = (0.05 * (np.dstack(np.indices(rectifier.size)[::-1]) - center)).astype(np.float32)
    expected = pixels_of(camera, 1.05 * rays_of(camera)) - pixels_of(camera, rays_of(camera))
    flow = rectifier.flow_to_frame(zoom)
    np.testing.assert_allclose(flow[~rectifier.beyond], expected[~rectifier.beyond], atol=0.1)
    assert not rectifier.flow_to_frame(0 * zoom).any()
    assert rectifier.beyond[45].sum() == pytest.approx(160 * 9 / 70, abs=3)
    inner = np.s_[len(zoom) // 3 : -len(zoom) // 3, 20:-20]
    np.testing.assert_allclose(rectifier.flow_to_pinhole(flow)[inner], zoom[inner], atol=0.25)


def test_an_object_beyond_the_pinhole_keeps_its_number():
    ids = np.zeros((90, 160), np.int32)
    ids[40:50, 70:90] = 1
    ids[40:50, :4] = 2
    pinhole = Pinhole(fisheye((90, 160), 80 / np.radians(70)))
    assert np.bincount(pinhole.rectify_objects(semraft.Instances(ids)).ids.ravel())[2] == 1
    assert pinhole.rectify_objects(semraft.Instances(0 * ids)).ids.shape == pinhole.size
    pair = FramePair("", *np.zeros((2, 90, 160, 3), np.uint8))
    assert Pinhole(semraft.Camera(size=(90, 160), intrinsics=np.eye(3))).rectify_pair(pair) is pair


@pytest.mark.extended
def test_a_stream_through_a_fisheye_has_the_true_speed_and_flow_in_its_own_pixels():
    pairs, frames = film("hill")
    pinhole = pairs[0].intrinsics
    camera = fisheye((136, 256), pinhole[0, 0])
    places = (rays_of(camera) * pinhole[0, 0] + pinhole[:2, 2]).astype(np.float32)
    height_m = 1 / np.linalg.norm(pairs[0].road_plane)
    stream = semraft.Stream(semraft.load(), fast=True, frames_per_s=10, camera=camera, camera_height=height_m)
    for frame in frames[:7]:
        bent = cv2.remap(frame, places, None, cv2.INTER_CUBIC)
        result = stream.push(bent, objects=np.array([[10, 60, 40, 90]]))
    assert result.speed_m_s == pytest.approx(10 * np.linalg.norm(pairs[5].translation_m), rel=0.06)
    ends = places + cv2.remap(pairs[5].sample.flow, places, None, cv2.INTER_NEAREST)
    truth = pixels_of(camera, (ends - pinhole[:2, 2]) / pinhole[0, 0]) - pixels_of(camera, rays_of(camera))
    errors = np.linalg.norm(result.flow - truth, axis=2)
    assert np.median(errors[:, :40]) < 0.08 * np.median(np.linalg.norm(truth[:, :40], axis=2))
    assert result.depth_m.shape == result.scene.moving.shape == (136, 256)
    assert result.objects[0].box == (10, 60, 40, 90)


@pytest.mark.extended
def test_a_job_calibrates_itself_once_and_its_file_gives_the_same_speeds(tmp_path, monkeypatch):
    first, frames = turn()
    folder = write_folder(tmp_path / "in", frames)
    height_m = 1 / np.linalg.norm(first.road_plane)
    command = f"predict {folder} --fast --frames-per-s 8 --formats pairs --workers 1 --out".split()
    publish = Publisher.publish

    def stop(self, *arguments):
        publish(self, *arguments)
        if self.progress.done == 3:
            raise KeyboardInterrupt

    with monkeypatch.context() as patched:
        patched.setattr(Publisher, "publish", stop)
        assert run([*command, str(tmp_path / "own"), "--camera-height", str(height_m)]) == 1
    with monkeypatch.context() as patched:
        patched.delattr(pipeline, "find_camera")
        assert run([*command, str(tmp_path / "own"), "--camera-height", str(height_m)]) == 0
    camera = read_camera(tmp_path / "own/in_camera.yaml")
    assert camera.focal_certainty.source == "measured"
    assert camera.intrinsics[0, 0] == pytest.approx(first.intrinsics[0, 0], rel=0.06)
    speeds, stds = read_speeds(tmp_path / "own")
    assert np.median(np.abs(speeds - 7) / stds) < 2
    assert np.median(stds) < 0.8

    assert run([*command, str(tmp_path / "file"), "--camera", str(tmp_path / "own/in_camera.yaml")]) == 0
    np.testing.assert_allclose(read_speeds(tmp_path / "file"), read_speeds(tmp_path / "own"), atol=1e-3)


@pytest.mark.slow
def test_a_straight_drive_leaves_the_lens_open_and_a_known_speed_gives_its_scale(tmp_path, capsys):
    frames = film("hill")[1]
    folder = write_folder(tmp_path / "in", frames[:8])
    file = tmp_path / "camera.yaml"
    assert run(f"calibrate {folder} --frames-per-s 10 --known-speed 0.4 72 --out {file}".split()) == 0
    assert "lens is undetermined" in capsys.readouterr().err
    camera = read_camera(file)
    steps = follow(frames[:8], 10, camera.intrinsics, camera.height_m)
    assert np.median([step.travel.speed_m_s for step in steps]) == pytest.approx(20, rel=0.04)
    assert camera.scale_std < 0.1

    assert run(f"calibrate {folder} --frames-per-s 10 --known-speed 9 72".split()) == 2
    assert "--known-speed: 9 s is not in" in capsys.readouterr().err


def test_a_lens_that_is_measured_later_keeps_the_scale_of_a_known_speed(tmp_path, monkeypatch):
    folder = write_folder(tmp_path / "in", film("hill")[1][:2])
    guessed = Certainty("assumed", 0.15)
    earlier = replace(
        fisheye((180, 320), 300), focal_certainty=guessed, height_certainty=guessed, measured_scale_std=0.05
    )
    lens = replace(
        fisheye((180, 320), 240), focal_certainty=Certainty("measured", 0.02), height_certainty=guessed
    )
    monkeypatch.setattr("semraft.inference.calibrate._measure_lens", lambda *_: lens)
    found = semraft.calibrate(folder, camera=earlier, frames_per_s=10)
    assert found.intrinsics[0, 0] == pytest.approx(240, rel=0.01)
    assert found.intrinsics[0, 0] * found.height_m == pytest.approx(300 * earlier.height_m)
    assert found.scale_std == 0.05


@pytest.mark.extended
def test_predict_prints_the_camera_that_it_has_read(tmp_path, capsys):
    folder = write_folder(tmp_path / "in", film("hill")[1][:2])
    write_camera(tmp_path / "camera.yaml", fisheye((360, 640), 500))
    assert run(f"predict {folder} --fast --camera {tmp_path}/camera.yaml --out {tmp_path}/out".split()) == 0
    (line,) = (line for line in "".join(capsys.readouterr()).splitlines() if "focal length" in line)
    for value in ("320x180", "640x360", "250 px", "(159.5, 89.5)", "equidistant", "raw"):
        assert value in line


def test_the_file_of_one_camera_survives_the_calibration_of_another(tmp_path):
    front, rear = (write_folder(tmp_path / str(index), drive_frames(index)) for index in (0, 1))
    file = tmp_path / "camera.yaml"
    semraft.calibrate(front, file, field_of_view=70, camera_height=1.2)
    semraft.calibrate(front, file, field_of_view=70, camera_height=1.3, cut=Cut(2, 5), overwrite=True)
    with pytest.raises(ValueError, match="another input"):
        semraft.calibrate(rear, file, field_of_view=90, camera_height=0.9)
    assert read_camera(file).height_m == 1.3
    semraft.calibrate(rear, file, camera=file, camera_height=1.4)
    assert read_camera(file).height_m == 1.4


def test_calibrate_replaces_only_its_own_file(tmp_path, capsys):
    folder = write_folder(tmp_path / "in", film("hill")[1][:2])
    file = tmp_path / "camera.yaml"
    command = f"calibrate {folder} --field-of-view 70 --out {file} --camera-height".split()
    assert [run([*command, height]) for height in ("1.2", "1.2", "1.5")] == [0, 0, 2]
    assert read_camera(file).height_m == 1.2
    of_checkerboard = file.read_text("utf-8").partition("semraft:")[0]
    file.write_text(of_checkerboard)
    assert run([*command, "1.2"]) == 2
    assert "was changed after" in capsys.readouterr().err
    assert file.read_text("utf-8") == of_checkerboard


@pytest.mark.extended
def test_a_broken_video_and_a_video_of_one_frame_are_reported_among_others(tmp_path, capsys):
    videos = tmp_path / "videos"
    videos.mkdir()
    (videos / "a.mp4").write_bytes(b"unfinished")
    for name, count in (("b.mp4", 3), ("c.mp4", 1)):
        writer = cv2.VideoWriter(str(videos / name), cv2.VideoWriter_fourcc(*"mp4v"), 10, (320, 180))
        for frame in film("hill")[1][:count]:
            writer.write(frame)
        writer.release()
    command = f"calibrate {videos} --field-of-view 70 --out {tmp_path}/camera.yaml".split()
    assert run([*command, "--known-speed", "0", "50"]) == 2  # Its time is in the broken video.
    capsys.readouterr()
    assert run([*command, "--camera-height", "1.4", "--objects", "detect"]) == 0
    notices = capsys.readouterr().err
    assert "a.mp4 can't be decoded" in notices
    assert "--objects is not used" in notices

    assert run(f"predict {videos} --fast --formats pairs --out {tmp_path}/flow".split()) == 1
    assert "c.mp4 has fewer than two frames" in "".join(capsys.readouterr())


@pytest.mark.extended
def test_calibrate_takes_the_option_that_it_advises_for_a_missing_mask_model(tmp_path, capsys):
    folder = write_folder(tmp_path / "in", film("hill")[1][:2])
    detector = save_tiny_models(tmp_path / "models") / "detector"
    command = f"calibrate {folder} --objects detect --model {detector} --out {tmp_path}/camera.yaml".split()
    assert run([*command, "--mask-model", str(folder)]) == 2
    assert "--mask-model none" in capsys.readouterr().err
    assert run([*command, "--mask-model", "none"]) == 0


@pytest.mark.extended
def test_a_measured_camera_increases_the_uncertainty_of_the_speed():
    def relative_std(focal_std):
        lens = film("hill")[0][0].intrinsics
        certainties = {"focal_certainty": Certainty("measured", focal_std), "height_certainty": STATED}
        camera = semraft.Camera(size=None, intrinsics=lens, **certainties)
        stream = semraft.Stream(semraft.load(), fast=True, frames_per_s=10, camera=camera)
        result = [stream.push(frame) for frame in film("hill")[1][:5]][-1]
        return result.speed_std_m_s / result.speed_m_s

    assert relative_std(0.03) == pytest.approx(np.hypot(relative_std(0), 0.03))


def swing(frame, number):
    intrinsics = film("hill")[0][0].intrinsics
    turned = cv2.Rodrigues(np.array([0, 0.25 * np.sin(number / 2), 0]))[0]
    return cv2.warpPerspective(frame, intrinsics @ turned @ np.linalg.inv(intrinsics), (320, 180))


def shake(frame, number):
    y, x = np.indices((180, 320), np.float32)
    phase = 2.3 * number + y / 25
    return cv2.remap(frame, x + 1.5 * np.sin(phase), y + 1.5 * np.cos(1.3 * phase), cv2.INTER_CUBIC)


@pytest.mark.extended
@pytest.mark.parametrize(
    ("change", "min_speeds"),
    [
        (lambda frame, _: frame, 10),
        (lambda frame, _: np.rot90(frame, 2), 0),
        (lambda frame, _: np.rot90(frame), 0),
        (swing, 0),
        (shake, 0),
    ],
)
def test_a_camera_that_is_not_upright_and_rigid_has_the_right_speed_or_none(change, min_speeds):
    pairs, frames = film("hill")
    frames = [np.ascontiguousarray(change(frame, at)) for at, frame in enumerate(frames[:11])]
    intrinsics = pairs[0].intrinsics.copy()
    intrinsics[:2, 2] = np.array(frames[0].shape[1::-1]) / 2 - 0.5
    steps = follow(frames, 10, intrinsics, 1 / np.linalg.norm(pairs[0].road_plane))
    speeds = [step.travel.speed_m_s for step in steps if step.travel.speed_m_s is not None]
    assert speeds == pytest.approx([12] * max(len(speeds), min_speeds), rel=0.12)


def test_traffic_ahead_in_small_frames_does_not_turn_the_camera_over():
    follower = CameraFollower()
    for images in pairwise(drive_frames()):
        follower.observe(*images, True, 0.1)
        assert not follower.state.mounting.has_fault


@needs_real_data
@pytest.mark.extended
def test_a_real_gentle_bend_leaves_the_lens_assumed():
    with pytest.warns(semraft.SemraftWarning, match="lens is not known"):
        camera = semraft.calibrate(REAL_DATA / "dashcams/gentle_bend.mp4", cut=Cut(0, 300), camera_height=1.7)
    assert camera.focal_certainty.source == "assumed"


@needs_symlinks
@needs_real_data
@pytest.mark.extended
def test_the_turn_of_kitti_gives_its_focal_length(tmp_path):
    folder = tmp_path / "frames"
    folder.symlink_to(REAL_DATA / "kitti_odometry_01/image_0")
    camera = semraft.calibrate(folder, frames_per_s=10, camera_height=1.65)
    assert camera.focal_certainty.source == "measured"
    assert camera.intrinsics[0, 0] == pytest.approx(718.9, rel=0.03)
    assert camera.is_pinhole


@pytest.mark.extended
@pytest.mark.parametrize(
    ("options", "searches"),
    [
        ({}, 0),
        pytest.param({"camera_height": 1.5}, 1, marks=pytest.mark.slow),
        ({"out": "out"}, 1),
        pytest.param({"fast": False}, 1, marks=pytest.mark.slow),
    ],
)
@pytest.mark.filterwarnings("ignore:.*have no speed")
def test_a_fast_overlay_searches_for_turns_only_if_it_can_show_meters(
    options, searches, tmp_path, monkeypatch
):
    calls = []
    undetermined = LensResult(None, 0, [])
    monkeypatch.setattr(automatic, "measure_lens", lambda *inputs: calls.append(inputs) or undetermined)
    monkeypatch.chdir(tmp_path)
    video = write_clip(tmp_path / "a.mp4", turn()[1][:12], rate=30)
    semraft.predict_files(semraft.load(), video, **{"out": None, "fast": True} | options, overlay="flow.mp4")
    assert len(calls) == searches


@pytest.mark.slow
def test_the_overlay_of_a_distorted_video_is_nearly_the_same_without_a_stored_flow(tmp_path):
    size = (720, 1280)
    frames = [cv2.resize(image, size[::-1]) for image in corridor("clean", 13).frames[:4]]
    video = write_clip(tmp_path / "a.mp4", frames, options={"crf": "10"}, rate=30)
    pictures = []
    for out in (None, tmp_path / "out"):
        overlay = tmp_path / f"{len(pictures)}.mp4"
        semraft.predict_files(
            semraft.load(), video, out, overlay=overlay, camera=fisheye(size, 700), max_side=480
        )
        with av.open(str(overlay)) as container:
            pictures.append(np.array([one.to_ndarray(format="rgb24") for one in container.decode()], int))
    drawn, stored = pictures
    assert np.ptp(stored, axis=-1).mean() > 20  # The flow has colored the gray frames.
    assert np.abs(drawn - stored).mean() < 2
