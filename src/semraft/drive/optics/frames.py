"""Adaptation of a camera to the size, the pixel aspect ratio and the black bars of the frames."""

from dataclasses import replace
from typing import NamedTuple

import numpy as np

from semraft.drive.scene.picture.bars import find_picture
from semraft.geometry.camera import ASSUMED_DISTORTION, ASSUMED_FOCAL_LENGTH, Camera
from semraft.geometry.lens import FIELD_OF_VIEW_DEG, centered_intrinsics
from semraft.geometry.sizes import scaling
from semraft.sample import Image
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


class FrameShape(NamedTuple):
    """The size, the active area and the pixel aspect ratio of a frame."""

    size: tuple[int, int]
    active_size: tuple[int, int]
    """The height and width between the black bars."""
    pixel_aspect: float
    """The width of a pixel divided by its height."""

    @classmethod
    def of(cls, image: Image, pixel_aspect: float = 1.0) -> "FrameShape":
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


def check_principal_point(camera: Camera, name: str, remedy: str) -> None:
    """Warn if a camera's matrix seems to be for another size. `name` is the option or file that states it."""
    if camera.size is not None and not _suits_size(camera):
        x, y = camera.intrinsics[:2, 2]
        warn(
            f"{name} has its principal point at ({x:g}, {y:g}), far from the center of frames of "
            f"{camera.size[1]}x{camera.size[0]} pixels (width x height). Unless they were cropped on one "
            f"side, speeds and distances will be wrong: {remedy}"
        )


def _suits_size(camera: Camera) -> bool:
    """Return whether the principal point is plausible for the camera's frame size."""
    assert camera.size is not None
    x, y = (camera.intrinsics[:2, 2] + 0.5) / camera.size[::-1]
    if abs(x - 0.5) > MAX_OFF_CENTER_FRAC or not 0 < y < 1:
        return False
    limit = np.log(MIN_SIZE_RATIO)
    return bool(abs(np.log(2 * x)) < limit or abs(np.log(x / y)) > limit)
