"""Find a camera's entries under the names that calibration tools use, and list those that are not read."""

import re
from collections.abc import Iterator, Mapping
from typing import Any

import numpy as np

MATRIX_NAMES = "fx", "fy", "cx", "cy"
COEFFICIENT_NAMES = "k1", "k2", "p1", "p2", "k3", "k4", "k5", "k6"
"""The coefficients of an ordinary lens, in OpenCV's order."""
SPELLINGS = {
    "camera_matrix": r"cam(era)?(matrix|mat|mtx)|k|intrinsics?(matrix)?|cameraintrinsics?|mtx",
    "distortion_coefficients": r"d|coeffs|dist(ortion)?(coeff?(icient)?s?|params|parameters)?",
    "distortion_model": r"dist(ortion)?(model|type)",
    "camera_model": r"(camera|lens)?model(type)?|(camera|lens)type",
    "fisheye_model": r"(is|use)?fisheye(model)?",
    "image_width": r"(image|img|frame)?width|w",
    "image_height": r"(image|img|frame)?height|h",
    "image_size": r"(image|img|frame)size|(camera|image)?resolution|dim",
    "projection_matrix": r"p|projection(matrix)?|newcamera(matrix|mtx)",
    "roi": r"roi",
    "binning_x": r"binningx",
    "binning_y": r"binningy",
    "camera_height_m": r"cameraheightm",
    "fx": r"fx|flx|focal(length)?x",
    "fy": r"fy|fly|focal(length)?y",
    "cx": r"cx|ppx|u0|principal(point)?x",
    "cy": r"cy|ppy|v0|principal(point)?y",
    **{name: name for name in COEFFICIENT_NAMES},
    "semraft": r"semraft",
}
"""The keys of each entry, in lowercase and without punctuation."""
MAX_NESTING = 4

_NUMBER = re.compile(r"(?<![\w.])\d[\d.]*")
_LIKE_DISTORTION = re.compile(r"dist(?!ance)|coef|radial|tangential|fisheye|^(camera)?([kpd]\d|d|kc|xi)$")
_LIKE_MATRIX = re.compile(
    r"matrix|mtx|(?<!for)mat$|intrinsic|focal|principal|projection|^([fc][xy]|[kp]|m\d)$"
)
_LIKE_SIZE = re.compile(
    r"size|resolution|width|height|shape|dim|crop|binning|^roi|roi$|^([wh]|res|rows|cols)$"
)
_UNRELATED = re.compile(
    r"board|square|pattern|marker|grid|extrinsic|rotation|translation|rectification|std(dev)?$|err|^header$"
)
"""Matches the keys for the calibration target, the camera's pose and the residuals, which are not needed."""


def find_entries(document: Mapping[str, Any]) -> tuple[dict[str, Any], list[str]]:
    """Return the entries by their names in `SPELLINGS`, and the other keys that look like a part of a camera.

    Raises:
        ValueError: The file has no camera or several, or an unknown key may hold a value that is missing.
    """
    values: dict[str, Any] = {}
    others = {}
    # ROS's own spelling takes precedence, and otherwise the longer and more specific one.
    items = sorted(_unwrap_camera(document), key=lambda item: (item[0] not in SPELLINGS, -len(item[0])))
    for key, value in items:
        name = _standard_name(key, value)
        if name is None or not _is_equal(values.setdefault(name, value), value):
            others[key] = value
    for whole, parts in (("camera_matrix", MATRIX_NAMES), ("distortion_coefficients", COEFFICIENT_NAMES)):
        if whole in values:
            others |= {name: values.pop(name) for name in parts if name in values}
    if "image_size" in values and {"image_width", "image_height"} <= values.keys():
        size = values.pop("image_size")
        if not _is_equal(size, [values["image_width"], values["image_height"]]):
            others |= {key: value for key, value in items if value is size}
    has_distortion = "distortion_coefficients" in values
    is_complete = has_distortion or "k1" in values
    unread = dict(sorted(_list_unread(others, is_complete), key=lambda item: item[0]))
    if "camera_matrix" not in values and "fx" not in values:
        unread_note = f", and these keys are not read: {', '.join(unread)}" if unread else ""
        raise ValueError(f"camera_matrix is missing{unread_note}")
    distortion = [key for key, value in unread.items() if _is_distortion(key, value)]
    if distortion and not has_distortion:
        raise ValueError(
            f"{', '.join(distortion)} may be the distortion: state it as distortion_coefficients in "
            "OpenCV's order, or as [0, 0, 0, 0, 0] if the lens has none"
        )
    numeric = {key: len(_NUMBER.findall(str(value))) for key, value in others.items()}
    point = [key for key, count in numeric.items() if count and not _UNRELATED.search(normalize_name(key))]
    if values.keys().isdisjoint(("camera_matrix", "cx", "cy")) and sum(map(numeric.__getitem__, point)) >= 2:
        raise ValueError(
            f"cx and cy are missing, and {', '.join(sorted(point))} may hold the principal point: state it "
            "in pixels as cx and cy"
        )
    return values, list(unread)


def read_numbers(entries: Mapping[str, Any], name: str, *counts: int) -> np.ndarray:
    """Read a number, a list or a matrix with `data`, which has one of `counts` values if any are given."""
    if name not in entries:
        raise ValueError(f"{name} is missing")
    values = _to_numbers(entries[name])
    if values is None:
        raise ValueError(f"{name} holds something that is not a number")
    if not np.isfinite(values).all():
        raise ValueError(f"{name} holds a number that is not finite")
    if counts and len(values) not in counts:
        raise ValueError(f"{name} has {len(values)} numbers, but needs {' or '.join(map(str, counts))}")
    return values


def normalize_name(name: object) -> str:
    """Convert a key or the name of a model to lowercase letters and digits."""
    return re.sub("[^a-z0-9]", "", str(name).lower())


def find_entry_name(key: str) -> str | None:
    """Return the entry of `SPELLINGS` that a key may stand for."""
    return next((name for name, keys in SPELLINGS.items() if re.fullmatch(keys, normalize_name(key))), None)


def _to_numbers(value: Any) -> np.ndarray | None:
    try:
        return np.array(value.get("data", "") if isinstance(value, dict) else value, np.float64).ravel()
    except ValueError, TypeError:
        return None


def _count_numbers(value: Any) -> int:
    numbers = _to_numbers(value)
    return 0 if numbers is None else len(numbers)


def _is_equal(first: Any, second: Any) -> bool:
    first_numbers, second_numbers = _to_numbers(first), _to_numbers(second)
    if first == second or first_numbers is None or second_numbers is None:
        return bool(first == second)
    return np.array_equal(first_numbers, second_numbers)


def _is_section(value: Any) -> bool:
    return isinstance(value, dict) and "data" not in value


def _standard_name(key: str, value: Any) -> str | None:
    """Return the name of an entry, unless its value shows that the key has another meaning in this file."""
    name = find_entry_name(key)
    match name:
        case "camera_matrix" | "distortion_coefficients":
            is_usable = key == name or (isinstance(value, list | dict) and not _is_section(value))
        case "image_size":
            is_usable = _count_numbers(value) == 2
        case "projection_matrix":
            is_usable = _count_numbers(value) in (9, 12)
        case "roi":  # OpenCV's scripts store a list under this key: the valid part of an undistorted image.
            is_usable = isinstance(value, dict) and "x_offset" in value
        case "camera_model" | "fisheye_model":
            is_usable = not isinstance(value, dict)
        case _ if name in MATRIX_NAMES + COEFFICIENT_NAMES or len(key) == 1:  # K1, P1 and H may be matrices.
            is_usable = _count_numbers(value) == 1
        case _:
            is_usable = True
    return name if is_usable else None


def _find_cameras(section: Mapping[str, Any], parents: tuple[str, ...] = ()) -> Iterator[tuple[str, ...]]:
    """Yield the keys that lead to each section with a camera matrix."""
    if any(_standard_name(key, value) in ("camera_matrix", "fx") for key, value in section.items()):
        yield parents
    elif len(parents) < MAX_NESTING:
        for key, value in section.items():
            if _is_section(value):
                yield from _find_cameras(value, (*parents, key))


def _unwrap_camera(document: Mapping[str, Any]) -> list[tuple[str, Any]]:
    """Return the entries of the camera's section, such as Kalibr's `cam0`, and then those around it."""
    cameras = list(_find_cameras(document))
    if len(cameras) > 1:
        names = ", ".join(".".join(keys) for keys in cameras)
        raise ValueError(f"the file describes several cameras ({names}): pass a copy with only one of them")
    outer: list[tuple[str, Any]] = []
    for parent in cameras[0] if cameras else ():
        outer += [(key, value) for key, value in document.items() if key != parent]
        document = document[parent]
    items: list[tuple[str, Any]] = []
    for key, value in (*document.items(), *outer):
        is_group = _is_section(value) and {"k1", "k2"} <= value.keys()
        items += value.items() if is_group else [(key, value)]
    return items


def _is_distortion(key: str, value: Any) -> bool:
    """Return whether an entry has numbers other than 0, under the name or in the count of a distortion."""
    numbers = _to_numbers(value)
    is_named = _LIKE_DISTORTION.search(normalize_name(key.rpartition(".")[2])) is not None
    if numbers is None:
        return is_named and _is_section(value)
    return bool(numbers.any()) and (is_named or len(numbers) in (5, 8, 14))


def _list_unread(
    others: Mapping[str, Any], has_distortion: bool, depth: int = 0
) -> Iterator[tuple[str, Any]]:
    for key, value in others.items():
        name = normalize_name(key.partition(" (")[0])
        if _UNRELATED.search(name):
            continue
        may_be_distortion = not has_distortion and _count_numbers(value) in (4, 5, 8, 14)
        if may_be_distortion or any(
            like.search(name) for like in (_LIKE_DISTORTION, _LIKE_MATRIX, _LIKE_SIZE)
        ):
            yield key, value
        elif _is_section(value) and depth < MAX_NESTING:
            for inner_key, inner_value in _list_unread(value, has_distortion, depth + 1):
                yield f"{key}.{inner_key}", inner_value
