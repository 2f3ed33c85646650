"""The options by which a user states a lens, for pairs, streams and jobs alike."""

import os
from dataclasses import dataclass, replace

import numpy as np

from semraft.data.cameras.camera_entries import normalize_name
from semraft.data.cameras.camera_file import COEFFICIENTS, MODELS, read_camera
from semraft.data.cameras.frames import (
    FrameShape,
    as_fisheye,
    assume_camera,
    camera_with_angle,
    require_centered,
    scale_camera,
)
from semraft.sample import required
from semraft.sample.geometry.camera import ASSUMED_DISTORTION, Camera, Certainty
from semraft.sample.geometry.lens import HEIGHT_RANGE_M
from semraft.sample.geometry.matrix import Matrix
from semraft.storage.paths import user_path
from semraft.system.notices import option

FIELD_OF_VIEW_RANGE_DEG = 5, 170
MAX_PINHOLE_DEG = 95.0
"""Wider lenses on vehicles are seldom free of distortion."""


@dataclass(frozen=True, eq=False)
class StatedLens:
    """What a user has said about a lens. `CameraArguments` describes the fields."""

    camera: Camera | None = None
    intrinsics: Matrix | None = None
    field_of_view: float | None = None
    fisheye: bool = False

    @classmethod
    def of(cls, camera: object, intrinsics: object, field_of_view: float | None, fisheye: bool) -> StatedLens:
        """Read and check the arguments of a public function."""
        lens = cls(to_camera(camera, fisheye), to_matrix(intrinsics), field_of_view, fisheye)
        lens.check()
        return lens

    @property
    def focal_options(self) -> list[str]:
        """The names of the given options that state a focal length."""
        return [name for name in ("camera", "intrinsics", "field_of_view") if getattr(self, name) is not None]

    @property
    def options(self) -> list[str]:
        """The names of all given options."""
        return self.focal_options + (["fisheye"] if self.fisheye else [])

    @property
    def may_be_fisheye(self) -> bool:
        """Whether the angle is so wide that its focal length depends on a distortion that is not stated."""
        return (self.field_of_view or 0) > MAX_PINHOLE_DEG and not self.fisheye

    def check(self) -> None:
        """Raise a ValueError if the angle has another unit, or if two options contradict each other."""
        require_range("field_of_view", self.field_of_view, FIELD_OF_VIEW_RANGE_DEG, "degrees")
        rivals = self.focal_options
        if len(rivals) > 1:
            raise ValueError(f"{option(rivals[0])} and {option(rivals[1])} both describe the lens: omit one")
        if self.fisheye and self.camera is not None and self.camera.model != "equidistant":
            raise ValueError(
                f"{option('camera')} has the distortion of an ordinary lens ({self.camera.model}): omit "
                f"{option('fisheye')}, or pass the four coefficients of cv2.fisheye"
            )

    def for_frames(self, shape: FrameShape, may_be_cropped: bool = False) -> Camera:
        """Return the camera for frames of a shape. What is not stated is assumed.

        Raises:
            ValueError: The camera is for frames of another aspect ratio. Or it states no size, and its
                principal point is far from the center of frames that cannot be cropped.
        """
        if self.camera is not None:
            camera = _from_file(self.camera, shape)
            if self.camera.size is None and not may_be_cropped:
                remedy = "add the size that the matrix is for as image_width and image_height"
                require_centered(camera, option("camera"), remedy)
            return camera
        if self.intrinsics is not None:
            camera = Camera(size=shape.size, intrinsics=self.intrinsics)
            if not may_be_cropped:
                remedy = f"scale the values to this size, or describe cropped frames in {option('camera')}"
                require_centered(camera, option("intrinsics"), remedy)
            return as_fisheye(camera) if self.fisheye else camera
        if self.field_of_view is None:
            return assume_camera(shape, self.fisheye)
        camera = camera_with_angle(shape, self.field_of_view, self.fisheye)
        if not self.may_be_fisheye:
            return camera
        fisheye = camera_with_angle(shape, self.field_of_view, is_fisheye=True)
        std = float(np.log(fisheye.intrinsics[0, 0] / camera.intrinsics[0, 0]))
        return replace(
            camera, focal_certainty=Certainty("stated", std), distortion_certainty=ASSUMED_DISTORTION
        )


def require_range(name: str, value: float | None, limits: tuple[float, float], unit: str) -> None:
    """Raise a ValueError if an option is given and lies outside its limits."""
    low, high = limits
    if value is not None and not low <= value <= high:
        raise ValueError(f"{option(name)} is {value}: expected {low:g} to {high:g} {unit}")


def _from_file(stated: Camera, shape: FrameShape) -> Camera:
    camera = scale_camera(stated, shape)
    if camera is None:
        assert stated.size is not None
        raise ValueError(
            f"{option('camera')} is for frames of {stated.size[1]}x{stated.size[0]} pixels (width x height), "
            f"but the input has another aspect ratio at {shape.size[1]}x{shape.size[0]}: pass the file "
            "of this video mode, or measure one with `semraft calibrate`"
        )
    return camera


def to_camera(camera: object, fisheye: bool = False) -> Camera | None:
    """Check a camera, or read it from its file."""
    if camera is None:
        return None
    if isinstance(camera, Camera):
        return _checked_camera(camera)
    if not isinstance(camera, str | os.PathLike):
        raise ValueError(
            "camera: expected a camera file or the result of calibrate. Pass a matrix as intrinsics"
        )
    return read_camera(user_path(camera), fisheye)


def _checked_camera(camera: Camera) -> Camera:
    """Convert and check the values that a program has put into a camera, such as OpenCV's arrays."""
    matrix = required(to_matrix(camera.intrinsics))
    if (model := MODELS.get(normalize_name(camera.model))) is None:
        raise ValueError(f"camera: the model is {camera.model!r}: expected one of {', '.join(COEFFICIENTS)}")
    distortion = tuple(np.ravel(camera.distortion).tolist())
    if model == "equidistant":
        if any(distortion[4:]):
            raise ValueError(f"camera: the model equidistant has 4 coefficients, but got {len(distortion)}")
        distortion = (*distortion, 0.0, 0.0, 0.0, 0.0)[:4]
    require_range("camera.height_m", camera.height_m, HEIGHT_RANGE_M, "meters")
    if getattr(camera.intrinsics, "shape", ()) == matrix.shape:  # Its data type is part of a job's key.
        matrix = camera.intrinsics
    return replace(camera, intrinsics=matrix, model=model, distortion=distortion)


def to_matrix(intrinsics: object) -> Matrix | None:
    """Convert a camera matrix, or the four numbers fx, fy, cx and cy."""
    if intrinsics is None:
        return None
    values = np.array(intrinsics, np.float64)
    if values.shape == (4,):
        fx, fy, cx, cy = values
        values = np.array([[fx, 0, cx], [0, fy, cy], [0, 0, 1]])
    is_matrix = values.shape == (3, 3) and np.allclose([values[1, 0], *values[2]], [0, 0, 0, 1])
    if not (is_matrix and np.isfinite(values).all() and min(values[0, 0], values[1, 1]) >= 2):
        raise ValueError(
            f"{option('intrinsics')}: expected fx, fy, cx and cy in pixels, or their matrix K, "
            f"got {np.asarray(intrinsics).tolist()}"
        )
    return values
