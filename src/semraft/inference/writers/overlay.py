"""Write a video that shows the flow over its frames, with one color scale for all frames."""

import json
from collections.abc import Iterator, Sequence
from contextlib import ExitStack, contextmanager, suppress
from dataclasses import dataclass, replace
from fractions import Fraction
from itertools import pairwise
from pathlib import Path
from types import TracebackType
from typing import NamedTuple

import av
import numpy as np
from av.container import OutputContainer

from semraft.data.frames.encoders import _H264, ENCODER_OPTIONS, choose_codec
from semraft.data.frames.video import open_container
from semraft.inference.conversions import to_images
from semraft.inference.writers.captions import draw_captions
from semraft.inference.writers.flow_picture import Marks, draw_planes
from semraft.inference.writers.planes import Planes, Rectangle
from semraft.sample import Flow, Image
from semraft.sample.geometry.sizes import resize
from semraft.storage.atomic import atomic_path, write_text
from semraft.system.notices import warn

BT601 = 6
"""FFmpeg's number for the BT.601 color matrix (AVCOL_SPC_SMPTE170M)."""
COMMENT = "semraft overlay"
"""The start of the comment in the file's metadata, which keeps an overlay from being taken for an input."""
PART_FRAMES = 30
"""The number of frames in each part of an `OverlayParts`."""
PART_PIXELS = 30 * 1920 * 1088
"""A part of larger frames ends after this many pixels, because it is kept uncompressed until then."""
MAX_PAUSE_S = 60.0
"""The overlay skips a longer pause between two frames, such as a jump of the camera's clock."""


class Overlay:
    """A context manager that writes frames, tinted with the colors of their flow, to a video file.

    The file is written atomically. After an error, or without any frame, no file is created.

    Args:
        path: The output file. Its extension selects the format: .mp4, .webm or .avi.
        frames_per_s: The frame rate.
        fastest_px: The flow magnitude, in pixels, at which the colors are fully saturated.
        pixel_aspect: The width of a pixel divided by its height.

    Raises:
        ValueError: If the extension is not supported.
    """

    def __init__(
        self, path: Path, frames_per_s: float, fastest_px: float, pixel_aspect: Fraction = Fraction(1)
    ) -> None:
        self.codec = choose_codec(path)
        self.path, self.frames_per_s, self.fastest_px = path, frames_per_s, fastest_px
        self.pixel_aspect, self.rate = pixel_aspect, Fraction(frames_per_s).limit_denominator(1001)
        self.frames = 0
        # PyAV cannot store the aspect in a WebM file, so its pixels are made square.
        self._stretch = pixel_aspect if path.suffix.lower() == ".webm" else Fraction(1)
        self.size: tuple[int, int] | None = None
        """The height and width to which all frames are scaled. By default the first frame sets it."""
        self._stream: av.VideoStream | None = None
        self._open_files = ExitStack()

    def write(self, frame: Image, flow: Flow) -> None:
        """Append an RGB frame with values in 0..255, in the colors of its flow (H, W, 2)."""
        if np.shape(flow)[2:] != (2,):
            raise ValueError(f"flow: expected an array (H, W, 2), got shape {tuple(np.shape(flow))}")
        for image in to_images("frame", frame):
            self.append_planes(draw_planes(image, np.asarray(flow, np.float32), self.fastest_px))

    def append(self, picture: Image) -> None:
        """Append an RGB image with values in 0..255, such as a result of `StreamResult.draw_overlay`."""
        for image in to_images("picture", picture):
            self.append_planes(Planes.from_rgb(image))

    def append_planes(self, planes: Planes) -> None:
        """Append a result of `draw_planes`."""
        height, width = planes.luma.shape
        self.size = self.size or (height, round(width * self._stretch))
        if (height, width) != self.size:
            planes = Planes.join(resize(planes.luma, self.size), planes[1:])
        # The profile of H.264 that players support needs even sides.
        height, width = (side + side % 2 * (self.codec in _H264) for side in self.size)
        encoded = planes.to_frame(height, width, is_full_range=self.codec == "mjpeg")
        if self._stream is None:
            self._stream = self._open(height, width)
        encoded.pts = self.frames
        self._container.mux(self._stream.encode(encoded))
        self.frames += 1

    def _open(self, height: int, width: int) -> av.VideoStream:
        """Create the temporary file and its video stream."""
        self._container = self._open_files.enter_context(_create_video(self.path))
        stream = self._container.add_stream(self.codec, self.rate, dict(ENCODER_OPTIONS[self.codec]))
        assert isinstance(stream, av.VideoStream)
        context = stream.codec_context
        context.height, context.width = height, width
        context.sample_aspect_ratio = self.pixel_aspect / self._stretch
        context.pix_fmt = "yuvj420p" if self.codec == "mjpeg" else "yuv420p"
        # The colors have the BT.601 matrix. Without this tag, browsers assume BT.709 for HD video.
        context.colorspace = BT601
        context.thread_count = 1  # The encoded bytes would depend on the number of cores.
        self._open_files.push(self._flush)
        return stream

    def _flush(self, kind: type[BaseException] | None, *_: object) -> None:
        """Write the frames that the encoder still holds."""
        if kind is None and self._stream is not None:
            self._container.mux(self._stream.encode(None))

    def __enter__(self) -> Overlay:
        return self

    def __exit__(
        self, kind: type[BaseException] | None, error: BaseException | None, trace: TracebackType | None
    ) -> None:
        self._open_files.__exit__(kind, error, trace)


class Drawing(NamedTuple):
    """One image of an overlay, before its captions are drawn."""

    planes: Planes
    flow_panel: Rectangle
    """The part of the image to which the positions of the captions refer."""


@dataclass(frozen=True)
class OverlayState:
    """How far an `OverlayParts` has come."""

    fastest_px: float
    size: tuple[int, int] | None = None
    parts: int = 0
    """The number of complete parts."""
    pictures: tuple[Planes, ...] = ()
    """The images of the incomplete part."""
    latest: Planes | None = None
    """The last image of the complete parts."""
    times_s: tuple[float | None, ...] = ()
    """The time of each of `pictures` in its input, if it is known."""


class OverlayParts(ExitStack):
    """Writes an overlay in parts, so that a job that resumes from `state` ends with the same bytes.

    An encoder cannot be saved. Each part therefore has a new one, and the state holds its input so far.
    The parts are kept in `folder` until `join` writes the `overlay`.
    """

    def __init__(self, overlay: Overlay, folder: Path, state: OverlayState) -> None:
        super().__init__()
        self.overlay = overlay
        self.folder = folder
        self.state = replace(state, pictures=(), times_s=())
        for planes, time_s in zip(state.pictures, state.times_s, strict=True):
            self._encode(planes, time_s)

    def append(self, picture: Drawing, marks: Marks, time_s: float | None) -> None:
        """Append an image, with the captions that are known only once the pairs are in order."""
        draw_captions(picture.planes.crop(picture.flow_panel), marks.captions)
        latest = (self.state.latest, *self.state.pictures)[-1]
        # A repeated frame has neither flow nor speed, so its own image would flicker.
        self._encode(latest if marks.is_repeated and latest else picture.planes, time_s)

    def _encode(self, planes: Planes, time_s: float | None) -> None:
        state, whole = self.state, self.overlay
        if not state.pictures:
            path = part_path(self.folder, state.parts, whole.path)
            self._part = self.enter_context(Overlay(path, whole.frames_per_s, 1.0, whole.pixel_aspect))
            self._part.size = state.size
        self._part.append_planes(planes)
        pictures = (*state.pictures, planes)
        self.state = replace(state, size=self._part.size, pictures=pictures, times_s=(*state.times_s, time_s))
        if len(pictures) == PART_FRAMES or len(pictures) * planes.luma.size > PART_PIXELS:
            self._end_part()

    def _end_part(self) -> None:
        self.close()
        state = self.state
        write_text(times_path(self._part.path), json.dumps(state.times_s))
        self.state = replace(state, parts=state.parts + 1, pictures=(), latest=state.pictures[-1], times_s=())

    def join(self) -> None:
        """Copy all parts into the overlay's file at their frames' times, without encoding them again."""
        if self.state.pictures:
            self._end_part()
        if not self.state.parts:
            return
        paths = [part_path(self.folder, number, self.overlay.path) for number in range(self.state.parts)]
        times_s = [time_s for path in paths for time_s in json.loads(times_path(path).read_bytes())]
        stamps, tick_s = stamp_frames(self.overlay, times_s)
        spans = pairwise(stamps)
        with _create_video(self.overlay.path) as container:
            stream = None
            for path in paths:
                with open_container(path) as part:
                    stream = stream or self._add_stream(container, part.streams.video[0])
                    for packet in (packet for packet in part.demux() if packet.size):
                        start, end = next(spans)
                        packet.stream = stream
                        packet.time_base = tick_s
                        packet.pts = packet.dts = start
                        packet.duration = end - start
                        container.mux(packet)

    def _add_stream(self, container: OutputContainer, template: av.VideoStream) -> av.stream.Stream:
        if self.overlay.path.suffix.lower() != ".webm":
            return container.add_stream_from_template(template, opaque=True)
        # A copied stream would lose the frame rate, which WebM stores apart from the time stamps.
        width, height = template.codec_context.width, template.codec_context.height
        return container.add_mux_stream("vp9", self.overlay.rate, width=width, height=height)


def stamp_frames(overlay: Overlay, times_s: Sequence[float | None]) -> tuple[list[int], Fraction]:
    """Return the time stamps of the frames from 0, followed by the end of the last frame, and their unit.

    A frame follows after the usual step if it has no time, or if it starts another sequence.
    """
    usual_s = 1 / float(overlay.rate)
    steps_s = np.diff(np.array(times_s, float))
    is_pause = steps_s > usual_s + MAX_PAUSE_S
    if is_pause.any():
        warn(
            f"the overlay {overlay.path} skips pauses of more than {MAX_PAUSE_S:g} s, so it is "
            f"{steps_s[is_pause].sum():.0f} s shorter than its input"
        )
    steps_s = np.where((steps_s > 0) & ~is_pause, steps_s, usual_s)
    # AVI has one slot per frame at its rate, and WebM counts milliseconds.
    is_avi = overlay.path.suffix.lower() == ".avi"
    ticks_per_frame = 1 if is_avi else max(1000 // overlay.rate, 1)
    stamps = [0]
    late_ticks = 0
    for time_s in np.cumsum(steps_s).tolist():
        wanted = round(time_s / usual_s * ticks_per_frame)
        stamps.append(max(wanted, stamps[-1] + 1))
        late_ticks = max(late_ticks, stamps[-1] - wanted)
    if is_avi and late_ticks > 1:
        warn(
            f"the overlay {overlay.path} shows frames up to {late_ticks * usual_s:.2f} s late, because AVI "
            "has a fixed frame rate: write an .mp4 or .webm file"
        )
    return [*stamps, stamps[-1] + ticks_per_frame], 1 / (overlay.rate * ticks_per_frame)


def times_path(part: Path) -> Path:
    """Return the file that lists the times of a part's frames."""
    return part.with_suffix(".json")


def part_path(folder: Path, number: int, overlay: Path) -> Path:
    """Return the file of one part of an overlay."""
    return folder / f"part_{number:06d}{overlay.suffix}"


def is_overlay(path: Path) -> bool:
    """Return whether semraft wrote a video."""
    with suppress(OSError, av.FFmpegError), open_container(path) as video:
        return any(text.startswith(COMMENT) for text in video.metadata.values())
    return False


@contextmanager
def _create_video(path: Path) -> Iterator[OutputContainer]:
    """Write a video file atomically, and without the random ids that would make two runs differ."""
    kind = path.suffix.lower()[1:]
    options = {"fflags": "+bitexact"} | ({"movflags": "+faststart"} if kind == "mp4" else {})
    # FFmpeg opens the file itself, because PyAV prints a traceback when a Python file fails twice.
    with atomic_path(path) as partial:
        container = av.open(str(partial.absolute()), "w", format=kind, container_options=options)
        container.metadata["comment"] = COMMENT
        try:
            yield container
            container.close()
        finally:
            with suppress(OSError, av.FFmpegError):  # After an error, the file is deleted anyway.
                container.close()
