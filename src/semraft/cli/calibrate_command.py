"""The command `semraft calibrate`."""

from pathlib import Path
from typing import Annotated

from tyro.conf import Positional, arg

from semraft.cli import fast_imports
from semraft.cli.camera_options import CameraFlags, CameraOptions, KnownSpeed, Track
from semraft.cli.frame_options import FrameRange, ObjectFlags, check_object_options, video_cut
from semraft.cli.options import Device, Overwrite
from semraft.config.label_models import ObjectOptions


def calibrate(
    inputs: Positional[tuple[Path, ...]],
    /,
    out: Annotated[Path, arg(metavar="FILE.yaml")] = Path("camera.yaml"),
    objects: Annotated[str, arg(metavar="PATH|detect")] = "",
    known_speed: KnownSpeed = None,
    camera: CameraFlags = CameraOptions(),
    frames: FrameRange = None,
    track: Track = None,
    object_options: ObjectFlags = ObjectOptions(),
    device: Device = "auto",
    overwrite: Overwrite = False,
) -> None:
    """Measure a camera on its own drives, and write a file for --camera.

    The focal length and the distortion are estimated from turns. Stated values are kept. A value that cannot
    be measured keeps its default, and a warning reports if the camera then gives no meters.

    Args:
        inputs: One or more videos, a folder of videos, or a folder of frames, all from the same camera.
        out: The camera file to write, in the format of ROS's camera_info.
        objects: Measure the camera's height from the size of cars, which `detect` finds with a pretrained
            model, or which a file or folder labels as for `semraft predict`.
    """
    with fast_imports():
        from semraft.inference.calibrate import calibrate as measure

    check_object_options(objects, object_options)
    calibrated_camera = measure(
        inputs,
        out,
        objects=objects,
        known_speed=known_speed,
        cut=video_cut(frames, 1),
        track=track,
        object_options=object_options,
        device=device,
        overwrite=overwrite,
        **vars(camera),
    )
    print(*calibrated_camera.describe(), f"camera: {out}", sep="\n")
