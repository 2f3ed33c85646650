"""Write a video that shows the flow over its frames, with one color scale for all frames."""

from contextlib import ExitStack, suppress
from fractions import Fraction
from pathlib import Path
from types import TracebackType

import av
import cv2
import numpy as np
from av.container import OutputContainer

from semraft.ops.color import color_wheel_legend, flow_to_color
from semraft.sample import Flow, Image
from semraft.storage.atomic import atomic_write

CODECS = {".mp4": "libvpx-vp9", ".avi": "mjpeg", ".webm": "libvpx-vp9"}
"""FFmpeg's encoder for each extension. Browsers play VP9, and its encoder has a permissive license."""
ENCODER_OPTIONS = {
    "libvpx-vp9": {"crf": "24", "b": "0", "deadline": "realtime", "cpu-used": "7", "lag-in-frames": "0"},
    "mjpeg": {"qmin": "3", "qmax": "3"},
}
"""Options for constant quality. VP9 encodes in real-time mode, to take less time than the network."""
BT601 = 6
"""FFmpeg's number for the BT.601 color matrix (AVCOL_SPC_SMPTE170M)."""
FLOW_FRAC = 0.6
"""Weight of the flow colors in the blend. The grayscale frame gets the remaining weight."""


class Overlay:
    """A context manager that writes frames, blended with the colors of their flow, to a video file.

    The file is written atomically. After an error, or without any frame, no file is created.

    Args:
        path: The output file. Its extension selects the format: .mp4, .webm or .avi.
        frames_per_s: The frame rate.
        fastest_px: The flow magnitude, in pixels, at which the colors are fully saturated.

    Raises:
        ValueError: If the extension is not supported.
    """

    def __init__(self, path: Path, frames_per_s: float, fastest_px: float) -> None:
        if path.suffix.lower() not in CODECS:
            raise ValueError(
                f"{path}: the extension selects the format and must be one of {', '.join(CODECS)}"
            )
        self.path, self.frames_per_s, self.fastest_px = path, frames_per_s, fastest_px
        self.frames = 0
        self._stream: av.VideoStream | None = None
        self._open_files = ExitStack()

    def write(self, frame: Image, flow: Flow) -> None:
        """Append a frame and its flow. All frames are scaled to the size of the first frame."""
        if self._stream is None:
            self._stream = self._open(*frame.shape[:2])
        encoded = av.VideoFrame.from_ndarray(self.picture(frame, flow), format="rgb24")
        encoded.pts = self.frames
        self._container.mux(self._stream.encode(encoded))
        self.frames += 1

    def picture(self, frame: Image, flow: Flow) -> Image:
        """Blend the grayscale frame with the flow colors, and draw the color wheel and the scale."""
        gray = cv2.cvtColor(cv2.cvtColor(frame, cv2.COLOR_RGB2GRAY), cv2.COLOR_GRAY2RGB)
        colors = flow_to_color(flow, max_px=self.fastest_px)
        image = cv2.addWeighted(colors, FLOW_FRAC, gray, 1 - FLOW_FRAC, 0).astype(np.uint8)
        side = min(frame.shape[:2]) // 5
        image[-side:, -side:] = color_wheel_legend(side)
        text = f"{self.fastest_px:.1f} px"
        cv2.putText(image, text, (6, 16), cv2.FONT_HERSHEY_SIMPLEX, 0.5, (0, 0, 0), 1, cv2.LINE_AA)
        return image

    def _open(self, height: int, width: int) -> av.VideoStream:
        """Create the temporary file and its video stream."""
        extension = self.path.suffix.lower()
        codec = CODECS[extension]
        if codec not in av.codecs_available:
            raise ValueError(f"{self.path}: this build of PyAV has no {codec} encoder. Write an .avi file")
        file = self._open_files.enter_context(atomic_write(self.path))
        # FFmpeg opens the file itself, because PyAV prints a traceback when a Python file fails twice.
        self._container: OutputContainer = av.open(f"/dev/fd/{file.fileno()}", "w", format=extension[1:])
        rate = Fraction(self.frames_per_s).limit_denominator(1001)
        stream = self._container.add_stream(codec, rate, dict(ENCODER_OPTIONS[codec]))
        assert isinstance(stream, av.VideoStream)
        stream.codec_context.height, stream.codec_context.width = height, width
        stream.codec_context.pix_fmt = "yuvj420p" if codec == "mjpeg" else "yuv420p"
        # FFmpeg converts RGB with the BT.601 matrix. Without this tag, browsers assume BT.709 for HD video.
        stream.codec_context.colorspace = BT601
        self._open_files.push(self._finish)
        return stream

    def _finish(self, kind: type[BaseException] | None, *_: object) -> None:
        """Write the frames that the encoder still holds, and close the container."""
        assert self._stream is not None
        try:
            if kind is None:
                self._container.mux(self._stream.encode(None))
                self._container.close()
        finally:
            with suppress(OSError, av.FFmpegError):  # After an error, the file is deleted anyway.
                self._container.close()

    def __enter__(self) -> "Overlay":
        return self

    def __exit__(
        self, kind: type[BaseException] | None, error: BaseException | None, trace: TracebackType | None
    ) -> None:
        self._open_files.__exit__(kind, error, trace)
