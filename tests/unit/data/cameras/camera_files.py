"""A known camera, and ways to read it from a file."""

import numpy as np

from semraft.data.cameras.camera_file import read_camera
from semraft.data.cameras.frames import FrameShape
from semraft.inference.lens.calibration.stated import state_camera
from semraft.inference.lens.stated_lens import to_camera, to_matrix
from semraft.inference.stream.options import StreamOptions

K = np.array([[500.0, 0, 322], [0, 510, 178], [0, 0, 1]])
DISTORTION = (-0.3, 0.1, 1e-05, -0.002, 0.0)
ROS = """image_width: 640
image_height: 360
camera_name: front
camera_matrix:
  rows: 3
  cols: 3
  data: [500, 0, 322, 0, 510, 178, 0, 0, 1]
distortion_model: plumb_bob
distortion_coefficients:
  rows: 1
  cols: 5
  data: [-0.3, 0.1, 1e-05, -0.002, 0]
"""


def read(tmp_path, text, encoding="utf-8"):
    (tmp_path / "camera.yaml").write_text(text, encoding)
    return read_camera(tmp_path / "camera.yaml")


def camera_for(size, picture=None, aspect=1.0, file=None, camera=None, intrinsics=None, **others):
    shape = FrameShape(size, picture or size, aspect)
    options = StreamOptions(camera=to_camera(camera), intrinsics=to_matrix(intrinsics), **others)
    return state_camera(options, shape, file)
