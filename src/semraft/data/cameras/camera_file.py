"""Read the camera files of ROS, OpenCV and Kalibr, and write ROS's camera_info YAML."""

import re
from collections.abc import Mapping
from dataclasses import replace
from pathlib import Path
from typing import Any, get_args

import numpy as np
import yaml

from semraft.data.cameras.camera_entries import (
    COEFFICIENT_NAMES,
    MATRIX_NAMES,
    find_entries,
    normalize_name,
    read_numbers,
)
from semraft.data.cameras.camera_syntax import parse_document, read_text
from semraft.data.cameras.frames import ASPECT_TOLERANCE, FrameShape, assume_camera, check_stated_size
from semraft.sample.geometry.camera import (
    ASSUMED_DISTORTION,
    MAX_SCALE_STD,
    STATED,
    Camera,
    Certainty,
    LensModel,
    Source,
    scale_distortion,
    scale_focal_length,
)
from semraft.sample.geometry.lens import HEIGHT_RANGE_M
from semraft.sample.geometry.sizes import scaling
from semraft.storage.atomic import write_text
from semraft.system.notices import inform, option, warn

MODELS: dict[str, LensModel] = {
    "plumbbob": "plumb_bob",
    "radtan": "plumb_bob",
    "radialtangential": "plumb_bob",
    "brownconrady": "plumb_bob",
    "none": "plumb_bob",
    "rationalpolynomial": "rational_polynomial",
    "equidistant": "equidistant",
    "equi": "equidistant",
    "fisheye": "equidistant",
    "opencvfisheye": "equidistant",
    "kannalabrandt": "equidistant",
}
"""The distortion models by their names in the calibration tools."""
UNSUPPORTED_MODELS = ("omni", "omnidir", "mei", "ds", "doublesphere", "ucm", "eucm", "scaramuzza", "fov")
COEFFICIENTS: dict[str, tuple[int, ...]] = {
    "plumb_bob": (5, 4),
    "rational_polynomial": (8, 12, 14),
    "equidistant": (4,),
}
"""The numbers of coefficients that each model may have, the usual one first."""
_HEIGHT_LINE = re.compile(
    r"""(?im)^[ \t]*(?P<quote>"?)(?:cam(?:era)?[ _-]?height|height(?=[ _-]m))(?P<unit>[ _-]?m)?"?[ \t]*[:=]"""
    r"""[ \t]*["']?(?P<meters>\d+(?:[.,]\d+)?)[ \t]*m?["']?,?[ \t]*(?:#.*)?\r?$"""
)
"""Matches a line with the camera's height, wherever a user has added it."""
MIN_RADIUS_FRAC = 0.6
"""The distortion must be valid up to this fraction of the way from the center to the frame's side."""


def read_camera(path: Path, fisheye: bool = False) -> Camera:
    """Read a camera file. Its values count as stated, unless semraft wrote them and they are unchanged.

    The camera describes raw frames, after any cropping that the file states. A `SemraftWarning` reports each
    part of the file that may matter but is not used. `fisheye` gives the model, if the file names none.

    Raises:
        ValueError: The file is missing, malformed, ambiguous or in an unsupported format.
    """
    if not path.is_file():
        raise ValueError(f"{path}: no such camera file")
    try:
        return _parse_camera(read_text(path), path, fisheye)
    except ValueError as error:
        raise ValueError(
            f"{path}: {getattr(error, 'reason', error)}. A camera file is ROS's YAML or INI, OpenCV's YAML, "
            "JSON, XML or .npz, or Kalibr's YAML. For a lens without distortion, "
            f"{option('intrinsics')} needs no file"
        ) from None


def _parse_camera(text: str, path: Path, fisheye: bool) -> Camera:
    text, height = _extract_height(text)
    entries, unread = find_entries(parse_document(text))
    if height is not None:
        entries["camera_height_m"] = height
        unread = [key for key in unread if not _HEIGHT_LINE.match(f"{key.rpartition('.')[2]}: 1")]
    camera = _with_certainties(_to_camera(entries, fisheye), entries.get("semraft"), path)
    if unread:
        warn(
            f"{path}: these keys are not read: {', '.join(unread)}. If they describe these frames, state "
            "their values as camera_matrix, distortion_coefficients, image_width, image_height and "
            "camera_height_m"
        )
        if entries.keys().isdisjoint(("distortion_coefficients", "k1")):
            camera = replace(camera, distortion_certainty=ASSUMED_DISTORTION)

    # The check precedes the cropping, because a region of interest can lie anywhere on the sensor.
    if camera.size is not None and "semraft" not in entries:
        check_stated_size(camera, str(path))
    cropped = _apply_roi(camera, entries, path)
    binning = _read_binning(entries)
    # Equal binning keeps the aspect ratio, so scaling the camera to the frames accounts for it.
    return cropped if binning[0] == binning[1] else _apply_binning(cropped, binning)


def _extract_height(text: str) -> tuple[str, str | None]:
    """Return a text without its lines for the camera's height, which may break its syntax, and the last one.

    A key without the unit counts only if its value is plausible in meters. JSON keeps its lines.
    """
    height = None
    for line in _HEIGHT_LINE.finditer(text):
        meters = line["meters"].replace(",", ".")
        if line["unit"] or HEIGHT_RANGE_M[0] <= float(meters) <= HEIGHT_RANGE_M[1]:
            height = meters
            if not line["quote"]:
                text = text[: line.start()] + " " * len(line[0]) + text[line.end() :]
    return text, height


def _apply_roi(camera: Camera, entries: Mapping[str, Any], path: Path) -> Camera:
    """Crop a camera to ROS's region of interest, in which a width or height of 0 means the whole side."""
    if "roi" not in entries:
        return camera
    roi = {f"roi.{key}": value for key, value in entries["roi"].items()}
    left, top, width, height = (
        round(read_numbers(roi, f"roi.{key}", 1)[0]) for key in ("x_offset", "y_offset", "width", "height")
    )
    full_height, full_width = camera.size or (top + height, left + width)
    width, height = width or full_width, height or full_height
    if (left, top, width, height) == (0, 0, full_width, full_height):
        return camera
    region = f"{width}x{height} pixels at ({left}, {top})"
    if not (0 <= left < left + width <= full_width and 0 <= top < top + height <= full_height):
        raise ValueError(
            f"the roi of {region} does not lie within {full_width}x{full_height}: state the size of the "
            "whole sensor, or remove the roi if the matrix includes it"
        )
    inform(f"{path}: the frames are assumed to show the roi of {region}")
    return camera.warped(np.array([[1.0, 0, -left], [0, 1, -top], [0, 0, 1]]), (height, width))


def _read_binning(entries: Mapping[str, Any]) -> list[float]:
    """Return the vertical and the horizontal binning. In ROS, 0 means the same as 1."""
    names = ("binning_y", "binning_x")
    return [max(float(read_numbers(entries, name, 1)[0]), 1.0) if name in entries else 1.0 for name in names]


def _apply_binning(camera: Camera, binning: list[float]) -> Camera:
    if camera.size is None:
        return camera
    size = tuple(max(round(side / factor), 1) for side, factor in zip(camera.size, binning, strict=True))
    return camera.warped(scaling(camera.size, size), size)


def _read_matrix(entries: Mapping[str, Any]) -> np.ndarray:
    if "camera_matrix" in entries:
        values = read_numbers(entries, "camera_matrix", 9, 4)
    else:
        if entries.keys().isdisjoint(("cx", "cy")) and (size := _read_size(entries)):
            warn("the camera file has no cx and cy, so the principal point is taken to be the center")
            entries = {**entries, "cx": (size[1] - 1) / 2, "cy": (size[0] - 1) / 2}
        values = np.concatenate([read_numbers(entries, name, 1) for name in MATRIX_NAMES])
    if len(values) == 4:
        fx, fy, cx, cy = values
        values = np.array([fx, 0, cx, 0, fy, cy, 0, 0, 1])
    matrix = values.reshape(3, 3)
    if min(matrix.diagonal()[:2]) < 2 or not np.allclose([matrix[1, 0], *matrix[2]], [0, 0, 0, 1]):
        raise ValueError("camera_matrix is not [fx, 0, cx, 0, fy, cy, 0, 0, 1] in pixels")
    return matrix


def _to_camera(entries: Mapping[str, Any], fisheye: bool) -> Camera:
    model, distortion = _read_distortion(entries, fisheye)
    intrinsics = _read_matrix(entries)
    camera = Camera(size=_read_size(entries), intrinsics=intrinsics, model=model, distortion=distortion)
    if camera.radial_curve()[1][-1] < MIN_RADIUS_FRAC * intrinsics[0, 2] / intrinsics[0, 0]:
        raise ValueError(
            f"distortion_coefficients fold the image back on itself: check that the model is {model}"
        )
    if "camera_height_m" not in entries:
        return camera
    height_m = float(read_numbers(entries, "camera_height_m", 1)[0])
    if not HEIGHT_RANGE_M[0] <= height_m <= HEIGHT_RANGE_M[1]:
        raise ValueError(f"camera_height_m is {height_m:g}, which is not a height in meters")
    return replace(camera, height_m=height_m, height_certainty=STATED)


def _read_size(entries: Mapping[str, Any]) -> tuple[int, int] | None:
    if "image_width" in entries or "image_height" in entries:
        width, height = (read_numbers(entries, name, 1)[0] for name in ("image_width", "image_height"))
    elif "image_size" in entries:
        width, height = read_numbers(entries, "image_size", 2)
    else:
        return None
    if min(width, height) < 16:
        raise ValueError(f"the image size is {width:g}x{height:g}, which is not a size in pixels")
    return round(height), round(width)


def _read_model(entries: Mapping[str, Any]) -> LensModel | None:
    """Return the distortion model that a file names. Its `camera_model` may also be a product's name."""
    camera_model = normalize_name(entries.get("camera_model", ""))
    if camera_model in UNSUPPORTED_MODELS:
        raise ValueError(f"the camera model {camera_model!r} is not supported: calibrate it as equidistant")
    if normalize_name(entries.get("fisheye_model")) in ("1", "true", "yes", "on"):
        return "equidistant"
    name = entries.get("distortion_model")
    if not name:
        return MODELS.get(camera_model)
    if (model := MODELS.get(normalize_name(name))) is None:
        raise ValueError(f"distortion_model is {name!r}, but must be one of {', '.join(COEFFICIENTS)}")
    if MODELS.get(camera_model, model) != model:
        raise ValueError(f"camera_model {camera_model} contradicts distortion_model {name}: remove one")
    return model


def _join_coefficients(entries: Mapping[str, Any], is_fisheye: bool) -> np.ndarray:
    """Return the coefficients that have keys of their own, in OpenCV's order."""
    named = {name: read_numbers(entries, name, 1)[0] for name in COEFFICIENT_NAMES if name in entries}
    order = ("k1", "k2", "k3", "k4", "k5", "k6", "p1", "p2") if is_fisheye else COEFFICIENT_NAMES
    values = np.array([named.get(name, 0.0) for name in order])
    return values if values[5:].any() else values[:5]


def _read_distortion(entries: Mapping[str, Any], fisheye: bool) -> tuple[LensModel, tuple[float, ...]]:
    name = "distortion_coefficients"
    model = _read_model(entries)
    if name in entries:
        values = read_numbers(entries, name)
        if model is None and fisheye and len(values) in (0, 4):
            model = "equidistant"
    else:
        has_tangential = "p1" in entries or "p2" in entries
        if model is None and not has_tangential and (fisheye or "k4" in entries):
            model = "equidistant"
        values = _join_coefficients(entries, model == "equidistant")
    if model is None:
        model = "plumb_bob" if len(values) <= 5 else "rational_polynomial"
        if len(values) == 4 and values.any():
            raise ValueError(
                f"four coefficients fit two values of distortion_model: pass {option('fisheye')} if they "
                "come from cv2.fisheye, or append a fifth coefficient of 0 if they are k1, k2, p1 and p2"
            )
    counts = COEFFICIENTS[model]
    if not values[max(counts) :].any():  # Some tools pad the coefficients with zeros.
        values = values[: max(counts)]
    if not values.any():
        values = np.zeros(counts[0])
    return model, tuple(read_numbers({name: values}, name, *counts).tolist())


def _with_certainties(camera: Camera, notes: object, path: Path) -> Camera:
    """Apply what semraft has noted about each value. A value that the user has changed since is stated."""
    if not isinstance(notes, dict):
        return camera

    def noted(name: str, value: float) -> Certainty | None:
        note = notes.get(name)
        if not isinstance(note, dict) or note.get("source") not in get_args(Source):
            return None
        is_unchanged = np.isclose(read_numbers(note, "value", 1)[0], value, rtol=1e-5)
        return (
            Certainty(note["source"], abs(float(read_numbers(note, "std", 1)[0]))) if is_unchanged else None
        )

    distortion = noted("distortion", camera.distortion[0]) or STATED
    focal_px = camera.intrinsics[0, 0]
    focal_note = notes.get("focal_length")
    if isinstance(focal_note, dict) and focal_note.get("source") in get_args(Source):
        noted_px = max(float(read_numbers(focal_note, "value", 1)[0]), 1)
        factor = _find_focal_change(camera, noted_px, focal_note)
        focal_px = focal_px if factor is None else factor * noted_px  # These are the pixels of the notes.
        if focal_note["source"] == "assumed" and distortion.source == "measured":
            # The coefficients are relative to the focal length that the user has replaced.
            camera = scale_distortion(camera, focal_px / noted_px)
            if factor is None:
                warn(
                    f"{path}: the distortion is converted to the edited focal length. If the image size was "
                    "edited too, add the former width as `image_width` to the entry `focal_length`"
                )
    scale = noted("scale", focal_px * camera.height_m)
    focal = noted("focal_length", focal_px)
    if scale is None and focal and focal.std > MAX_SCALE_STD and isinstance(notes.get("height"), dict):
        # A corrected height keeps the scale of a known speed, and thereby settles the focal length.
        noted_m = float(read_numbers(notes["height"], "value", 1)[0])
        if scale := noted("scale", focal_px * noted_m):
            camera = replace(camera, focal_certainty=focal, distortion_certainty=distortion)
            camera = scale_focal_length(camera, noted_m / camera.height_m)
    return replace(
        camera,
        focal_certainty=focal or STATED,
        distortion_certainty=distortion,
        height_certainty=noted("height", camera.height_m) or camera.height_certainty,
        measured_scale_std=None if scale is None else scale.std,
    )


def _find_focal_change(camera: Camera, noted_px: float, note: Mapping[str, Any]) -> float | None:
    """Return the factor by which a user has changed the focal length, relative to the image's width.

    It is 1 for a file that was scaled as a whole, and None if the width of the note is unknown.
    """
    factor = float(camera.intrinsics[0, 0]) / noted_px
    if np.isclose(factor, 1, rtol=1e-5):
        return 1
    if camera.size is None:
        return factor
    if "image_width" in note:
        zoom = camera.size[1] / max(float(read_numbers(note, "image_width", 1)[0]), 1)
    elif note["source"] == "assumed":  # It follows from the size, unless the frames have black bars.
        assumed = assume_camera(FrameShape(camera.size, camera.size, 1.0), camera.model == "equidistant")
        zoom = float(assumed.intrinsics[0, 0]) / noted_px
    else:
        return None
    if np.isclose(zoom, 1, rtol=1e-5):
        return factor
    if abs(factor / zoom - 1) < ASPECT_TOLERANCE:  # Scaled sizes and matrices are rounded.
        return 1
    return factor / zoom if "image_width" in note else None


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
    if camera.size is not None:
        notes["focal_length"]["image_width"] = camera.size[1]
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
