"""Open a video with PyAV, and index its frames without decoding them.

Frames are numbered from 0 in display order. The number of frames comes from the packets in the file, because
the header's count is wrong for trimmed videos, variable frame rates, and audio that outlasts the video.
"""

import os
from array import array
from collections.abc import Iterator, Sequence
from contextlib import contextmanager
from dataclasses import dataclass, field, replace
from fractions import Fraction
from itertools import islice
from pathlib import Path
from typing import Any, NamedTuple

import av
import av.filter
import numpy as np
from av.container import Container, InputContainer
from av.stream import Disposition
from jaxtyping import Float64, Int

from semraft.data.frames.damage import captured_errors, has_lost_packets, is_seam, is_truncated
from semraft.data.frames.times import Gap, Timing, continuous_times, find_gaps
from semraft.storage.npz import MAX_PIXELS, require_size
from semraft.storage.pickles import accepts_old_pickles
from semraft.system.notices import option

VIDEOS = (
    *(".mp4", ".avi", ".mov", ".mkv", ".webm", ".m4v", ".mts", ".m2ts", ".ts", ".mpg", ".mpeg"),
    *(".wmv", ".flv", ".mxf", ".3gp", ".ogv", ".y4m", ".h264", ".h265", ".hevc"),
    *(".264", ".265", ".mjpeg", ".mjpg"),
)
"""The extensions of the videos in a folder. A file that the user names may have any other."""
DEFAULT_FRAMES_PER_S = 25.0
"""The playback rate of a video that has neither time stamps nor a rate in its header."""
MAX_HEADER_BYTES = 64
"""A container needs at most this many bytes between two packets, apart from padding and indices."""


class Cut(NamedTuple):
    """The frames to use: every `every`-th frame from `first` to `last`, inclusive, from 0."""

    first: int = 0
    last: int | None = None
    every: int = 1


WHOLE = Cut()


@accepts_old_pickles
@dataclass(slots=True, eq=False)
class VideoIndex:
    """The structure of a video, found by reading its packets without decoding them.

    A packet's position is its index among the packets of the video stream, in file order.
    """

    path: Path
    name: str = ""
    """The start of the frames' names."""
    track: int = 0
    """The number of the video track, counted from 0."""
    tracks: int = 1
    size: tuple[int, int] = (0, 0)
    """Height and width of the stored frames, before any rotation."""
    pixel_aspect: Fraction = Fraction(1)
    """The width of a stored pixel divided by its height."""
    frames: int = 0
    """Number of frames from the first keyframe on. Decoding can correct it, as a packet may hold no frame."""
    frames_per_s: float = DEFAULT_FRAMES_PER_S
    """The usual frame rate. It is only a rate for playback if `timing` has none."""
    skipped: int = 0
    """Number of frames before the first keyframe. They refer to frames that were trimmed away."""
    truncated: bool = False
    """Whether the file ends earlier than its header states."""
    holes: set[int] = field(default_factory=set)
    """Positions of the packets that follow an unreadable part of the file."""
    key_positions: array[int] = field(default_factory=lambda: array("q"))
    """Position of each keyframe."""
    key_numbers: array[int] = field(default_factory=lambda: array("q"))
    """Number of frames that are shown before each keyframe."""
    timing: Timing = field(default_factory=Timing)
    times_s: Float64[np.ndarray, " packets"] | None = None
    """The time of each packet's frame, or None if the frames follow each other at a constant rate."""
    is_timed_by_number: bool = False
    """Whether `times_s` has an entry for each frame instead, because the stamps ignore the display order."""
    gaps: list[Gap] = field(default_factory=list)
    corrupt: set[int] = field(default_factory=set)
    """Positions of the packets that are known to be corrupt before they are decoded."""
    duration_s: float = 0.0
    chapters: Sequence[VideoIndex] = ()
    """The files of a recording that has several. Each has its own positions and times."""

    def time_of(self, number: int, position: int) -> float | None:
        """Return the time of the frame with this number, which was decoded from this packet."""
        if self.times_s is None:
            return self.timing.frames_per_s and number / self.timing.frames_per_s
        at = number if self.is_timed_by_number else position
        return float(self.times_s[min(at, len(self.times_s) - 1)])


def holds_video(path: Path) -> bool:
    """Return whether FFmpeg finds several frames in a file, or the file is an unfinished recording."""
    try:
        with open_video(path, None) as (container, stream):
            count = sum(packet.size > 0 for packet in islice(container.demux(stream), 2))
            return count == 2 and container.format.name != "tty"  # FFmpeg would play text as a terminal does.
    except ValueError, av.FFmpegError:
        return _is_mp4(path)


def index_video(path: Path, track: int | None = None, frames_per_s: float | None = None) -> VideoIndex:
    """Count the frames of a video, and find their times, the keyframes and unreadable parts.

    By default, FFmpeg chooses among several video tracks. `frames_per_s` replaces the file's times.

    Raises:
        ValueError: If the file is not a video, has no such track, or its codec is not supported.
    """
    index, position = VideoIndex(path, path.stem), 0
    stamps, runs, shown, last_dts = list[float](), list[int](), list[int](), -np.inf
    end_byte, last_size, after_unused_bytes = 0, 0, set()
    starts: list[int] = []
    ending: list[av.Packet[Any]] = []  # The last keyframe, and the last packet after it.
    with captured_errors() as errors, open_video(path, track) as (container, stream):
        tracks = _tracks(container)
        index.track, index.tracks = tracks.index(stream), len(tracks)
        index.size = stream.codec_context.height, stream.codec_context.width
        aspect = stream.sample_aspect_ratio or Fraction(1)
        index.pixel_aspect = Fraction(aspect.numerator, aspect.denominator)
        for packet in read_packets(container):
            if packet is None:
                index.truncated = True
                break
            unused_bytes = (packet.pos or 0) - end_byte
            if position and unused_bytes > max(MAX_HEADER_BYTES, min(last_size, packet.size) // 2):
                after_unused_bytes.add(position)
            end_byte = max(end_byte, packet.pos or 0) + packet.size
            if packet.stream_index != stream.index:
                continue
            if packet.is_keyframe:
                if not index.key_positions:
                    index.skipped, index.frames, shown = index.frames, 0, []
                index.key_positions.append(position)
                index.key_numbers.append(index.frames)
                # The flag for the last frame of a segment can reach the packet before it.
                flagged = container.format.name == "mpegts" and index.corrupt & {position - 2, position - 1}
                if flagged and is_seam(path, stream, starts[min(flagged)], packet.pos or 0, ending):
                    index.corrupt -= flagged
            if packet.is_corrupt:
                index.corrupt.add(position)
            starts.append(packet.pos or 0)
            ending = [packet] if packet.is_keyframe else [*ending[:1], packet]
            # AVI stores only the time of decoding, from which FFmpeg guesses a wrong time of display.
            stamp = packet.dts if packet.pts is None or container.format.name == "avi" else packet.pts
            stamps.append(np.nan if stamp is None else stamp * float(stream.time_base or 0))
            has_restarted = packet.dts is not None and packet.dts < last_dts
            runs.append(runs[-1] + has_restarted if runs else 0)
            last_dts = last_dts if packet.dts is None else packet.dts
            if not packet.is_discard:  # An edit list hides the frames that were trimmed without re-encoding.
                index.frames += 1
                shown.append(position)
                if len(index.key_numbers) > 1 and is_leading(packet, ending[0].pts):
                    index.key_numbers[-1] += 1
            position, last_size = position + 1, packet.size
        _add_times(index, stream, np.array(stamps), np.array(runs, int), np.array(shown, int))
        read_until_s = max(stamps, default=-np.inf) + 1 / index.frames_per_s
        if frames_per_s:
            index.frames_per_s, index.times_s = frames_per_s, None
            index.timing = Timing(frames_per_s, option("frames_per_s"))
        end_s = (index.frames - 1) / index.frames_per_s if index.times_s is None else index.times_s.max()
        index.duration_s = float(end_s) + 1 / index.frames_per_s
        if (_is_raw(container) or container.format.name == "mpegts") and is_truncated(stream, ending):
            index.corrupt.add(position - 1)
        if has_lost_packets(container, stream, position, read_until_s, {source for _, source, _ in errors}):
            # A demuxer skips the bytes that it can't parse. An MP4 file has no structure between its packets.
            index.holes = set() if "mp4" in container.format.name else after_unused_bytes - {position}
            index.truncated |= not index.holes
    return index


def frame_times(index: VideoIndex) -> Float64[np.ndarray, " frames"] | None:
    """Return the time of each frame of one file in display order, or None if the times are not known."""
    if index.times_s is not None:
        return np.sort(index.times_s)[-index.frames :]  # The packets that are not shown have the time 0.
    rate = index.timing.frames_per_s
    return np.arange(index.frames) / rate if rate else None


def join_chapters(chapters: Sequence[VideoIndex]) -> VideoIndex:
    """Return the index of a recording whose files follow each other without a pause."""
    first, last = chapters[0], chapters[-1]
    recording = replace(first, chapters=chapters, frames=0, duration_s=0.0, gaps=[], truncated=last.truncated)
    for chapter in chapters:
        has_other_clock = (chapter.timing.frames_per_s is None) != (first.timing.frames_per_s is None)
        if chapter.size != first.size or has_other_clock:
            raise ValueError(f"{chapter.path} is not a chapter of {first.path}: their sizes or clocks differ")
        for after, start_s, length_s in chapter.gaps:
            recording.gaps.append(Gap(recording.frames + after, recording.duration_s + start_s, length_s))
        recording.frames += chapter.frames + (chapter.truncated and chapter is not last)
        recording.duration_s += chapter.duration_s
    return recording


def open_container(path: Path) -> InputContainer:
    """Open a media file for reading, even if its metadata is not UTF-8."""
    # FFmpeg would read the start of a relative path such as `12:30.mp4` as the name of a protocol.
    return av.open(str(path.absolute()))


@contextmanager
def open_video(path: Path, track: int | None) -> Iterator[tuple[InputContainer, av.VideoStream]]:
    """Open a video file and one of its video tracks, by default the main one."""
    try:
        container = open_container(path)
    except av.FFmpegError as error:
        unfinished = (
            "the recording is unfinished or not copied completely, so it has no index. "
            "The camera or a tool such as untrunc may repair it"
        )
        reason = unfinished if _is_mp4(path) else error.strerror
        raise ValueError(f"{path} can't be decoded as a video: {reason}") from error
    with container:
        if not (tracks := _tracks(container)):
            raise ValueError(f"{path} can't be decoded as a video: it has no video stream")
        if track is not None and not 0 <= track < len(tracks):
            raise ValueError(
                f"{path} has no video track {track}: {option('track')} takes 0 to {len(tracks) - 1}"
            )
        best = container.streams.best("video")
        stream = (
            next((video for video in tracks if video is best), tracks[0]) if track is None else tracks[track]
        )
        if not stream.codec_context:
            raise ValueError(f"{path} can't be decoded: its codec is not supported. Convert it to H.264")
        require_size(path, stream.codec_context.height, stream.codec_context.width)
        stream.codec_context.options = {"max_pixels": str(MAX_PIXELS)}
        stream.codec_context.thread_count = 1  # With several threads, H.264 does not flag corrupt frames.
        yield container, stream


def _is_mp4(path: Path) -> bool:
    return os.access(path, os.R_OK) and np.fromfile(path, np.uint8, 8)[4:].tobytes() in (b"ftyp", b"mdat")


def _is_raw(container: Container) -> bool:
    """Return whether a file is a bare stream or a series of images, for which FFmpeg invents time stamps."""
    kind = container.format
    return av.format.Flags.no_timestamps in av.format.Flags(kind.flags) or kind.name.endswith("_pipe")


def _tracks(container: InputContainer) -> list[av.VideoStream]:
    """Return the video streams of a file, without cover images."""
    return [stream for stream in container.streams.video if not stream.disposition & Disposition.attached_pic]


def is_leading(packet: av.Packet[Any], key_stamp: int | None) -> bool:
    """Return whether a packet after a keyframe is shown before it, as in an open group of pictures."""
    return packet.pts is not None and key_stamp is not None and packet.pts < key_stamp


def read_packets(container: InputContainer) -> Iterator[av.Packet[Any] | None]:
    """Yield the non-empty packets of all streams, followed by None if the rest of the file is unreadable."""
    try:
        yield from (packet for packet in container.demux() if packet.size)
    except av.FFmpegError:
        yield None


def _add_times(
    index: VideoIndex,
    stream: av.VideoStream,
    stamps_s: Float64[np.ndarray, " packets"],
    runs: Int[np.ndarray, " packets"],
    shown: Int[np.ndarray, " frames"],
) -> None:
    """Set the times of a video from the stamps of the packets at the positions `shown`, or from its rate."""
    is_raw = _is_raw(stream.container)
    stated = stream.codec_context.framerate if is_raw else stream.guessed_rate or stream.average_rate
    index.frames_per_s = float(stated or DEFAULT_FRAMES_PER_S)
    if is_raw or len(shown) < 2 or not np.ptp(stamps_s[shown]) > 0:
        index.timing = Timing(index.frames_per_s, "the video's header") if stated else Timing()
        return
    tick_s = float(stream.time_base or 0)
    times_s, index.frames_per_s = continuous_times(stamps_s[shown], runs[shown], index.frames_per_s, tick_s)
    index.timing = Timing(index.frames_per_s, "the video's time stamps")
    index.is_timed_by_number = stream.codec_context.has_b_frames and stream.container.format.name == "avi"
    if index.is_timed_by_number:
        times_s = _display_times(times_s, stream.codec_context.reorder_depth, index.frames_per_s)
        index.times_s = times_s
    else:
        index.times_s = np.zeros(len(stamps_s))
        index.times_s[shown] = times_s
    index.gaps = find_gaps(times_s, index.frames_per_s)


def _display_times(
    decoding_s: Float64[np.ndarray, " frames"], delay: int, frames_per_s: float
) -> Float64[np.ndarray, " frames"]:
    """Return the frames' times from 0, if each is shown when the packet `delay` places later is decoded."""
    last_s = decoding_s.max() + np.arange(1, delay + 1) / frames_per_s
    times_s = np.append(np.sort(decoding_s), last_s)[delay:]
    return np.asarray(times_s - times_s[0])
