"""The implementation of `semraft calibrate`, which measures a camera on its own drives."""

import math
import os
from collections.abc import Sequence
from pathlib import Path
from typing import NamedTuple, Unpack

import torch

from semraft import runtime
from semraft.config.label_models import ObjectOptions, warn_of_unused
from semraft.data.cameras.camera_file import write_camera
from semraft.data.cameras.frames import FrameShape, scale_camera
from semraft.data.frames import WHOLE, Cut
from semraft.inference.arguments import CameraArguments, read_arguments
from semraft.inference.job_options import JobOptions
from semraft.inference.jobs.clips import Clip, find_recordings
from semraft.inference.jobs.identity import identify_calibration
from semraft.inference.lens.calibration.distortion_search import measure_distortion, settle_wide_lens
from semraft.inference.lens.calibration.footage import Footage
from semraft.inference.lens.calibration.known_speed import apply_known_speed, check_known_speed, scale_of
from semraft.inference.lens.calibration.lens_search import Effort, measure_lens
from semraft.inference.lens.calibration.scale import measure_cars
from semraft.inference.lens.calibration.stated import describe_unknown_scale, state_camera
from semraft.inference.lens.measuring.height import with_known_scale, with_measured_height
from semraft.inference.objects.sources import open_objects
from semraft.sample.geometry.camera import Camera
from semraft.storage.output_file import OutputFile
from semraft.storage.paths import PathName, expand_home, is_same_path, user_path, user_paths
from semraft.system.notices import inform, option, warn

EFFORT = Effort(scanned=20_000, turns=12)
DETECTED_FRAMES = 40
"""The number of frames in which "detect" looks for cars."""
LABELED_FRAMES = 150
"""The number of frames whose cars are read from files."""


class _Input(NamedTuple):
    clip: Clip
    footage: Footage
    shape: FrameShape
    file: Path | None


def calibrate(
    inputs: PathName | Sequence[PathName],
    out: PathName | None = None,
    *,
    objects: PathName = "",
    known_speed: tuple[float, float] | None = None,
    cut: Cut = WHOLE,
    track: int | None = None,
    object_options: ObjectOptions = ObjectOptions(),
    device: torch.device | str = "cpu",
    overwrite: bool = False,
    **arguments: Unpack[CameraArguments],
) -> Camera:
    """Measure a camera on its own drives, as `semraft calibrate` does.

    The focal length and the distortion are estimated from turns. Stated values are kept. A value that cannot
    be measured keeps its default, and a `SemraftWarning` reports if the camera then gives no meters.

    Args:
        inputs: One or more videos, a folder of videos, or a folder of frames, all from the same camera.
        out: The camera file to write.
        objects: "detect", or a file or folder with the objects of one input. Their cars give the height.
        known_speed: A time of the first input in seconds, and the speed at that time in km/h. It gives the
            metric scale, even without a turn.
        cut: The frames to use.
        track: The video track, counted from 0. Default: the main track.
        object_options: The options of `objects`.
        device: The device for the models of "detect".
        overwrite: Replace `out`, even if you have changed it or it was measured on other inputs.
        **arguments: The `CameraArguments`, such as `camera_height`. The stated and measured values of
            `camera` are kept.

    Returns:
        The camera, which `Stream`, `predict_files` and `adapt` take as `camera`.

    Raises:
        ValueError: An input or an option is invalid, the inputs have different aspect ratios, or `out`
            is a file that semraft did not write, or that it has measured on other inputs.

    Examples:
        >>> import cv2
        >>> sample = semraft.open_dataset("world", split="val", size=(96, 192))[0]
        >>> cv2.imwrite("1.png", sample.image1) and cv2.imwrite("2.png", sample.image2)
        True
        >>> camera = semraft.calibrate(".", "camera.yaml", field_of_view=90, camera_height=1.4)
        >>> camera.describe()[0]
        'focal length: 96 px, or 90 degrees horizontally (stated)'
    """
    options = JobOptions(
        **read_arguments(arguments),
        cut=cut,
        track=track,
        object_options=object_options,
        objects=expand_home(objects or ""),
        out=Path(),
    )
    warn_of_unused(options.object_options, options.objects)
    paths = user_paths(inputs)
    device = runtime.choose_device(str(device)) if options.objects == "detect" else "cpu"
    output = None if out is None else _open_output(user_path(out), overwrite, arguments.get("camera"))
    sequences = _open_inputs(paths, options, needs_first=known_speed is not None)
    if output is not None:
        clips = dict.fromkeys(sequence.clip for sequence in sequences)
        output = output._replace(identity=identify_calibration(clips, options, known_speed))
        output.check(arguments.get("mask"), options.objects)
    calibration = state_camera(options, sequences[0].shape, sequences[0].file)
    for sequence in sequences:
        _scale_to(calibration, sequence)
    if known_speed is not None:
        check_known_speed(known_speed, sequences[0].footage, sequences[0].clip.inputs[0])
    if options.objects not in ("", "detect") and len({sequence.clip for sequence in sequences}) > 1:
        raise ValueError(f"{option('objects')} {options.objects} labels one input: pass one, or use `detect`")

    fixed = options.mask_for(sequences[0].shape.size)
    footages = [sequence.footage for sequence in sequences]
    if options.lens.may_be_fisheye:
        calibration = settle_wide_lens(options, sequences[0].shape, footages, sequences[0].clip.name)
    stated_camera = calibration
    if calibration.focal_certainty.source == "assumed":
        calibration = _measure_lens(calibration, sequences, options)
        calibration = measure_distortion(calibration, footages, fixed, sequences[0].clip.name)
    if calibration.height_certainty.source == "assumed" and options.objects:
        calibration = _measure_height(calibration, sequences, options, device)
    elif options.objects:
        warn(f"{option('objects')} is not used, because the height is {calibration.height_certainty.source}")
    if known_speed is not None:
        calibration = apply_known_speed(calibration, sequences[0].footage, known_speed, fixed) or calibration
    elif stated_camera.measured_scale_std is not None and stated_camera.scale_std < calibration.scale_std:
        calibration = with_known_scale(
            calibration, scale_of(stated_camera) / scale_of(calibration), stated_camera.scale_std
        )
        inform("kept the scale that an earlier known speed has given")
    if not calibration.has_scale:
        warn(describe_unknown_scale(calibration))
    if output is not None:
        with output.writing() as path:
            write_camera(path, calibration)
    return calibration


def _open_output(out: Path, overwrite: bool, camera: PathName | Camera | None) -> OutputFile:
    """Return the checked camera file. An unchanged one of semraft may be refined in place."""
    if out.suffix.lower() not in (".yaml", ".yml"):
        raise ValueError(f"{option('out')} {out}: the name of a camera file ends in .yaml")
    stated = user_path(camera) if isinstance(camera, str | os.PathLike) else ""
    is_refined = is_same_path(stated, out) and not OutputFile(out, "camera").describe_obstacle()
    output = OutputFile(out, "camera", overwrite, replaces_others=is_refined)
    output.check("" if is_refined else stated)
    return output


def _open_inputs(paths: Sequence[Path], options: JobOptions, needs_first: bool) -> list[_Input]:
    """Open each sequence of the inputs. A video among several that cannot be read is left out."""
    recordings = find_recordings(paths, chapters=False) or {tuple(paths): ""}
    sequences: list[_Input] = []
    for files, name in recordings.items():
        try:
            sequences += _open_sequences(Clip(files, options, name))
        except ValueError as error:
            if len(recordings) == 1 or (needs_first and not sequences):
                raise
            warn(f"leaving out a video: {error}")
    if not sequences:
        raise ValueError(
            f"{paths[0]} has no two consecutive frames that can be read: pass a video of a drive"
        )
    return sequences


def _open_sequences(clip: Clip) -> list[_Input]:
    sequences = []
    for sequence in clip.sequences:
        footage = Footage.of(clip, sequence, beyond_cut=False)
        if (first := next(footage.read_pairs(sequence.start, len(sequence)), None)) is not None:
            shape = FrameShape.of(first.image1, float(clip.pixel_aspect(first.image1.shape[:2])))
            file = first.source if isinstance(first.source, Path) else None
            sequences.append(_Input(clip, footage, shape, file))
    return sequences


def _scale_to(camera: Camera, sequence: _Input) -> Camera:
    scaled = scale_camera(camera, sequence.shape)
    if scaled is None:
        height, width = sequence.shape.size
        raise ValueError(
            f"{sequence.file or sequence.clip.inputs[0]} has frames of {width}x{height} pixels "
            "(width x height), with a different aspect ratio than the first input: pass the videos of one "
            "camera in one mode"
        )
    return scaled


def _measure_lens(camera: Camera, sequences: Sequence[_Input], options: JobOptions) -> Camera:
    inform("searching for turns")
    lens = measure_lens(
        camera,
        [sequence.footage for sequence in sequences],
        EFFORT,
        options.mask_for(sequences[0].shape.size),
    )
    if lens.camera is not None:
        angles = ", ".join(f"{angle:.0f}" for angle in lens.angles_deg)
        inform(f"measured the lens in {len(lens.angles_deg)} of {lens.turns} turns, of {angles} degrees")
        return lens.camera
    reason = "its turns are too gentle or show too few static features" if lens.turns else "it has no turn"
    inform(
        f"the lens is undetermined by this footage, because {reason}: add a video of the same camera with "
        "turns at junctions, by day and between buildings or trees"
    )
    return camera


def _measure_height(
    camera: Camera, sequences: Sequence[_Input], options: JobOptions, device: torch.device | str
) -> Camera:
    frames = DETECTED_FRAMES if options.objects == "detect" else LABELED_FRAMES
    heights = []
    for sequence in sequences[:: math.ceil(len(sequences) / 5)]:
        size = sequence.shape.size
        source = open_objects(
            options.objects, sequence.clip.frames(size), options.object_options, device, True
        )
        frames_per_sequence = math.ceil(frames / min(len(sequences), 5))
        heights += measure_cars(
            _scale_to(camera, sequence), sequence.footage, source, frames_per_sequence, options.mask_for(size)
        )
    if (measured := with_measured_height(camera, heights)) is not None:
        inform(f"measured the height on {len(heights)} sightings of cars")
        return measured
    inform(
        f"the height is undetermined by {len(heights)} sightings of unoccluded cars within about 40 m: add a "
        "video that drives past parked cars, with class labels"
    )
    return camera
