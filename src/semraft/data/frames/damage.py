"""Find the lost and broken packets of a video, also where FFmpeg misses them or flags intact ones."""

from collections.abc import Iterator, Sequence
from contextlib import contextmanager, suppress
from pathlib import Path
from typing import Any

import av
import av.logging
import numpy as np
from av.container import InputContainer

SILENT_CODECS = ("hevc", "mjpeg")
"""The decoders that return a frame whose data ends early without flagging it."""


@contextmanager
def captured_errors() -> Iterator[list[tuple[int, str, str]]]:
    """Collect the errors that FFmpeg logs in this thread, as (level, source, message)."""
    level, skip_repeated = av.logging.get_level(), av.logging.get_skip_repeated()
    av.logging.set_level(av.logging.ERROR)
    av.logging.set_skip_repeated(False)
    try:
        with av.logging.Capture() as errors:
            yield errors
    finally:
        av.logging.set_level(level)
        av.logging.set_skip_repeated(skip_repeated)


def has_lost_packets(
    container: InputContainer, stream: av.VideoStream, packets: int, end_s: float, error_sources: set[str]
) -> bool:
    """Return whether the container indicates that some of its packets could not be read.

    `packets` were read, and the last of their frames is shown until `end_s`.
    """
    kind = container.format.name
    if "matroska" in kind:  # The header has no count, and the demuxer reports errors only in the log.
        return kind in error_sources
    if kind == "avi":  # The count includes the empty packets that stand for dropped frames.
        return packets < stream.frames and end_s < (stream.frames - 0.5) * float(stream.time_base or 0)
    return "mp4" in kind and packets < len(stream.index_entries)


def is_seam(
    path: Path, stream: av.VideoStream, start: int, end: int, ending: Sequence[av.Packet[Any]]
) -> bool:
    """Return whether a transport stream is intact from one frame's first byte up to the next segment's.

    The demuxer flags a frame if the counter of its transport packets jumps, as it also does between segments.
    `ending` holds the last keyframe and the last packet before the seam.
    """
    size = 192 if (end - start) % 188 or path.suffix.lower() in (".mts", ".m2ts") else 188
    if end <= start or (end - start) % size:
        return False
    rows = np.fromfile(path, np.uint8, end - start, offset=start).reshape(-1, size)[:, -188:].astype(int)
    # Bytes 1 and 2 name the stream. Byte 3 holds the flags for padding (32) and data (16), and the counter.
    flags = rows[((rows[:, 1] & 31) << 8 | rows[:, 2] == stream.id) & (rows[:, 3] & 16 > 0), 3]
    if not len(flags) or (np.diff(flags) & 15 != 1).any():
        return False
    return bool(flags[-1] & 32) or not is_truncated(stream, ending)  # Only a frame's last packet is padded.


def is_truncated(stream: av.VideoStream, packets: Sequence[av.Packet[Any]]) -> bool:
    """Return whether the last of some packets, which begin with a keyframe, lacks the end of its frame.

    A decoder then reads beyond the data, so the image depends on the bytes that are appended to it.
    Only `SILENT_CODECS` are tested.
    """
    if stream.codec_context.name not in SILENT_CODECS or not packets:
        return False
    images: list[list[bytes]] = [[], []]
    for decoded, filler in zip(images, (b"\x5a", b"\x27\xc3"), strict=True):
        decoder = av.CodecContext.create(stream.codec_context.name, "r")
        assert isinstance(decoder, av.VideoCodecContext)
        decoder.extradata, decoder.thread_count = stream.codec_context.extradata, 1
        decoder.options = stream.codec_context.options | {"flags": "+output_corrupt", "flags2": "+showall"}
        for packet in (*packets[:-1], av.Packet(bytes(packets[-1]) + 64 * filler), None):
            with suppress(av.FFmpegError):
                decoded += [frame.to_ndarray(format="gray").tobytes() for frame in decoder.decode(packet)]
    return images[0] != images[1]
