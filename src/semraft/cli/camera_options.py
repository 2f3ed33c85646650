"""The options that describe the camera of a drive, for all commands that follow one."""

from dataclasses import dataclass
from pathlib import Path
from typing import Annotated

from tyro.conf import FlagCreatePairsOff, arg


@dataclass(frozen=True)
class CameraOptions:
    """The `CameraArguments` of the Python functions as options."""

    mask: Annotated[Path | None, arg(metavar="FILE")] = None
    """An image that is white where the frames are fixed to the camera, such as on the hood. The refinement is
    then used, and gives these pixels zero flow."""
    camera: Annotated[Path | None, arg(metavar="FILE")] = None
    """A camera file: the result of `semraft calibrate`, or a calibration by ROS, OpenCV or Kalibr. It is
    scaled to the frames, which must not be rectified."""
    intrinsics: Annotated[tuple[float, float, float, float] | None, arg(metavar="FX FY CX CY")] = None
    """The focal lengths and the principal point, in the pixels of the frames."""
    field_of_view: Annotated[float | None, arg(metavar="DEG")] = None
    """The horizontal field of view. Default: measured in the turns."""
    fisheye: FlagCreatePairsOff[bool] = False
    """The lens is an equidistant fisheye, as wide dashcams nearly are. Use it with --field-of-view, or with
    the four coefficients of cv2.fisheye in --camera."""
    camera_height: Annotated[float | None, arg(metavar="M")] = None
    """The camera's height above the road. Results in meters need it and the lens, or a known speed."""
    frames_per_s: float | None = None
    """The frame rate of the recording. Default: from the times that the input states."""


CameraFlags = Annotated[CameraOptions, arg(name="")]
KnownSpeed = Annotated[
    tuple[float, float] | None,
    arg(
        metavar="SECONDS KM_H",
        help="A time of the first input, and the speed that a speedometer or the dashcam shows at that time. "
        "It gives results in meters without the lens and the height.",
    ),
]
Track = Annotated[
    int | None, arg(metavar="N", help="The video track to read, counted from 0. Default: the main track.")
]
