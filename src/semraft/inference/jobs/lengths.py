"""Estimate the length of a video from its header, because indexing hours of video takes minutes."""

from itertools import islice
from pathlib import Path
from typing import NamedTuple

import av
from av.container import InputContainer

from semraft.data.frames.video import index_video, open_video, read_packets

SMALL_FILE_BYTES = 10_000_000
"""A smaller file is indexed almost as quickly as it is opened."""
PROBED_PACKETS = 60
"""The header is checked against the size of this many frames."""
MAX_COUNT_RATIO = 2
"""A header is not trusted if its number of frames differs by more than this factor from the file size's."""


class VideoLength(NamedTuple):
    """The length of a video, and the height and width of its frames."""

    frames: int
    duration_s: float
    size: tuple[int, int]


def read_length(path: Path, track: int | None = None, exact: bool = False) -> VideoLength | None:
    """Return the length of a video, or None if the file cannot be read.

    Args:
        exact: Count the packets of the whole file, even if its header is plausible.
    """
    try:
        if not exact and path.stat().st_size >= SMALL_FILE_BYTES and (stated := _read_header(path, track)):
            return stated
        index = index_video(path, track)
    except ValueError, OSError, av.FFmpegError:
        return None
    return VideoLength(index.frames, index.duration_s, index.size)


def _read_header(path: Path, track: int | None) -> VideoLength | None:
    """Return the length that the header implies, if it is plausible.

    Only MP4 lists its frames. With uneven time stamps, the rate of another container can be the rate of its
    clock, and a jump of the clock adds to its duration.
    """
    with open_video(path, track) as (container, stream):
        duration_s = float((stream.duration or 0) * (stream.time_base or 0))
        duration_s = duration_s or (container.duration or 0) / av.time_base
        frames = stream.frames or round(duration_s * (stream.guessed_rate or 0))
        is_listed = "mp4" in container.format.name and stream.frames > 0
        if not is_listed and not _suits_file_size(frames, container, stream):
            return None
        return VideoLength(frames, duration_s, (stream.codec_context.height, stream.codec_context.width))


def _suits_file_size(frames: int, container: InputContainer, stream: av.VideoStream) -> bool:
    """Return whether so many frames would about fill the file, judging by its first frames."""
    packets = (
        packet
        for packet in read_packets(container)
        if packet is not None and packet.stream_index == stream.index
    )
    following = next(islice(packets, PROBED_PACKETS, None), None)
    if following is None or not following.pos or not container.size:
        return False
    expected = PROBED_PACKETS * container.size / following.pos
    return expected / MAX_COUNT_RATIO <= frames <= expected * MAX_COUNT_RATIO
