"""Matching of the files and frame numbers of a source to the frames of an input."""

import os
from collections.abc import Iterable, Sequence
from dataclasses import dataclass
from pathlib import Path

from semraft.objects.instances import Size

FrameKey = int | Path
"""The number of a frame in its video, or the path of its image."""


@dataclass(frozen=True)
class InputFrames:
    """The frames of one input."""

    all: Sequence[FrameKey]
    """Every frame, in order."""
    used: Sequence[FrameKey]
    """The frames whose objects will be asked for."""
    size: Size | None
    """The height and width of one of the frames, if known."""
    video: Path | None = None

    @classmethod
    def of_video(
        cls, path: Path, count: int, size: Size | None, used: Sequence[int] | None = None
    ) -> "InputFrames":
        """Describe a video of `count` frames. By default all but the last are used."""
        return cls(range(count), range(count - 1) if used is None else used, size, path)

    @classmethod
    def of_images(
        cls, paths: Iterable[Path], size: Size | None, used: Iterable[Path] | None = None
    ) -> "InputFrames":
        """Describe image files. By default all are used."""
        every = list(paths)
        return cls(every, every if used is None else list(used), size)

    def name_of(self, frame: FrameKey) -> str:
        """Return the absolute path of a frame without its extension."""
        if self.video is None:
            return os.path.splitext(os.path.abspath(str(frame)))[0]
        return os.path.abspath(self.video.with_name(f"{self.video.stem}_{frame:06d}"))
