"""The keyword arguments that the public functions for videos share."""

from collections.abc import Mapping, Sequence
from typing import Any, Literal, TypedDict

import numpy as np

from semraft.inference.lens.stated_lens import to_camera, to_matrix
from semraft.inference.stream.options import read_fixed_mask
from semraft.models.running.settings import NamedStart
from semraft.sample.geometry.camera import Camera
from semraft.storage.paths import PathName


class CameraArguments(TypedDict, total=False):
    """What you know of a camera. `calibrate` and `adapt` take these keywords.

    Attributes:
        mask: An image file or an array (H, W) that is bright on the parts that are fixed to the camera.
        camera: A camera file or the result of `calibrate`, in place of the lens's other options.
        intrinsics: The camera's matrix K (3, 3), or its values (fx, fy, cx, cy), in the frames' pixels.
        field_of_view: The horizontal field of view in degrees, in place of `intrinsics`.
        fisheye: `field_of_view`, `intrinsics` or the file `camera` describes an equidistant fisheye lens.
        camera_height: The camera's height above the road in meters.
        frames_per_s: The frame rate of the input. Default: the video's.
    """

    mask: PathName | np.ndarray | None
    camera: PathName | Camera | None
    intrinsics: np.ndarray | Sequence[float] | Sequence[Sequence[float]] | None
    field_of_view: float | None
    fisheye: bool
    camera_height: float | None
    frames_per_s: float | None


class FlowArguments(CameraArguments, total=False):
    """The keywords that `Stream`, `predict_video` and `predict_files` take beside the `CameraArguments`.

    Attributes:
        fast: Use the fast pipeline, as for `predict`.
        independent: Solve each pair independently, as `predict` does.
        max_side: The working size, as for `predict`.
        num_updates: Number of flow update iterations. Default: the value stored with the weights.
        precision: The precision of the network. Default: the value stored with the weights.
        start: The initial flow as for `predict`, or "previous" for the flow of the preceding pair.
        average_classes: Average the decoder's class probabilities along the flow, which reduces flicker.
            The average starts again at a cut, and `independent` turns it off. Default: True.
        car_shape: Give each near car among the objects the flow of a car's shape. Default: True.
    """

    fast: bool
    independent: bool
    max_side: int | None
    num_updates: int | None
    precision: str
    start: NamedStart | Literal["previous"]
    average_classes: bool
    car_shape: bool


def read_arguments(arguments: Mapping[str, Any], kind: type = CameraArguments) -> dict[str, Any]:
    """Convert arguments to fields of `StreamOptions`. A keyword that `kind` lacks raises a TypeError."""
    if unknown := arguments.keys() - kind.__annotations__.keys():
        raise TypeError(f"got an unexpected keyword argument {min(unknown)!r}")
    return {
        **arguments,
        "mask": read_fixed_mask(arguments.get("mask")),
        "intrinsics": to_matrix(arguments.get("intrinsics")),
        "camera": to_camera(arguments.get("camera"), arguments.get("fisheye", False)),
    }
