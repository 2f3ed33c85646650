"""Flow over the frames of a video, in one colour scale, as a video."""

import errno
import os
from pathlib import Path

import cv2
import numpy as np

from semraft.ops.color import color_wheel_legend, flow_to_color
from semraft.sample import Flow, Image
from semraft.storage.atomic import errors_with_path

CODECS = {".mp4": "mp4v", ".avi": "MJPG", ".webm": "VP80"}
FLOW_FRAC = 0.6
"""Weight of the flow's colours; the rest is the frame, in grey."""


class Overlay:
    """A video file that is being written: frames under the colours of their flow, with the scale.

    It has its name once it is complete; nothing of it is left by an error.
    """

    def __init__(self, path: Path, frames_per_s: float, fastest_px: float) -> None:
        """Refuses an ending without a codec; the file is made with the first frame.

        The colours are full at `fastest_px`, in pixels from one frame to the next that is used.
        """
        if path.suffix.lower() not in CODECS:
            raise ValueError(f"{path}: the ending says what to write, one of {', '.join(CODECS)}")
        self.path, self.frames_per_s, self.fastest_px = path, frames_per_s, fastest_px
        self.writer: cv2.VideoWriter | None = None
        self.partial, self.frames = path.with_name(f".{path.stem}.partial{path.suffix}"), 0

    def write(self, frame: Image, flow: Flow) -> None:
        """Appends a frame and its flow."""
        picture = self.picture(frame, flow)
        height, width = picture.shape[:2]
        if self.writer is None:
            code = cv2.VideoWriter.fourcc(*CODECS[self.path.suffix.lower()])
            self.writer = cv2.VideoWriter(str(self.partial), code, self.frames_per_s, (width, height))
            if not self.writer.isOpened():
                raise ValueError(f"{self.path}: no codec for it here, try another of {', '.join(CODECS)}")
        self.writer.write(cv2.cvtColor(picture, cv2.COLOR_RGB2BGR))
        self.frames += 1

    def picture(self, frame: Image, flow: Flow) -> Image:
        """The frame in grey under the colours of its flow, the colour code in a corner."""
        grey = cv2.cvtColor(cv2.cvtColor(frame, cv2.COLOR_RGB2GRAY), cv2.COLOR_GRAY2RGB)
        colors = flow_to_color(flow, max_px=self.fastest_px)
        picture = cv2.addWeighted(colors, FLOW_FRAC, grey, 1 - FLOW_FRAC, 0).astype(np.uint8)
        side = min(frame.shape[:2]) // 5
        picture[-side:, -side:] = color_wheel_legend(side)
        text = f"{self.fastest_px:.1f} px"
        cv2.putText(picture, text, (6, 16), cv2.FONT_HERSHEY_SIMPLEX, 0.5, (0, 0, 0), 1, cv2.LINE_AA)
        return picture

    def __enter__(self) -> "Overlay":
        return self

    def __exit__(self, kind: object, error: object, trace: object) -> None:
        if self.writer is None:
            return
        self.writer.release()
        try:
            if error is None:
                video, found = cv2.VideoCapture(str(self.partial)), 0
                while video.grab():
                    found += 1
                video.release()
                with errors_with_path(self.path):
                    if found < self.frames:  # OpenCV does not tell of a full disk.
                        raise OSError(errno.EIO, f"{found} of its {self.frames} frames got to the disk")
                    os.replace(self.partial, self.path)
        finally:
            self.partial.unlink(missing_ok=True)
