"""Camera files: ROS's camera_info YAML, which semraft also writes, and OpenCV's YAML."""

import re
from collections.abc import Mapping
from dataclasses import replace
from pathlib import Path
from typing import Any, get_args

import numpy as np
import yaml

from semraft.geometry.camera import STATED, Camera, Certainty, LensModel, Source
from semraft.geometry.lens import HEIGHT_RANGE_M
from semraft.notices import warn
from semraft.objects.text_files import read_user_text
from semraft.storage.atomic import write_text

NAMES = {
    "camera_matrix": ("cameramatrix", "k", "intrinsicmatrix", "mtx"),
    "distortion_coefficients": (
        "distortioncoefficients",
        "d",
        "distcoeffs",
        "distcoeff",
        "distortioncoeffs",
        "dist",
    ),
    "distortion_model": ("distortionmodel",),
    "image_width": ("imagewidth", "width"),
    "image_height": ("imageheight", "height"),
    "image_size": ("imagesize",),
    "camera_height_m": ("cameraheightm",),
    "fisheye_model": ("fisheyemodel",),
    "semraft": ("semraft",),
}
"""The spellings of each entry in ROS's files and messages and in OpenCV's samples, as lowercase letters."""
COEFFICIENTS: dict[str, tuple[int, ...]] = {
    "plumb_bob": (5, 4),
    "rational_polynomial": (8, 12, 14),
    "equidistant": (4,),
}
"""The numbers of coefficients that each model may have, the usual one first."""
MAX_BYTES = 10_000_000
_HEIGHT_LINE = re.compile(r"(?im)^[ \t]*(cam(era)?[ _-]?height|height[ _-]?m\b).{0,30}")
"""Matches a line in which a user has tried to add the camera's height."""
MIN_RADIUS_FRAC = 0.6
"""The distortion must be valid up to this fraction of the way from the center to the frame's side."""


def read_camera(path: Path) -> Camera:
    """Read a camera file. Its values count as stated, unless semraft wrote them and they are unchanged.

    Raises:
        ValueError: The file is missing or malformed.
    """
    if not path.is_file():
        raise ValueError(f"{path}: no such camera file")
    try:
        entries = _read_entries(path)
        return _with_certainties(_to_camera(entries, path), entries.get("semraft"))
    except ValueError as error:
        fault = str(error).removeprefix(f"{path}: ")
        raise ValueError(
            f"{path}: {fault}. A camera file is ROS's camera_info YAML or OpenCV's YAML"
        ) from None


def is_own_file(path: Path) -> bool:
    """Return whether a file is a camera file that semraft has written."""
    try:
        return "semraft" in _read_entries(path)
    except ValueError:
        return False


def _read_entries(path: Path) -> dict[str, Any]:
    if path.stat().st_size > MAX_BYTES:
        raise ValueError("the file is too large")
    try:
        content = read_user_text(path)
    except ValueError:  # Its advice is for tables.
        raise ValueError("the file is not text") from None
    # OpenCV writes a directive that is not YAML. All values are read as text, which ignores its tags too.
    text = re.sub(r"\A\s*%YAML.*", "", content)
    try:
        document = next(yaml.load_all(text, yaml.BaseLoader), None)
    except (yaml.YAMLError, RecursionError) as error:
        mark = getattr(error, "problem_mark", None)
        raise ValueError("the text is not YAML" + (f" at line {mark.line + 1}" if mark else "")) from None
    found = document if isinstance(document, dict) else {}
    plain = {re.sub("[^a-z0-9]", "", str(key).lower()): value for key, value in found.items()}
    if "cameraheightm" not in plain and (line := _HEIGHT_LINE.search(text)):
        warn(
            f"{path}: `{line[0].strip()}` is not read: write the height as `camera_height_m: METERS`, not "
            "indented and before the `---` that ends a message"
        )
    return {name: plain[key] for name, keys in NAMES.items() for key in keys[::-1] if key in plain}


def _numbers(entries: Mapping[str, Any], name: str, *counts: int) -> np.ndarray:
    """Read a number, a list or a matrix with `data`, which has one of `counts` values if any are given."""
    if name not in entries:
        raise ValueError(f"{name} is missing")
    entry = entries[name]
    try:
        values = np.array(entry.get("data", "") if isinstance(entry, dict) else entry, np.float64).ravel()
    except (ValueError, TypeError):
        raise ValueError(f"{name} holds something that is not a number") from None
    if not np.isfinite(values).all():
        raise ValueError(f"{name} holds a number that is not finite")
    if counts and len(values) not in counts:
        raise ValueError(f"{name} has {len(values)} numbers, but needs {' or '.join(map(str, counts))}")
    return values


def _to_camera(entries: Mapping[str, Any], path: Path) -> Camera:
    intrinsics = _numbers(entries, "camera_matrix", 9).reshape(3, 3)
    if min(intrinsics.diagonal()[:2]) < 2 or not np.allclose(
        [intrinsics[1, 0], *intrinsics[2]], [0, 0, 0, 1]
    ):
        raise ValueError("camera_matrix is not [fx, 0, cx, 0, fy, cy, 0, 0, 1] in pixels")
    model, distortion = _read_distortion(entries, path)
    camera = Camera(size=_read_size(entries), intrinsics=intrinsics, model=model, distortion=distortion)
    if camera.radial_curve()[1][-1] < MIN_RADIUS_FRAC * intrinsics[0, 2] / intrinsics[0, 0]:
        raise ValueError(
            f"distortion_coefficients fold the image back on itself: check that the model is {model}"
        )
    if "camera_height_m" not in entries:
        return camera
    height_m = float(_numbers(entries, "camera_height_m", 1)[0])
    if not HEIGHT_RANGE_M[0] <= height_m <= HEIGHT_RANGE_M[1]:
        raise ValueError(f"camera_height_m is {height_m:g}, which is not a height in meters")
    return replace(camera, height_m=height_m, height_certainty=STATED)


def _read_size(entries: Mapping[str, Any]) -> tuple[int, int] | None:
    if "image_width" in entries or "image_height" in entries:
        width, height = (_numbers(entries, name, 1)[0] for name in ("image_width", "image_height"))
    elif "image_size" in entries:
        width, height = _numbers(entries, "image_size", 2)
    else:
        return None
    if min(width, height) < 16:
        raise ValueError(f"the image size is {width:g}x{height:g}, which is not a size in pixels")
    return round(height), round(width)


def _read_distortion(entries: Mapping[str, Any], path: Path) -> tuple[LensModel, tuple[float, ...]]:
    values = (
        _numbers(entries, "distortion_coefficients") if "distortion_coefficients" in entries else np.zeros(0)
    )
    model: Any = str(entries.get("distortion_model", "")).lower()
    if model == "fisheye" or entries.get("fisheye_model") == "1":
        model = "equidistant"
    if not model:
        model = "plumb_bob" if len(values) <= 5 else "rational_polynomial"
        if len(values) == 4 and values.any():
            warn(
                f"{path} names no model, so its four coefficients are read as k1, k2, p1 and p2: if they "
                "come from cv2.fisheye, add the line `distortion_model: equidistant`"
            )
    if model not in COEFFICIENTS:
        raise ValueError(f"distortion_model is {model!r}, but must be one of {', '.join(COEFFICIENTS)}")
    counts = COEFFICIENTS[model]
    if not values[max(counts) :].any():  # Some tools pad the coefficients with zeros.
        values = values[: max(counts)]
    if not values.any():
        values = np.zeros(counts[0])
    return model, tuple(
        _numbers({"distortion_coefficients": values}, "distortion_coefficients", *counts).tolist()
    )


def _with_certainties(camera: Camera, notes: object) -> Camera:
    """Apply what semraft has noted about each value. A value that the user has changed since is stated."""
    if not isinstance(notes, dict):
        return camera

    def noted(name: str, value: float) -> Certainty | None:
        note = notes.get(name)
        if not isinstance(note, dict) or note.get("source") not in get_args(Source):
            return None
        is_unchanged = np.isclose(_numbers(note, "value", 1)[0], value, rtol=1e-5)
        return Certainty(note["source"], abs(float(_numbers(note, "std", 1)[0]))) if is_unchanged else None

    focal_px = camera.intrinsics[0, 0]
    scale = noted("scale", focal_px * camera.height_m)
    return replace(
        camera,
        focal_certainty=noted("focal_length", focal_px) or STATED,
        distortion_certainty=noted("distortion", camera.distortion[0]) or STATED,
        height_certainty=noted("height", camera.height_m) or camera.height_certainty,
        measured_scale_std=None if scale is None else scale.std,
    )


def format_camera(camera: Camera) -> str:
    """Return the text of a camera file."""

    def matrix(values: np.ndarray) -> dict[str, Any]:
        return {"rows": len(values), "cols": values.shape[1], "data": values.ravel().tolist()}

    def note(value: float, certainty: Certainty) -> dict[str, Any]:
        return {"value": float(value), "source": certainty.source, "std": round(float(certainty.std), 4)}

    focal_px = camera.intrinsics[0, 0]
    notes = {
        "focal_length": note(focal_px, camera.focal_certainty),
        "distortion": note(camera.distortion[0], camera.distortion_certainty),
        "height": note(camera.height_m, camera.height_certainty),
    }
    if camera.measured_scale_std is not None:
        notes["scale"] = note(focal_px * camera.height_m, Certainty("measured", camera.measured_scale_std))
    size = {} if camera.size is None else {"image_width": camera.size[1], "image_height": camera.size[0]}
    entries = {
        **size,
        "camera_name": "camera",
        "camera_matrix": matrix(camera.intrinsics),
        "distortion_model": camera.model,
        "distortion_coefficients": matrix(np.array([camera.distortion], np.float64)),
        "rectification_matrix": matrix(np.eye(3)),
        "projection_matrix": matrix(np.c_[camera.intrinsics, np.zeros(3)]),
        "camera_height_m": float(camera.height_m),
        "semraft": notes,
    }
    comments = "".join(f"# {line}\n" for line in camera.describe())
    return comments + str(yaml.safe_dump(entries, sort_keys=False, default_flow_style=None, width=200))


def write_camera(path: Path, camera: Camera) -> None:
    """Write a camera file atomically."""
    write_text(path, format_camera(camera))
