"""The inputs of one call that are each a job of their own, and how one of them is predicted."""

import errno
import math
import os
from collections.abc import Sequence
from dataclasses import replace
from itertools import chain
from pathlib import Path
from typing import NamedTuple, TypeGuard

import av

from semraft.config.formats import DEFAULT_FORMATS, formats_that_need
from semraft.data.frames import Cut, FramePairs
from semraft.data.frames.reading import pairs_at
from semraft.data.frames.video import index_video, open_video
from semraft.engine.worker import WorkerLost
from semraft.inference.settings import Settings
from semraft.models.network import FlowNetwork
from semraft.notices import inform, option
from semraft.sequence.jobs.clips import Clip, find_recordings
from semraft.sequence.jobs.identity import NetworkIdentity
from semraft.sequence.jobs.job import Job
from semraft.sequence.jobs.job_options import JobOptions
from semraft.sequence.jobs.summary import JobResult
from semraft.sequence.scheduling.disk import Extent, require_space
from semraft.sequence.scheduling.meter import Meter


class Method(NamedTuple):
    """How every input of a call is predicted."""

    network: FlowNetwork
    identity: NetworkIdentity
    options: JobOptions
    settings: Settings


class Recording(NamedTuple):
    """One of several videos with its chapters, or else the only input of a call, which has no name."""

    paths: tuple[Path, ...]
    name: str = ""
    overlay: Path | None = None
    heading: str = ""
    """The line that announces it."""
    pairs: int = 0
    """The number of pairs according to the headers of the videos, or 0 if it is not known."""
    pixels: int = 0
    """The number of pixels of a frame, or 0 if it is not known."""
    refusal: str = ""
    """Why it must not be predicted."""


def list_recordings(inputs: Sequence[Path], options: JobOptions) -> list[Recording]:
    """Return the videos if the inputs are several or a folder of them, and else the one input."""
    videos = find_recordings(inputs, options.chapters)
    recordings = []
    for number, (paths, name) in enumerate(videos.items(), 1):
        overlay = options.overlay
        refusal = ""
        if overlay is not None and len(videos) > 1:
            overlay = overlay.with_stem(f"{overlay.stem}_{name.replace('/', '_')}")
        if overlay is not None and overlay.exists() and any(map(overlay.samefile, chain(*videos))):
            refusal = f"its overlay would overwrite the video {overlay}"
        heading = f"video {number} of {len(videos)}: {' + '.join(map(str, paths))}"
        recordings.append(Recording(paths, name, overlay, heading, *_read_extent(paths, options), refusal))
    return recordings or [Recording(tuple(inputs), overlay=options.overlay)]


def _read_extent(paths: Sequence[Path], options: JobOptions) -> tuple[int, int]:
    """Return a recording's pairs and pixels by its headers, because indexing hours of video takes minutes."""
    frames = 0
    try:
        for path in paths:
            with open_video(path, options.track) as (container, stream):
                pixels = stream.codec_context.height * stream.codec_context.width
                duration_s = (container.duration or 0) / av.time_base
                stated = stream.frames or round(duration_s * (stream.guessed_rate or 0))
            frames += stated or index_video(path, options.track).frames
    except (ValueError, OSError, av.FFmpegError):  # The job reports it.
        return 0, 0
    first, last, every = options.cut
    selected = range(first, frames if last is None else min(last + 1, frames), max(every, 1))
    return max(len(selected) - 1, 0), pixels


def extent_of(recording: Recording, cut: Cut) -> Extent:
    """Return how much of a video is to be predicted."""
    names = (f"{recording.name}_{cut.first + at * cut.every:06d}" for at in range(recording.pairs))
    return Extent(recording.name, recording.pairs, recording.pixels, names, recording.overlay)


def _extent_of_clip(clip: Clip, overlay: Path | None) -> Extent:
    found = clip.found
    if found.video is not None:
        return extent_of(
            Recording((), clip.name, overlay, pairs=found.count, pixels=math.prod(found.video.size)), clip.cut
        )
    first = next(pairs_at(found, clip.cut, 0, found.count), None)
    pixels = 0 if first is None else math.prod(first.image1.shape[:2])
    return Extent(clip.name, found.count, pixels, (found.names[file] for file, _ in found.files), overlay)


def predict_recording(method: Method, recording: Recording, meter: Meter) -> JobResult:
    """Predict one input. The result of one that has a name reports its failure, unless the disk is full."""
    if not recording.name:
        return _predict(method, recording, meter)
    inform(recording.heading)
    try:
        return _predict(method, recording, meter)
    except Exception as error:  # Whatever one video causes must not cost the hours of the others.
        if is_disk_full(error) or needs_traceback(error):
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
    options = replace(method.options, overlay=recording.overlay)
    clip = Clip(recording.paths, options, recording.name)
    if recording.name and not clip.found.count and not clip.found.left_out:
        clip.found.left_out.append(f"{recording.paths[0]} has fewer than two frames")
    if clip.found.count == 1 and (metric := formats_that_need("drive") & set(options.formats)):
        raise ValueError(f"{option('formats')} {min(metric)} needs a drive, but there is only one pair")
    formats = options.formats or (*DEFAULT_FORMATS, *(["sheet"] if clip.found.count == 1 else []))
    options = replace(options, formats=formats if options.out else ())
    if not recording.name and clip.found.count > 1:
        require_space([_extent_of_clip(clip, recording.overlay)], options)
    return Job(method.network, clip, options, method.settings, method.identity, meter).run()


def failed_result(recording: Recording, error: BaseException) -> JobResult:
    """Return the result of an input that was not predicted, with the reason in one line."""
    reason = " ".join(str(error).split("\n"))
    if not isinstance(error, ValueError | OSError | WorkerLost):
        reason = f"{type(error).__name__}: {reason}"
    if not any(str(path) in reason for path in recording.paths):
        reason = f"{recording.paths[0]}: {reason}"
    return JobResult(recording.name, FramePairs(frames=0, count=0, left_out=[reason], damaged=1))
