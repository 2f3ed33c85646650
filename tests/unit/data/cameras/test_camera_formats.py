"""The files of other calibration tools are used completely, or the user is told what was ignored."""

import io
import json
import pickle

import cv2
import numpy as np
import pytest
import yaml

from semraft import SemraftWarning
from semraft.data.cameras.camera_file import read_camera
from semraft.inference.lens.stated_lens import StatedLens
from tests.unit.data.cameras.camera_files import DISTORTION, ROS, K, camera_for, read

pytestmark = pytest.mark.filterwarnings("error::semraft.SemraftWarning")

D = np.array([DISTORTION])
KALIBR = """cam0:
  cam_overlaps: []
  camera_model: pinhole
  distortion_coeffs: [-0.3, 0.1, 1e-05, -0.002]
  distortion_model: radtan
  intrinsics: [500, 510, 322, 178]
  resolution: [640, 360]
  rostopic: /front/image_raw
"""
INI = """# oST version 5.0 parameters
[image]
width
640
height
360

[narrow_stereo]
camera matrix
500 0 322
0 510 178
0 0 1

distortion
-0.3 0.1 0.00001 -0.002 0
rectification
1 0 0
0 1 0
0 0 1
"""


def opencv(suffix=".yaml", **entries):
    storage = cv2.FileStorage(suffix, cv2.FILE_STORAGE_WRITE | cv2.FILE_STORAGE_MEMORY)
    for name, value in entries.items():
        storage.write(name, value)
    return storage.releaseAndGetString()


def message(width=640, height=360, matrix=K, **entries):
    lens = {"K": matrix.ravel().tolist(), "D": list(DISTORTION)}
    return yaml.safe_dump({"width": width, "height": height, **lens, **entries})


def roi(left, top, width, height):
    return {"x_offset": left, "y_offset": top, "width": width, "height": height, "do_rectify": False}


def interactive_calibration(suffix):
    size = np.array([[640, 360]], np.int32)
    return opencv(suffix, cameraResolution=size, cameraMatrix=K, dist_coeffs=D, dist_coeffs_std_dev=D / 9)


FILES = {
    "xml": interactive_calibration(".xml"),
    "json": interactive_calibration(".json"),
    "yaml": interactive_calibration(".yaml"),
    "autoware": opencv(CameraExtrinsicMat=np.eye(4), CameraMat=K, DistCoeff=D) + "ImageSize: [640, 360]",
    "script": json.dumps({"mtx": K.tolist(), "dist_coefs": D.tolist(), "DIM": [640, 360]}, indent="\t"),
    "distortion": ROS.replace("distortion_coefficients", "distortion"),
    "dist_coefficients": ROS.replace("distortion_coefficients", "dist_coefficients"),
    "target": f"{ROS}board_width: 9\nsquare_size: 0.025\navg_reprojection_error: 0.2\npixel_format: rgb8",
    "kalibr": KALIBR,
    "ini": INI,
    "ini with carriage returns": INI.replace("\n", "\r"),
    "projection": message(P=[410, 0, 325, -90, 0, 480, 177, 0, 0, 0, 1, 0]),
    "aliases": f"{ROS}rectification_matrix: &identity [1, 0, 0, 0, 1, 0, 0, 0, 1]\nrotation: *identity",
    "whole sensor": message(roi=roi(0, 0, 0, 0), binning_x=0, binning_y=0, P=[0] * 12),
    "roi": message(1280, 720, K + np.outer([318, 180, 0], [0, 0, 1]), roi=roi(318, 180, 640, 360)),
    "unequal binning": message(1280, 360, np.array([[1000, 0, 644.5], *K[1:]]), binning_x=2, binning_y=1),
}


@pytest.mark.parametrize("name", FILES)
def test_each_format_gives_the_same_camera_without_a_warning(tmp_path, name):
    camera = read(tmp_path, FILES[name])
    np.testing.assert_allclose(camera.intrinsics, K)
    assert (camera.size, camera.model, camera.distortion[:4]) == ((360, 640), "plumb_bob", DISTORTION[:4])


@pytest.mark.parametrize("line", ["fisheye_model: true", "fisheye_model: 1", "camera_model: equidistant"])
def test_a_fisheye_is_recognized(tmp_path, line):
    assert read(tmp_path, opencv(K=K, D=D[:, :4] / 10) + line).model == "equidistant"


def test_an_off_center_roi_is_cropped_before_it_is_binned(tmp_path):
    stated = read(tmp_path, message(roi=roi(0, 100, 400, 200), binning_x=2, binning_y=2))
    found = camera_for((100, 200), camera=stated).intrinsics
    np.testing.assert_allclose(found, [[250, 0, 160.75], [0, 255, 38.75], [0, 0, 1]])


@pytest.mark.parametrize(
    ("text", "named"),
    [
        (message(768, 432), r"principal point \(322, 178\).*768x432"),
        (message(roi=[3, 5, 600, 340]), "not read: roi"),
        (message(resolution=[1280, 720]), "not read: resolution"),
        (message(resolution="720p"), "not read: resolution"),
        (message(right_matrix=K.tolist()), "not read: right_matrix"),
        (message(video={"frame_shape": [720, 1280]}), "not read: video.frame_shape"),
        (f"width: 1280\n{message()}", "not read: width"),
    ],
    ids=range(7),
)
def test_what_is_ignored_or_contradictory_gets_one_warning(tmp_path, text, named):
    with pytest.warns(SemraftWarning, match=named) as caught:
        np.testing.assert_array_equal(read(tmp_path, text).intrinsics, K)
    assert len(caught) == 1


@pytest.mark.parametrize("line", ["kc: -0.3", "distorsion: [-0.3, 0.1]", "lens: [-0.3, 0.1, 0, 0, 0]"])
def test_an_unread_distortion_is_refused(tmp_path, line):
    with pytest.raises(ValueError, match=f"{line.partition(':')[0]} .* distortion_coefficients"):
        read(tmp_path, opencv(K=K) + line)


def test_frames_that_were_cropped_on_one_side_need_their_size(tmp_path):
    assert camera_for((360, 960), camera=read(tmp_path, message(960, 360))).size == (360, 960)
    for size in ((360, 960), (240, 426)):
        with pytest.raises(ValueError, match="image_width"):
            camera_for(size, camera=read(tmp_path, opencv(K=K)))


ALIASES = "a0: &a0 [1, 1, 1, 1]\n" + "".join(f"a{n + 1}: &a{n + 1} [*a{n}, *a{n}]\n" for n in range(40))


def saved_by_numpy(**arrays):
    buffer = io.BytesIO()
    np.savez(buffer, **arrays)
    return buffer.getvalue()


REJECTED = {
    "D is pickled": saved_by_numpy(K=K, D=D.astype(object)),
    "camera_matrix is missing": saved_by_numpy(calibration={"mtx": K}),
    "arrays can't be read": saved_by_numpy(mtx=K)[:-30],
    "fx .* not finite": b'{"fx": NaN, "fy": 510, "cx": 322, "cy": 178}',
    "cx is missing": b'{"fx": 500, "fy": 510}',
    "is not text.*A camera file is": pickle.dumps({"mtx": K}),
    "missing.*A camera file is": b"1 PINHOLE 640 360 500 510 322 178",
    "not read: P0": b"P0: 7.2e+02 0 6.0e+02 0",
    "not read: Camera.fx|matrix is missing": b"%YAML:1.0\nCamera.fx: 500",
    "XML with the root <calibration>": b"<calibration><f>500</f></calibration>",
    "XML is malformed": FILES["xml"][:-30].encode(),
    "omni": KALIBR.replace("pinhole", "omni").encode(),
    "cam0, cam1": (KALIBR + KALIBR.replace("cam0", "cam1")).encode(),
    "pass fisheye .* fifth coefficient": opencv(K=K, D=D[:, :4]).encode(),
    "contradicts": KALIBR.replace("pinhole", "fisheye").encode(),
    "roi .* 640x360": message(roi=roi(100, 0, 640, 360)).encode(),
    "principal point": message(320, 180).encode(),
    "1280x720 pixels: state the size": message(1280, 720, binning_x=2, binning_y=2).encode(),
    "aliases": f"{ALIASES}camera_matrix: *a40".encode(),
    "nested": b"camera_matrix: &a [*a]",
    "M1, M2": opencv(M1=K, M2=K).encode(),
}


@pytest.mark.parametrize("named", REJECTED)
def test_an_unsupported_file_is_rejected_by_name(tmp_path, named):
    (tmp_path / "camera").write_bytes(REJECTED[named])
    with pytest.raises(ValueError, match=f"camera: .*{named}"):
        read_camera(tmp_path / "camera")


class Trap:
    def __reduce__(self):
        return pytest.fail, ("a pickle was loaded",)


@pytest.mark.filterwarnings("error")
@pytest.mark.parametrize("names", ["mtx dist", "camera_matrix dist_coeffs", "cameraMatrix distCoeffs", "K D"])
def test_the_arrays_of_numpy_are_read_and_no_pickle_is_loaded(tmp_path, names):
    arrays = dict(zip(names.split(), (K, D), strict=True))
    others = {"ret": 0.3, "rvecs": np.array([Trap()]), "tvecs": np.ones((14, 3, 1)), "image_size": (640, 360)}
    np.savez_compressed(tmp_path / "lens.npz", **arrays, **others)
    camera = read_camera(tmp_path / "lens.npz")
    np.testing.assert_array_equal(camera.intrinsics, K)
    assert (camera.size, camera.model, camera.distortion) == ((360, 640), "plumb_bob", DISTORTION)


PINHOLE = {"fx": 500, "fy": 510, "cx": 322, "cy": 178}
NAMED = {"k1": -0.3, "k2": 0.1, "p1": 1e-05, "p2": -0.002}
BENT = (-0.02, 0.003, 0.001, 0.0005)
NAMED_FISHEYE = dict(zip(("k1", "k2", "k3", "k4"), BENT, strict=True))


@pytest.mark.filterwarnings("error")
@pytest.mark.parametrize(
    ("entries", "model", "distortion"),
    [
        (PINHOLE, "plumb_bob", (0,) * 5),
        (PINHOLE | NAMED | {"width": 640, "height": 360}, "plumb_bob", DISTORTION),
        (PINHOLE | {"k1": -0.3, "k2": 0.1, "k3": 0.01}, "plumb_bob", (-0.3, 0.1, 0, 0, 0.01)),
        ({"intrinsics": PINHOLE, "distortion": NAMED}, "plumb_bob", DISTORTION),
        ({"intrinsic": {"fx": 500, "fy": 510, "u0": 322, "v0": 178}}, "plumb_bob", (0,) * 5),
        ({"fx": 500, "fy": 510, "ppx": 322, "ppy": 178, "coeffs": DISTORTION}, "plumb_bob", DISTORTION),
        (PINHOLE | NAMED_FISHEYE, "equidistant", BENT),
        (PINHOLE | NAMED_FISHEYE | {"p1": 0, "p2": 0, "camera_model": "OPENCV_FISHEYE"}, "equidistant", BENT),
    ],
)
def test_values_with_keys_of_their_own(tmp_path, entries, model, distortion):
    camera = read(tmp_path, json.dumps(entries))
    np.testing.assert_array_equal(camera.intrinsics, K)
    assert (camera.model, camera.distortion) == (model, distortion)


def test_a_missing_principal_point_is_the_center(tmp_path):
    with pytest.warns(SemraftWarning, match="center"):
        camera = read(tmp_path, json.dumps({"fl_x": 500, "fl_y": 510, "w": 640, "h": 360}))
    assert camera.intrinsics[:2, 2].tolist() == [319.5, 179.5]


@pytest.mark.parametrize("extra", [{}, {"distortion_model": "equidistant"}])
def test_fisheye_settles_four_coefficients(tmp_path, extra):
    path = tmp_path / "lens.json"
    path.write_text(json.dumps({"DIM": [640, 360], "K": K.tolist(), "D": BENT} | extra), "utf-8")
    camera = StatedLens.of(path, None, None, fisheye=True).camera
    assert (camera.model, camera.distortion) == ("equidistant", BENT)
    path.write_text(json.dumps({"K": K.tolist(), "D": DISTORTION}), "utf-8")
    with pytest.raises(ValueError, match="omit fisheye"):
        StatedLens.of(path, None, None, fisheye=True)


@pytest.mark.parametrize(
    "point",
    [{"principal_point": [124, 86]}, {"px": 124, "py": 86}, {"center": {"x": 124, "y": 86}}, {"c": "124 86"}],
    ids=str,
)
def test_a_principal_point_under_another_key_is_rejected(tmp_path, point):
    with pytest.raises(ValueError, match=f"{min(point)}.*cx and cy"):
        read(tmp_path, json.dumps({"fx": 360, "fy": 360, "width": 440, "height": 186} | point))
