"""Adaptation of a camera to the size, the pixel aspect ratio and the black bars of the frames."""

from dataclasses import replace
from typing import NamedTuple

import numpy as np

from semraft.sample import Image, required
from semraft.sample.geometry.bars import find_picture
from semraft.sample.geometry.camera import ASSUMED_DISTORTION, ASSUMED_FOCAL_LENGTH, Camera
from semraft.sample.geometry.lens import FIELD_OF_VIEW_DEG, centered_intrinsics
from semraft.sample.geometry.sizes import scaling
from semraft.system.notices import warn

PHONE_DEG = 68.0
"""Portrait video is assumed to come from a phone, whose lens spans this angle along the longer side."""
FISHEYE_DEG = 120.0
"""The field of view that is assumed for a fisheye."""
ASPECT_TOLERANCE = 0.02
MAX_OFF_CENTER_FRAC = 0.12
"""A principal point that is farther from the center, in widths, is probably meant for another size."""
MIN_SIZE_RATIO = 1.15
"""The same holds if both coordinates differ from the center's by a common factor above this value."""
CERTAIN_SIZE_RATIO = 1.3
"""No lens is decentered by this factor, and the usual sizes of a video differ by at least as much."""


class FrameShape(NamedTuple):
    """The size, the active area and the pixel aspect ratio of a frame."""

    size: tuple[int, int]
    active_size: tuple[int, int]
    """The height and width between the black bars."""
    pixel_aspect: float
    """The width of a pixel divided by its height."""

    @classmethod
    def of(cls, image: Image, pixel_aspect: float = 1.0) -> FrameShape:
        """Measure a frame. Only equal bars on opposite sides count, since a dark hood is not a bar."""
        height, width = (
            part.stop - part.start if abs(part.start + part.stop - side) <= 0.02 * side else side
            for part, side in zip(find_picture(image, image), image.shape[:2], strict=True)
        )
        return cls((image.shape[0], image.shape[1]), (height, width), pixel_aspect)


def camera_with_angle(shape: FrameShape, field_of_view_deg: float, is_fisheye: bool) -> Camera:
    """Return the centered camera with this horizontal field of view between the black bars."""
    intrinsics = centered_intrinsics(shape.size, field_of_view_deg)
    if is_fisheye:
        intrinsics[[0, 1], [0, 1]] = shape.size[1] / np.radians(field_of_view_deg)
    intrinsics[[0, 1], [0, 1]] *= shape.active_size[1] / shape.size[1] * np.array([1, shape.pixel_aspect])
    camera = Camera(size=shape.size, intrinsics=intrinsics)
    return as_fisheye(camera) if is_fisheye else camera


def as_fisheye(camera: Camera) -> Camera:
    """Give a camera the lens whose radius is proportional to the angle."""
    return replace(camera, model="equidistant", distortion=(0.0,) * 4)


def assume_camera(shape: FrameShape, is_fisheye: bool) -> Camera:
    """Return the default camera for frames of this shape. Its field of view spans their longer side."""
    aspect = shape.active_size[1] * shape.pixel_aspect / shape.active_size[0]
    if is_fisheye:
        angle_deg = FISHEYE_DEG * min(aspect, 1)
    elif aspect < 1:
        angle_deg = 2 * np.degrees(np.arctan(aspect * np.tan(np.radians(PHONE_DEG) / 2)))
    else:
        angle_deg = FIELD_OF_VIEW_DEG
    camera = camera_with_angle(shape, angle_deg, is_fisheye)
    return replace(camera, focal_certainty=ASSUMED_FOCAL_LENGTH, distortion_certainty=ASSUMED_DISTORTION)


def scale_camera(camera: Camera, shape: FrameShape) -> Camera | None:
    """Scale a camera to the frames or to the area between their bars. Return None if neither fits."""
    if camera.size is None or camera.size == shape.size:
        return replace(camera, size=shape.size)
    for size in (shape.size, shape.active_size):
        stretch = size[1] / size[0] * camera.size[0] / camera.size[1]
        # The file may describe the stored pixels or the displayed ones.
        if min(abs(stretch - 1), abs(stretch * shape.pixel_aspect - 1)) < ASPECT_TOLERANCE:
            pixel_map = scaling(camera.size, size)
            pixel_map[:2, 2] += (shape.size[1] - size[1]) / 2, (shape.size[0] - size[0]) / 2
            return camera.warped(pixel_map, shape.size)
    return None


def require_centered(camera: Camera, name: str, remedy: str) -> None:
    """Raise a ValueError if a matrix that states no size may be for frames of another size.

    Args:
        camera: The matrix with the size of the frames.
        name: The option that states the matrix.
    """
    x, y = _locate_principal_point(camera)
    if abs(x - 0.5) > MAX_OFF_CENTER_FRAC or not 0 < y < 1 or _seems_scaled(x, y):
        raise ValueError(f"{name}: {_describe_principal_point(camera)}: {remedy}")


def check_stated_size(camera: Camera, name: str) -> None:
    """Check a file's matrix against the file's own size. The frames may have been cropped on any side."""
    x, y = _locate_principal_point(camera)
    remedy = "state the size that the matrix is for, and any cropping as roi"
    if not (0 < x < 1 and 0 < y < 1) or _seems_scaled(x, y, CERTAIN_SIZE_RATIO):
        raise ValueError(f"{_describe_principal_point(camera)}: {remedy}")
    if _seems_scaled(x, y):
        warn(f"{name}: {_describe_principal_point(camera)}: unless they were cropped, {remedy}")


def _locate_principal_point(camera: Camera) -> np.ndarray:
    """Return the principal point as fractions of the width and the height."""
    return np.asarray((camera.intrinsics[:2, 2] + 0.5) / required(camera.size)[::-1])


def _seems_scaled(x: float, y: float, ratio: float = MIN_SIZE_RATIO) -> bool:
    return bool(abs(np.log(2 * x)) >= np.log(ratio) and abs(np.log(x / y)) <= np.log(MIN_SIZE_RATIO))


def _describe_principal_point(camera: Camera) -> str:
    x, y = camera.intrinsics[:2, 2]
    height, width = required(camera.size)
    return f"the principal point ({x:g}, {y:g}) is far from the center of frames of {width}x{height} pixels"
