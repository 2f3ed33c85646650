"""The inputs of one call that are each a job of their own, and how one of them is predicted."""

import errno
import math
import os
from collections.abc import Sequence
from dataclasses import replace
from itertools import chain
from pathlib import Path
from typing import NamedTuple, TypeGuard

import numpy as np

from semraft.config.formats import formats_that_need
from semraft.data.frames import Cut, FramePairs
from semraft.data.frames.image_files import name_files
from semraft.data.frames.reading import name_selected, pairs_at
from semraft.inference.job_options import JobOptions
from semraft.inference.jobs.against import Against
from semraft.inference.jobs.chapters import find_same_camera
from semraft.inference.jobs.clips import Clip, find_recordings
from semraft.inference.jobs.job import Job
from semraft.inference.jobs.lengths import read_length
from semraft.inference.jobs.photographs import find_photographs, segment_images, segment_unpaired
from semraft.inference.jobs.scheduling.disk import Extent, has_space, require_space
from semraft.inference.jobs.scheduling.meter import Meter
from semraft.inference.jobs.summary import JobResult
from semraft.inference.lens.calibration.footage import Footage
from semraft.models.network import FlowNetwork
from semraft.models.running.identity import NetworkIdentity
from semraft.models.running.network import naming_max_side
from semraft.models.running.settings import Settings
from semraft.runtime import is_device_failure
from semraft.storage.output_file import OutputFile
from semraft.system.engine.worker import WorkerLost
from semraft.system.full_memory import error_line, is_out_of_memory
from semraft.system.notices import inform, option

SAMPLED_PAIRS = 20
"""Before a folder is rejected for lack of space, the size of its frames is read from this many pairs."""


class Method(NamedTuple):
    """How every input of a call is predicted."""

    network: FlowNetwork
    identity: NetworkIdentity
    options: JobOptions
    settings: Settings
    against: Against | None = None


class Recording(NamedTuple):
    """One of several videos with its chapters, or else the only input of a call, which has no name."""

    paths: tuple[Path, ...]
    name: str = ""
    overlay: Path | None = None
    heading: str = ""
    """The line that announces it."""
    pairs: int = 0
    """The number of pairs, which may be an estimate, or 0 if it is not known."""
    pixels: int = 0
    """The number of pixels of a frame, or 0 if it is not known."""
    refusal: str = ""
    """Why it must not be predicted."""
    is_first_camera: bool = True
    """Whether it is known to come from the camera of the first input, which a known speed scales."""


def list_recordings(inputs: Sequence[Path], options: JobOptions) -> list[Recording]:
    """Return the videos if the inputs are several or a folder of them, and else the one input."""
    videos = find_recordings(inputs, options.chapters, options.track, options.frames_per_s)
    # The videos `day/a` and `day_a` must not share an overlay.
    endings = name_files([Path(f"{name.replace('/', '_')}.mp4") for name in videos.values()])
    same_camera = (
        find_same_camera([paths[0] for paths in videos], options.track) if options.known_speed else []
    )
    recordings = []
    for number, (paths, name) in enumerate(videos.items(), 1):
        overlay = options.overlay
        refusal = ""
        if overlay is not None and len(videos) > 1:
            overlay = overlay.with_stem(f"{overlay.stem}_{endings[number - 1]}")
        if overlay is not None and overlay.exists():
            try:
                OutputFile(overlay, "overlay", options.overwrite, argument="overlay").check(*chain(*videos))
            except ValueError as error:
                refusal = str(error)
        heading = f"video {number} of {len(videos)}: {' + '.join(map(str, paths))}"
        extent = _read_extent(paths, options)
        recordings.append(Recording(paths, name, overlay, heading, *extent, refusal, paths[0] in same_camera))
    return recordings or [Recording(tuple(inputs), overlay=options.overlay)]


def require_space_for_videos(recordings: Sequence[Recording], options: JobOptions) -> None:
    """Call `require_space` for several videos. If they seem not to fit, their frames are counted first."""
    videos = [recording for recording in recordings if recording.name and not recording.refusal]
    if not has_space([extent_of(video, options.cut) for video in videos], options):
        inform("counting the frames of the videos, because the disk may be too small")
        videos = [video._replace(pairs=_read_extent(video.paths, options, exact=True)[0]) for video in videos]
    require_space([extent_of(video, options.cut) for video in videos], options)


def _read_extent(paths: Sequence[Path], options: JobOptions, exact: bool = False) -> tuple[int, int]:
    """Return the number of a recording's selected pairs, and the pixels of a frame."""
    frames = 0
    for path in paths:
        if (length := read_length(path, options.track, exact)) is None:  # The job reports it.
            return 0, 0
        frames += length.frames
        pixels = math.prod(length.size)
    first, last, every = options.cut
    selected = range(first, frames if last is None else min(last + 1, frames), max(every, 1))
    return max(len(selected) - 1, 0), pixels


def extent_of(recording: Recording, cut: Cut) -> Extent:
    """Return how much of a video is to be predicted."""
    names = name_selected(recording.name, cut, recording.pairs)
    return Extent(recording.name, recording.pairs, recording.pixels, names, recording.overlay)


def _extent_of_clip(clip: Clip, overlay: Path | None, samples: int = 1) -> Extent:
    """Return how much of an input is to be predicted. A folder counts with its smallest sampled frame."""
    frames = clip.frame_pairs
    if frames.video is not None:
        return extent_of(
            Recording((), clip.name, overlay, pairs=frames.count, pixels=math.prod(frames.video.size)),
            clip.cut,
        )
    indices = np.unique(np.linspace(0, frames.count - 1, samples).astype(int)).tolist()
    pairs = (pair for index in indices for pair in pairs_at(frames, clip.cut, index))
    pixels = min((math.prod(pair.image1.shape[:2]) for pair in pairs), default=0)
    return Extent(clip.name, frames.count, pixels, (frames.names[file] for file, _ in frames.files), overlay)


def predict_recording(method: Method, recording: Recording, meter: Meter, in_slot: bool = False) -> JobResult:
    """Predict one input. The result of an input with a name reports its failure, unless the disk is full.

    Args:
        in_slot: The call runs in a slot of an engine, so a failure of the device is raised too.
    """
    if not recording.name:
        return _predict(method, recording, meter)
    inform(recording.heading)
    try:
        return _predict(method, recording, meter)
    except Exception as error:  # Whatever one video causes must not cost the hours of the others.
        if is_disk_full(error) or needs_traceback(error) or (in_slot and is_device_failure(error)):
            raise
        return failed_result(recording, error)


def is_disk_full(error: Exception) -> TypeGuard[OSError]:
    """Return whether an error is a full disk or quota, which would fail every other video too."""
    return isinstance(error, OSError) and error.errno in (errno.ENOSPC, errno.EDQUOT)


def needs_traceback(error: Exception) -> bool:
    """Return whether an error is unexpected, and the user has asked for tracebacks."""
    return not isinstance(error, ValueError) and bool(os.environ.get("SEMRAFT_TRACEBACK"))


def _predict(method: Method, recording: Recording, meter: Meter) -> JobResult:
    if recording.refusal:
        raise ValueError(recording.refusal)
    options = method.options if recording.is_first_camera else method.options.for_other_camera()
    options = replace(options, overlay=recording.overlay)
    if not recording.name and (photographs := find_photographs(recording.paths, method.network, options)):
        count = segment_images(photographs.names, photographs, method.network, options, method.settings)
        return JobResult("", photographs, written=count, segmented=count)
    clip = Clip(recording.paths, options, recording.name)
    if recording.name and not clip.frame_pairs.count and not clip.frame_pairs.left_out:
        clip.frame_pairs.left_out.append(f"{recording.paths[0]} has fewer than two frames")
    if clip.frame_pairs.count == 1 and (metric := formats_that_need("drive") & set(options.formats)):
        raise ValueError(f"{option('formats')} {min(metric)} needs a drive, but there is only one pair")
    is_video = _is_video(clip)
    settings = (
        method.against.settings[0] if method.against else options.resolve_flow(method.network, is_video)
    )
    is_drive = is_video and settings.finish == "rigid" and not options.independent
    options = replace(options, formats=options.choose_formats(clip.frame_pairs.count, is_drive))
    if not recording.name and clip.frame_pairs.count > 1:
        samples = 1 if has_space([_extent_of_clip(clip, recording.overlay)], options) else SAMPLED_PAIRS
        require_space([_extent_of_clip(clip, recording.overlay, samples)], options)
    job = Job(method.network, clip, options, settings, method.identity, meter, method.against)
    with naming_max_side(method.network):
        result = job.run()
    return segment_unpaired(result, clip.frame_pairs, method.network, method.options, method.settings)


def _is_video(clip: Clip) -> bool:
    """Return whether an input is a video or has three consecutive frames, also outside the selected ones."""
    if clip.frame_pairs.video is not None:
        return True
    footages = (Footage.of(clip, sequence, beyond_cut=True) for sequence in clip.sequences)
    return any(len(footage.available) > 1 for footage in footages)


def failed_result(recording: Recording, error: BaseException) -> JobResult:
    """Return the result of an input that was not predicted, with the reason in one line."""
    reason = " ".join(error_line(error).split("\n"))
    if not (isinstance(error, ValueError | OSError | WorkerLost) or is_out_of_memory(error)):
        reason = f"{type(error).__name__}: {reason}"
    if not any(str(path) in reason for path in recording.paths):
        reason = f"{recording.paths[0]}: {reason}"
    return JobResult(recording.name, FramePairs(frames=0, count=0, left_out=[reason], damaged=1))
