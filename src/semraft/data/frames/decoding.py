"""Decode the frames of an indexed video as upright RGB images, and detect those that are corrupt."""

from bisect import bisect_right
from collections import deque
from collections.abc import Container, Iterable, Iterator
from itertools import chain, groupby, islice

import av
import av.filter
import numpy as np
from av.container import InputContainer
from av.video.reformatter import VideoReformatter
from jaxtyping import UInt8

from semraft.data.frames.video import WHOLE, Cut, VideoIndex, is_leading, open_video, read_packets
from semraft.sample import Image
from semraft.system.notices import warn


def read_frames(
    index: VideoIndex, cut: Cut = WHOLE, seek: bool = False, only: Container[int] | None = None
) -> Iterator[tuple[int, Image | None, float | None]]:
    """Yield the number, the RGB image and the time of each frame in `cut`. A corrupt frame has only a number.

    Frames that depend on a corrupt frame, up to the next keyframe, count as corrupt too. Interlaced frames
    are deinterlaced, the rotation stored in the file is applied, and deeper colors are reduced to 8 bits.

    Args:
        index: The result of `index_video`.
        cut: The frames to return.
        seek: Start decoding at the last keyframe before `cut.first`. This is faster, but the numbers can be
            off by a few frames if packets and frames do not correspond one to one, or if reordered frames
            have no time stamps.
        only: The numbers to return, if they are fewer than those in `cut`. The others are not converted.
    """
    converter, matrix, is_flat = VideoReformatter(), None, False
    for number, frame, time_s in _timed_frames(index, cut.first if seek else 0):
        if number < cut.first or (number - cut.first) % cut.every:
            continue
        is_wanted = only is None or number in only
        if is_wanted and frame is None:
            yield number, None, None
        elif is_wanted and frame is not None:
            matrix = matrix or _display_matrix(frame)
            try:
                pixels = converter.reformat(frame, format="rgb24").to_ndarray()
            except av.FFmpegError as error:
                raise ValueError(
                    f"{index.path}: cannot convert its colors to RGB ({frame.format.name}, color space "
                    f"{frame.colorspace} of ITU-T H.273): encode the video again as BT.709"
                ) from error
            if frame.format.name.startswith("gray1") and not is_flat and 0 < int(np.ptp(pixels)) < 64:
                is_flat = True
                warn(f"{index.path} keeps few gray levels in 8 bits: save its frames as 16-bit PNG files")
            yield number, _orient(pixels.astype(np.uint8, copy=False), matrix), time_s
        if cut.last is not None and number + cut.every > cut.last:
            return


def _timed_frames(index: VideoIndex, first: int) -> Iterator[tuple[int, av.VideoFrame | None, float | None]]:
    """Yield the number, the frame and the time from the last keyframe before `first` on, in all chapters."""
    start, start_s = 0, 0.0
    for chapter in index.chapters or [index]:
        number = chapter.frames
        if first < start + chapter.frames or not first:
            key = max(bisect_right(chapter.key_numbers, first - start) - 1, 0) if first else 0
            position, number = (
                (chapter.key_positions[key], chapter.key_numbers[key]) if chapter.key_positions else (0, 0)
            )
            with open_video(chapter.path, chapter.track) as (container, stream):
                for frame in _deinterlace(_decode(container, stream, position, chapter)):
                    time_s = None if frame is None else chapter.time_of(number, frame.pts or 0)
                    yield start + number, frame, None if time_s is None else start_s + time_s
                    number += 1
        if chapter.truncated and chapter in index.chapters[:-1]:  # The lost end counts as one frame.
            yield start + number, None, None
            number += 1
        start, start_s = start + number, start_s + chapter.duration_s


def _decode(
    container: InputContainer, stream: av.VideoStream, start: int, index: VideoIndex
) -> Iterator[av.VideoFrame | None]:
    """Yield the frames in display order from the packet at position `start`, and None for each lost frame."""
    # A group of pictures is identified by the position of its keyframe.
    group = start
    waiting: dict[int, int] = {}  # The group of each packet whose frame the decoder has not returned yet.
    first_error: dict[int, int] = {}  # The position of the first corrupt packet of each group.

    def flush(before: int) -> Iterator[None]:
        """Report packets of earlier groups that produced no frame. Only those with an error count as lost."""
        for position in [position for position, its_group in waiting.items() if its_group < before]:
            if waiting.pop(position) in first_error:
                yield None

    packets = (packet for packet in read_packets(container) if packet and packet.stream_index == stream.index)
    key_stamp = None
    for position, packet in enumerate(chain(islice(packets, start, None), [None]), start):
        if packet is not None:
            if packet.is_keyframe:
                key_stamp = packet.pts if position == start > index.key_positions[0] else None
            elif is_leading(packet, key_stamp):  # It may refer to the frames that were skipped.
                continue
            # A hole counts as one lost frame, and starts in the previous packet.
            if position in index.holes:
                waiting[-position] = group
                first_error.setdefault(group, position - 1)
            group = position if packet.is_keyframe else group
            # The decoder copies the time stamp to the frame, which links each frame to its packet.
            packet.pts, packet.dts = position, None
            if not packet.is_discard:
                waiting[position] = group
            if position in index.corrupt:
                first_error.setdefault(group, position)
        try:
            frames = stream.codec_context.decode(packet)
        except av.FFmpegError:
            first_error.setdefault(group, position)
            continue
        for frame in frames:
            frame.pts = source = position if frame.pts is None else frame.pts
            its_group = waiting.pop(source, group)
            yield from flush(its_group)
            if frame.is_corrupt:
                first_error[its_group] = min(source, first_error.get(its_group, source))
            if is_lost := source >= first_error.get(its_group, np.inf):
                first_error[its_group] = 0  # Frames that are shown later may lack their neighbors.
            yield None if is_lost else frame
    yield from flush(group + 1)


def _deinterlace(frames: Iterable[av.VideoFrame | None]) -> Iterator[av.VideoFrame | None]:
    """Replace each interlaced frame by one progressive frame at the time of its first field."""

    def interlaced_format(frame: av.VideoFrame | None) -> tuple[int, int, str] | None:
        return (frame.width, frame.height, frame.format.name) if frame and frame.interlaced_frame else None

    for layout, run in groupby(frames, interlaced_format):
        if layout is None:
            yield from run
            continue
        graph = av.filter.Graph()
        source = graph.add("buffer", "video_size={}x{}:pix_fmt={}:time_base=1/25".format(*layout))
        graph.link_nodes(source, graph.add("bwdif", "mode=send_frame"), graph.add("buffersink")).configure()
        positions: deque[int | None] = deque()
        for frame in chain(run, [None]):  # None makes the filter return the last frame.
            positions.append(None if frame is None else frame.pts)
            graph.vpush(frame)
            while True:
                try:
                    whole = graph.vpull()
                except BlockingIOError, EOFError:
                    break
                whole.pts = positions.popleft()
                yield whole


def _display_matrix(frame: av.VideoFrame) -> tuple[int, ...]:
    """Return (a, b, c, d) such that a player shows the stored pixel (x, y) at (a x + c y, b x + d y)."""
    stored = frame.side_data.get("DISPLAYMATRIX")
    if stored is None:
        return 1, 0, 0, 1
    return tuple(np.frombuffer(bytes(stored), np.int32)[[0, 1, 3, 4]].tolist())


def _orient(image: UInt8[np.ndarray, "h w 3"], matrix: tuple[int, ...]) -> Image:
    """Rotate and mirror a frame as a player does, to the nearest multiple of 90 degrees."""
    a, b, c, d = matrix
    if abs(b) > abs(a):
        image, a, d = image.swapaxes(0, 1), c, b
    return np.ascontiguousarray(image[:: -1 if d < 0 else 1, :: -1 if a < 0 else 1])
