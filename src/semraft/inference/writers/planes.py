"""An image as a video stores it: its brightness, and its color at half the height and width."""

from collections.abc import Sequence
from typing import NamedTuple

import av
import cv2
import numpy as np

from semraft.ops.classes import Color
from semraft.sample import Image
from semraft.sample.geometry.sizes import interpolate, resize

type Rectangle = tuple[int, int, int, int]
"""The left, top, right and bottom edge."""
GRAY = 128
"""The value of both color planes where there is no color."""


class Planes(NamedTuple):
    """The planes of BT.601, each from 0 to 255."""

    luma: np.ndarray
    red: np.ndarray
    blue: np.ndarray

    @classmethod
    def join(cls, luma: np.ndarray, colors: Sequence[np.ndarray]) -> Planes:
        """Combine a brightness with the two color planes, which may have any size."""
        half = tuple(-(-side // 2) for side in luma.shape)
        return cls(luma, *(resize(color, half) for color in colors))

    @classmethod
    def from_rgb(cls, image: Image) -> Planes:
        """Convert an RGB image."""
        luma, *colors = cv2.split(cv2.cvtColor(image, cv2.COLOR_RGB2YCrCb))
        return cls.join(luma, colors)

    def to_rgb(self) -> Image:
        """Convert to an RGB image."""
        merged = cv2.merge([interpolate(plane, self.luma.shape) for plane in self])
        return np.asarray(cv2.cvtColor(merged, cv2.COLOR_YCrCb2RGB))

    def to_frame(self, height: int, width: int, is_full_range: bool) -> av.VideoFrame:
        """Return the frame for an encoder. A further row or column repeats the last one."""
        frame = av.VideoFrame(width, height, "yuvj420p" if is_full_range else "yuv420p")
        sources = (self.luma, 219, 16), (self.blue, 224, 15.6), (self.red, 224, 15.6)
        for plane, (source, levels, black) in zip(frame.planes, sources, strict=True):
            memory = memoryview(plane)
            target = np.ndarray((plane.height, plane.width), np.uint8, memory, strides=(plane.line_size, 1))
            rows, columns = source.shape
            gain, offset = (1, 0) if is_full_range else (levels / 255, black)
            cv2.convertScaleAbs(source, target[:rows, :columns], gain, offset)
            target[rows:] = target[rows - 1]
            target[:, columns:] = target[:, columns - 1 : columns]
        return frame

    def crop(self, rectangle: Rectangle) -> Planes:
        """Return a view of a part, on which one may draw."""
        left, top, right, bottom = rectangle
        half = np.s_[top // 2 : -(-bottom // 2), left // 2 : -(-right // 2)]
        return Planes(self.luma[top:bottom, left:right], self.red[half], self.blue[half])

    def fill(self, color: Color) -> None:
        """Give all pixels an RGB color."""
        for plane, value in zip(self, Planes.from_rgb(np.array([[color]], np.uint8)), strict=True):
            plane[:] = value

    def draw_lines(self, lines: Sequence[np.ndarray], level: int, width_px: int) -> None:
        """Draw closed gray lines through int32 points (N, 2)."""
        cv2.polylines(self.luma, lines, True, (level,), width_px, cv2.LINE_AA)
        for plane in (self.red, self.blue):
            cv2.polylines(plane, lines, True, (GRAY,), max(width_px // 2, 1), cv2.LINE_8, shift=1)
