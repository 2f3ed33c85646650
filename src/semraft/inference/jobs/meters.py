"""The scale of a job: its camera from a known speed, and what it does if the scale is unknown."""

from dataclasses import replace
from pathlib import Path
from typing import Any

from semraft.inference.job_options import JobOptions
from semraft.inference.jobs.clips import Clip
from semraft.inference.lens.calibration.automatic import find_camera
from semraft.inference.lens.calibration.footage import Footage
from semraft.inference.lens.calibration.known_speed import apply_known_speed, check_known_speed
from semraft.inference.lens.calibration.stated import describe_unknown_scale
from semraft.sample.geometry.camera import Camera
from semraft.system.notices import inform, option, warn

ONLY_METERS = frozenset({"depth", "trajectory"})
"""The formats that are empty without a scale."""
WITH_METERS = ONLY_METERS | {"pairs", "objects", "report"}
CAMERA_OPTIONS = ("camera", "intrinsics", "field_of_view", "fisheye", "camera_height")


def calibrate_by_known_speed(paths: tuple[Path, ...], name: str, options: JobOptions) -> JobOptions:
    """Replace the camera's options by the camera that they and the known speed give on the first input."""
    if options.known_speed is None:
        return options
    clip = Clip(paths, options, name, quiet=True)  # The job opens the input again.
    if (first := next(clip.frame_pairs.pairs, None)) is None:
        raise ValueError(f"{option('known_speed')} needs a drive, but {paths[0]} has no pair of frames")
    footage = Footage.of(clip, clip.sequence_of(first), beyond_cut=True)
    check_known_speed(options.known_speed, footage, paths[0])
    fixed = options.mask_for(first.image1.shape[:2])
    camera = apply_known_speed(find_camera(clip, first, options, True), footage, options.known_speed, fixed)
    if camera is None:
        return replace(options, known_speed=None)
    # A user who states the whole camera for all inputs has declared them to be of one camera.
    is_one_camera = options.camera is not None or (options.lens.focal_options and options.camera_height)
    stated = {name: getattr(options, name) for name in CAMERA_OPTIONS}
    if not is_one_camera and len(clip.sequences) > 1:
        inform(describe_other_cameras(f"the first sequence of {clip.name}"))
    scaled: dict[str, Any] = dict.fromkeys(stated) | {"camera": camera}
    return replace(options, unscaled_camera=stated, is_one_camera=bool(is_one_camera), **scaled)


def describe_other_cameras(scaled: str) -> str:
    """Return the line that says which footage a known speed scales, and how the rest gets meters."""
    return (
        f"{option('known_speed')} scales only {scaled}, because the rest may come from other cameras: for "
        f"one camera, run `semraft calibrate` with the known speed, and pass its file as {option('camera')}"
    )


def report_unknown_scale(camera: Camera, options: JobOptions, is_drive: bool) -> str:
    """Say how to get meters if an output lacks them, and raise a ValueError if every output is empty.

    Returns:
        The advice that the job withholds if the camera only stands, or an empty string.
    """
    formats = set(options.formats)
    if formats and formats <= ONLY_METERS and options.overlay is None:
        raise ValueError(describe_unknown_scale(camera, f"{option('formats')} {min(formats)} would be empty"))
    line = describe_unknown_scale(camera)
    if formats & ONLY_METERS:
        warn(line)
    elif is_drive and (options.overlay is not None or formats & WITH_METERS):
        return line
    elif "objects" in formats:
        inform(line)
    return ""
