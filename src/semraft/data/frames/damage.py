"""Second opinions on a video's packets, where FFmpeg flags intact frames or misses a broken one."""

from collections.abc import Sequence
from contextlib import suppress
from pathlib import Path
from typing import Any

import av
import numpy as np

SILENT_CODECS = ("hevc", "mjpeg")
"""The decoders that return a frame whose data ends early without flagging it."""


def is_seam(path: Path, stream: av.VideoStream, start: int, end: int) -> bool:
    """Return whether a transport stream is intact from one frame's first byte up to the next segment's.

    The demuxer flags a frame if the counter of its transport packets jumps, as it also does between segments.
    """
    size = 192 if (end - start) % 188 or path.suffix.lower() in (".mts", ".m2ts") else 188
    if end <= start or (end - start) % size:
        return False
    rows = np.fromfile(path, np.uint8, end - start, offset=start).reshape(-1, size)[:, -188:].astype(int)
    # Bytes 1 and 2 name the stream. Byte 3 holds the flags for padding (32) and data (16), and the counter.
    flags = rows[((rows[:, 1] & 31) << 8 | rows[:, 2] == stream.id) & (rows[:, 3] & 16 > 0), 3]
    # The last packet of a whole frame is nearly always padded, unlike that of a frame that lost its end.
    is_whole = stream.codec_context.name not in SILENT_CODECS or (flags[-1:] & 32).any()
    return bool(len(flags) and is_whole and (np.diff(flags) & 15 == 1).all())


def is_cut_off(stream: av.VideoStream, packets: "Sequence[av.Packet[Any]]") -> bool:
    """Return whether the last of some packets, which begin with a keyframe, lacks the end of its frame.

    A decoder then reads beyond the data, so the image depends on the bytes that are appended to it.
    """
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
