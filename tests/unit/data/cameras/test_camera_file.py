"""Tests of camera files, and of fitting a camera to frames."""

import json
from dataclasses import replace

import cv2
import numpy as np
import pytest

from semraft import Camera, SemraftWarning
from semraft.data.cameras.camera_file import format_camera, read_camera, write_camera
from semraft.data.cameras.frames import FrameShape, assume_camera
from semraft.inference.lens.measuring.height import with_known_scale
from tests.unit.data.cameras.camera_files import DISTORTION, ROS, K, camera_for, read

MESSAGE = """height: 360
width: 640
distortion_model: "plumb_bob"
d: [-0.3, 0.1, 1e-05, -0.002, 0]
k: [500, 0, 322, 0, 510, 178, 0, 0, 1]
---
"""


def written_by_opencv():
    storage = cv2.FileStorage(".yaml", cv2.FILE_STORAGE_WRITE | cv2.FILE_STORAGE_MEMORY)
    storage.write("image_width", 640)
    storage.write("image_height", 360)
    storage.write("camera_matrix", K)
    storage.write("distortion_coefficients", np.array([DISTORTION]).T)
    return storage.releaseAndGetString()


@pytest.mark.parametrize("encoding", ["utf-8", "utf-8-sig", "utf-16"])
@pytest.mark.parametrize("text", [ROS, MESSAGE, written_by_opencv(), "%YAML:1.0\n---\n" + ROS])
def test_the_files_of_ros_and_opencv_give_the_same_camera(tmp_path, text, encoding):
    camera = read(tmp_path, text, encoding)
    np.testing.assert_array_equal(camera.intrinsics, K)
    assert (camera.size, camera.model, camera.distortion) == ((360, 640), "plumb_bob", DISTORTION)
    assert (camera.focal_certainty.source, camera.height_certainty.source) == ("stated", "assumed")


@pytest.mark.parametrize(
    ("old", "new", "named"),
    [
        ("camera_matrix", "matrix", "camera_matrix is missing"),
        ("500, 0, 322", "500, 322", "8 numbers"),
        ("510", "five", "not a number"),
        ("510", ".nan", "not a number"),
        ("510", "0", "camera_matrix is not"),
        ("plumb_bob", "double_sphere", "double_sphere"),
        ("plumb_bob", "rational_polynomial", "5 numbers"),
        ("-0.3", "-30", "fold"),
        ("image_width: 640", "image_width: 0", "size"),
        ("camera_name: front", "camera_height_m: 135", "camera_height_m"),
        ("  rows: 3", "\trows: 3", "line 5"),
        (ROS, "\x03\x04\0\0\0", "not text in UTF-8"),
        (ROS, "- 1", "camera_matrix is missing"),
    ],
)
def test_a_malformed_file_gets_one_line_that_names_it_and_its_fault(tmp_path, old, new, named):
    with pytest.raises(ValueError, match=named) as raised:
        read(tmp_path, ROS.replace(old, new))
    assert "camera.yaml" in str(raised.value)
    assert "\n" not in str(raised.value)


@pytest.mark.parametrize(
    "text",
    [
        f"{MESSAGE}camera_height_m: 1.4",
        f"{ROS}  camera_height_m: 1.4",
        f"{ROS}camera_height: 1.4  # with a tape",
        f"{ROS}camera_height_m: 1.3\nCamera Height = 1,4 m\n".replace("\n", "\r\n"),
        ROS.replace("front\n", "front\n  camera_height_m: 1.4\n"),
        json.dumps({"K": K.tolist(), "mount": {"camera_height_m": 1.4}}, indent=2),
    ],
    ids=range(6),
)
def test_a_height_is_read_wherever_it_was_added(tmp_path, text):
    camera = read(tmp_path, text)
    assert (camera.height_m, camera.height_certainty.source) == (1.4, "stated")


def test_a_height_in_pixels_is_not_taken_for_meters(tmp_path):
    with pytest.warns(SemraftWarning, match="camera_height"):
        assert read(tmp_path, f"{ROS}camera_height: 360").height_certainty.source == "assumed"


def test_a_file_keeps_what_is_assumed_until_the_user_edits_it(tmp_path):
    camera = with_known_scale(assume_camera(FrameShape((360, 640), (360, 640), 1.0), False), 1.2, 0.04)
    write_camera(tmp_path / "camera.yaml", camera)
    again = read_camera(tmp_path / "camera.yaml")
    np.testing.assert_array_equal(again.intrinsics, camera.intrinsics)
    assert again.describe() == camera.describe()
    assert (again.scale_std, again.measured_scale_std) == (0.04, 0.04)

    edited = read(tmp_path, format_camera(camera).replace(f"_m: {camera.height_m}", "_m: 2.1"))
    assert (edited.height_m, edited.height_certainty.source) == (2.1, "stated")
    assert (edited.scale_std, edited.has_only_known_speed) == (0.04, False)
    assert edited.intrinsics[0, 0] * 2.1 == pytest.approx(camera.intrinsics[0, 0] * camera.height_m)


def test_a_stated_height_keeps_the_scale_of_a_known_speed():
    camera = with_known_scale(camera_for((360, 640)), 1.2, 0.04)
    higher = camera_for((360, 640), camera=camera, camera_height=2.0)
    assert 2.0 * higher.intrinsics[0, 0] == pytest.approx(camera.height_m * camera.intrinsics[0, 0])


@pytest.mark.parametrize(
    ("stated", "factors"),
    [({"camera_height": 1.4}, (1.5, 1)), ({"field_of_view": 70}, (1, 1.5)), ({}, (1.5**0.8, 1.5**0.2))],
)
def test_a_known_speed_corrects_the_lens_and_the_height_by_their_variances(stated, factors):
    before = camera_for((360, 640), **stated)
    after = with_known_scale(before, 1.5, 0.04)
    found = after.intrinsics[0, 0] / before.intrinsics[0, 0], after.height_m / before.height_m
    assert found == pytest.approx(factors)


def test_a_camera_is_scaled_to_the_frames_their_pixels_and_their_bars():
    camera = Camera(size=(360, 640), intrinsics=K)
    for (size, picture, aspect), expected in {
        ((720, 1280), None, 1.0): (1000, 1020, 644.5, 356.5),
        ((360, 480), None, 4 / 3): (375, 510, 241.375, 178),
        ((480, 640), (360, 640), 1.0): (500, 510, 322, 238),
    }.items():
        found = camera_for(size, picture, aspect, camera=camera).intrinsics
        assert tuple(found[[0, 1, 0, 1], [0, 1, 2, 2]]) == pytest.approx(expected)
    with pytest.raises(ValueError, match=r"640x360.*640x480"):
        camera_for((480, 640), camera=camera)


def test_an_angle_spans_the_picture_and_the_assumed_one_its_longer_side():
    image = np.pad(np.full((100, 200, 3), 90, np.uint8), [(0, 0), (50, 50), (0, 0)])
    assert FrameShape.of(image).active_size == (100, 200)
    assert FrameShape.of(image[:, 50:]).active_size == (100, 250)
    assert camera_for((100, 300), (100, 200), field_of_view=90).intrinsics[0, 0] == pytest.approx(100)
    assert camera_for((100, 200), aspect=4 / 3, field_of_view=90).intrinsics[1, 1] == pytest.approx(400 / 3)
    assert camera_for((640, 360)).intrinsics[1, 1] == pytest.approx(320 / np.tan(np.radians(34)))
    fisheye = camera_for((360, 640), field_of_view=140, fisheye=True)
    assert fisheye.intrinsics[0, 0] == pytest.approx(320 / np.radians(70))
    assert fisheye.field_of_view_deg == pytest.approx(140, abs=0.01)


@pytest.mark.parametrize(
    ("options", "named"),
    [
        ({"intrinsics": (300, 300, 213, 118)}, "scale the values"),
        ({"camera": Camera(size=None, intrinsics=K, model="double_sphere")}, "double_sphere"),
        ({"camera": Camera(size=None, intrinsics=K, height_m=135)}, "height_m"),
    ],
)
def test_an_implausible_camera_is_refused(options, named):
    with pytest.raises(ValueError, match=named):
        camera_for((360, 640), **options)


def test_two_descriptions_of_the_lens_are_refused():
    with pytest.raises(ValueError, match="camera and field_of_view"):
        camera_for((360, 640), camera=Camera(size=None, intrinsics=K), field_of_view=70)


def test_a_kitti_drive_brings_its_calibration_unless_its_frames_were_cropped(tmp_path):
    lines = (
        "calib_time: 09-Jan-2012 13:57:47\nS_rect_03: 1242 375\nP_rect_03: 721 0 609 -3 0 722 172 2 0 0 1 0\n"
    )
    (tmp_path / "calib_cam_to_cam.txt").write_text(lines)
    file = tmp_path / "drive_0001_sync/image_03/data/0000000000.png"
    camera = camera_for((375, 1242), file=file)
    assert (camera.intrinsics[1, 1], camera.height_m, camera.scale_std) == (722, 1.65, 0)
    assert camera_for((375, 1242), file=file, field_of_view=90).intrinsics[0, 0] == pytest.approx(621)
    with pytest.warns(SemraftWarning, match="calib_cam_to_cam"):
        assert camera_for((375, 800), file=file).focal_certainty.source == "assumed"


@pytest.mark.parametrize(
    "lens",
    [
        {"distortion": DISTORTION},
        {"model": "rational_polynomial", "distortion": (0.4, 0.02, 0.001, 0.002, 0, 0.75, 0.1, 0.003)},
        {
            "model": "equidistant",
            "distortion": (0.03, -0.01, 0.002, 0.0),
            "intrinsics": K * [[0.52], [0.52], [1]],
        },
    ],
)
def test_rays_and_pixels_are_inverse(lens):
    camera = replace(Camera(size=(360, 640), intrinsics=K), **lens)
    pixels = camera.intrinsics[:2, 2] + np.random.default_rng(0).uniform((-300, -170), (300, 170), (50, 2))
    np.testing.assert_allclose(camera.to_pixels(camera.to_rays(pixels)), pixels, atol=0.02)
