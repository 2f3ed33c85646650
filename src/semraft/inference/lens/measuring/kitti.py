"""Reading of the calibration files of KITTI raw and of KITTI's odometry benchmark."""

import re
from pathlib import Path

import numpy as np

from semraft.sample.geometry.camera import STATED, Camera
from semraft.storage.paths import absolute_path
from semraft.storage.records import read_text

HEIGHT_M = 1.65
"""The height of KITTI's cameras above the road (Geiger et al., 2013)."""


def find_kitti_camera(frame: Path) -> tuple[Camera, Path] | None:
    """Return the camera and the calibration file of a frame in KITTI's layout, or None."""
    folder = absolute_path(frame).parent
    if folder.name == "data" and (raw := re.fullmatch(r"image_(0[0-3])", folder.parent.name)):
        drive = folder.parent.parent
        if drive.name.endswith("_extract"):  # These frames are not rectified.
            return _read(drive.parent / "calib_cam_to_cam.txt", f"K_{raw[1]}", f"S_{raw[1]}", f"D_{raw[1]}")
        return _read(drive.parent / "calib_cam_to_cam.txt", f"P_rect_{raw[1]}", f"S_rect_{raw[1]}")
    if odometry := re.fullmatch(r"image_([0-3])", folder.name):
        return _read(folder.parent / "calib.txt", f"P{odometry[1]}")
    return None


def _read(path: Path, matrix: str, size: str = "", distortion: str = "") -> tuple[Camera, Path] | None:
    """Read the lines with these names. A file without them is not KITTI's."""
    try:
        lines = dict(line.split(":", 1) for line in read_text(path).splitlines() if ":" in line)
        values = {name: np.array(lines[name].split(), float) for name in (matrix, size, distortion) if name}
        camera = Camera(
            size=(round(values[size][1]), round(values[size][0])) if size else None,
            intrinsics=values[matrix].reshape(3, -1)[:, :3].copy(),
            distortion=tuple(values[distortion].tolist()) if distortion else (0.0,) * 5,
            height_m=HEIGHT_M,
            height_certainty=STATED,
        )
    except OSError, ValueError, KeyError, IndexError:
        return None
    return camera, path
