"""The command `semraft calibrate`."""

from pathlib import Path
from typing import Annotated

from tyro.conf import Positional, arg

from semraft.cli import fast_imports
from semraft.cli.camera_options import (
    CameraFile,
    CameraHeight,
    FieldOfView,
    Fisheye,
    FixedMask,
    FramesPerS,
    Intrinsics,
    KnownSpeed,
    Track,
)
from semraft.cli.frame_options import FrameRange, ObjectFlags, object_options, video_cut
from semraft.cli.options import Device, LabelTable, Overwrite
from semraft.config.label_models import DETECTOR, MASK_MODEL, LabelModel, MaskModel, ObjectReading


def calibrate(
    inputs: Positional[tuple[Path, ...]],
    /,
    out: Annotated[Path, arg(metavar="FILE.yaml")] = Path("camera.yaml"),
    objects: Annotated[str, arg(metavar="PATH|detect")] = "",
    known_speed: KnownSpeed = None,
    camera: CameraFile = None,
    intrinsics: Intrinsics = None,
    field_of_view: FieldOfView = None,
    fisheye: Fisheye = False,
    camera_height: CameraHeight = None,
    mask: FixedMask = None,
    frames: FrameRange = None,
    frames_per_s: FramesPerS = None,
    track: Track = None,
    reading: ObjectFlags = ObjectReading(),
    label_table: LabelTable = None,
    model: LabelModel = DETECTOR,
    mask_model: MaskModel = MASK_MODEL,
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

    calibrated_camera = measure(
        inputs,
        out,
        objects=objects,
        known_speed=known_speed,
        camera=camera,
        intrinsics=intrinsics,
        field_of_view=field_of_view,
        fisheye=fisheye,
        camera_height=camera_height,
        mask=mask,
        cut=video_cut(frames, 1),
        frames_per_s=frames_per_s,
        track=track,
        object_options=object_options(objects, reading, label_table, model, mask_model),
        device=device,
        overwrite=overwrite,
    )
    print(*calibrated_camera.describe(), f"camera: {out}", sep="\n")
