"""Tests of the drives of many frames."""

import json

import av
import cv2
import numpy as np
import pytest
from benchmarks.tools.footage import Dashcam, Footage, Motion, drive

from semraft.cli import main
from semraft.data.cameras.camera_file import read_camera
from semraft.data.objects.boxes.json_files import read_json_file
from semraft.data.synthetic.world import dashcam

SIZE = (96, 160)


@pytest.mark.parametrize("index", range(6))
def test_the_camera_and_the_depth_give_the_flow_of_static_pixels(index):
    pair = next(drive(0, index, SIZE))
    rows, columns = np.indices(SIZE)
    rays = np.dstack([columns, rows, np.ones(SIZE)]) @ np.linalg.inv(pair.intrinsics).T
    ends = (rays @ pair.rotation.T + pair.inverse_depth[..., None] * pair.translation_m) @ pair.intrinsics.T
    flow = ends[..., :2] / ends[..., 2:] - np.dstack([columns, rows])
    static = pair.sample.valid & ~pair.sample.moving1 & ~pair.fixed
    np.testing.assert_allclose(pair.sample.flow[static], flow[static], atol=0.02)
    road = pair.sample.labels1 == 0
    np.testing.assert_allclose(pair.inverse_depth[road], (rays @ pair.road_plane)[road], atol=2e-3)
    assert not pair.sample.flow[pair.fixed].any()


@pytest.mark.parametrize("yaw_deg", [0.0, 80.0, 180.0])
def test_the_flow_of_a_later_pair_aligns_its_frames(yaw_deg):
    footage = Footage(motion=Motion(yaw_deg=yaw_deg, turn_rate=0.2), dashcam=Dashcam(text=True, bars=True))
    *_, before, pair = drive(0, 1, SIZE, frames=5, footage=footage)
    sample = pair.sample
    assert before.sample.image2 is sample.image1
    assert np.linalg.norm(pair.translation_m) == pytest.approx(12 / 20, rel=0.05)
    ends = sample.flow + np.indices(SIZE, np.float32)[::-1].transpose(1, 2, 0)
    errors = [
        cv2.absdiff(image, sample.image1)[~sample.occluded1].astype(float).std()
        for image in (cv2.remap(sample.image2, ends, None, cv2.INTER_LINEAR), sample.image2)
    ]
    assert errors[0] < 0.6 * errors[1]


def test_the_time_to_collision_of_a_static_point_is_its_depth_over_the_speed():
    pair = next(drive(0, 2, SIZE, footage=Footage(motion=Motion(turn_rate=0.0))))
    point = np.zeros(SIZE, bool)
    point[-1, 80] = True
    assert pair.time_to_collision_s(point) == pytest.approx(1 / pair.inverse_depth[-1, 80] / 12, rel=0.05)


@pytest.mark.parametrize("name", ["drive.mp4", "new/drive.avi"])
def test_the_command_replaces_another_video_only_on_request(tmp_path, name):
    command = [
        "data",
        "synthesize",
        str(tmp_path / name),
        "--layout=video",
        "--frames=3",
        "--size",
        "64",
        "96",
    ]
    assert main.run(command) == 0
    with av.open(str(tmp_path / name)) as video:
        assert [(frame.height, frame.width) for frame in video.decode(video=0)] == [(64, 96)] * 3
    assert [
        main.run([*command, *options]) for options in ([], ["--seed=1"], ["--seed=1", "--overwrite"])
    ] == [0, 2, 0]


def synthesize(video, *options):
    small = ["--layout=video", "--frames=2", "--size", "96", "160"]
    return main.run(["data", "synthesize", str(video), *small, *options])


def test_a_video_shows_and_prints_its_true_speed(tmp_path, monkeypatch, capsys):
    stamps = []
    monkeypatch.setattr(dashcam.cv2, "putText", lambda image, text, *_: stamps.append(text))
    assert synthesize(tmp_path / "drive.mp4") == 0
    assert "12.0 m/s (43 km/h)" in capsys.readouterr().out
    assert [stamp.split()[-1] for stamp in stamps] == ["43km/h"]


def test_the_labels_and_the_camera_of_a_video_are_read_back(tmp_path):
    assert synthesize(tmp_path / "drive.mp4", "--size", "288", "480") == 0
    camera = read_camera(tmp_path / "drive.camera.yaml")
    annotations = json.loads((tmp_path / "drive.labels.json").read_text("utf-8"))["annotations"]
    read_back = [
        one for frame in read_json_file(tmp_path / "drive.labels.json").frames.values() for one in frame
    ]
    for annotation, detection in zip(annotations, read_back, strict=True):
        assert list(cv2.boundingRect(detection.outline().astype(np.uint8))) == annotation["bbox"]
        assert detection.track == annotation["track_id"]
    ahead = next(one for one in annotations if one["attributes"]["speed_m_s"] == 12)
    assert camera.size == (288, 480)
    assert camera.intrinsics[0, 0] == pytest.approx(240 / np.tan(np.radians(37.5)))
    assert 12 < camera.intrinsics[0, 0] * 1.8 / ahead["bbox"][2] < 22


def test_a_video_keeps_other_files_of_its_name(tmp_path, capsys):
    mine = tmp_path / "drive.camera.yaml"
    mine.write_text("my calibration")
    assert synthesize(tmp_path / "drive.mp4") == 0
    printed = capsys.readouterr()
    assert mine.read_text("utf-8") == "my calibration"
    assert str(mine) in printed.err
    assert str(mine) not in printed.out
