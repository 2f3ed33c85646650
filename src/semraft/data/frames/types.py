"""The frames and frame pairs of an input, and what is known about that input."""

from collections.abc import Iterator
from dataclasses import dataclass, field
from pathlib import Path
from typing import NamedTuple

from semraft.data.frames.times import Timing
from semraft.data.frames.video import VideoIndex
from semraft.sample import Image
from semraft.storage.pickles import accepts_old_pickles


class Frame(NamedTuple):
    """A single frame, and the name of its output files without an extension."""

    name: str
    image: Image


@accepts_old_pickles
@dataclass(frozen=True, slots=True)
class FramePair:
    """Two consecutive frames. Outputs of the pair use `name`, and outputs of frame 2 use `name2`."""

    name: str
    image1: Image
    image2: Image
    name2: str = ""
    source: int | Path = 0
    """The number of frame 1 in its video, or its file."""
    time_s: float | None = None
    """The time of frame 1 from the start of its video or of its sequence of files, if it is known."""
    duration_s: float | None = None
    """The positive time from frame 1 to frame 2, if it is known."""
    origin_s: float = 0.0
    """The time on the input's own clock, such as Unix time, from which `time_s` counts."""
    file2: Path | None = None
    """The file of frame 2, or None for a video."""


@accepts_old_pickles
@dataclass(slots=True)
class Frames:
    """The lazily read frames of one input. The other fields are final once `frames` is consumed."""

    count: int
    """Number of frames, including corrupt ones."""
    frames: Iterator[Frame] = field(default_factory=lambda: iter(()))
    left_out: list[str] = field(default_factory=list)
    """Messages about the frames that could not be read."""
    damaged: int = 0
    """Number of frames that could not be decoded. A lost part of a video counts as one frame."""
    frames_per_s: float | None = None
    """Rate of the selected frames of a video; None for images."""
    notices: list[str] = field(default_factory=list)
    """Messages for the user that are not errors."""
    names: list[str] = field(default_factory=list, kw_only=True)
    """The names of the expected frames, which are known before any is read."""


@accepts_old_pickles
@dataclass(slots=True)
class FramePairs:
    """The lazily read pairs of one input. The other fields are final once `pairs` is consumed."""

    frames: int
    """Number of frames, including corrupt ones."""
    count: int
    """Number of pairs expected. Corrupt frames reduce the number of pairs that `pairs` yields."""
    sequences: int = 1
    gaps: str = ""
    """A message about frames that are missing within a sequence; empty if none are missing."""
    pairs: Iterator[FramePair] = field(default_factory=lambda: iter(()))
    left_out: list[str] = field(default_factory=list)
    """Messages about the frames that are in no pair."""
    damaged: int = 0
    """Number of frames that could not be decoded. A lost part of a video counts as one frame."""
    frames_per_s: float | None = None
    """Rate of the selected frames of a video; None for images."""
    notices: list[str] = field(default_factory=list)
    """Messages for the user that are not errors, for example about pairs that show different scenes."""
    video: VideoIndex | None = None
    names: dict[Path, str] = field(default_factory=dict)
    """The name of every image file, in order; empty for a video."""
    files: list[tuple[Path, Path]] = field(default_factory=list)
    """The image files of each pair; empty for a video."""
    lengths: list[int] = field(default_factory=list)
    """The number of pairs in each sequence of a folder."""
    times_s: dict[Path, float] = field(default_factory=dict)
    """The time of each image file for which it is known."""
    timing: Timing = field(default_factory=Timing)
    origins_s: dict[Path, float] = field(default_factory=dict)
    """For each file in `times_s`, the time on the input's own clock from which that counts."""
    frame_numbers: dict[Path, int] = field(default_factory=dict)
    """The number of every image file, by which a `Cut` selects it."""


def start_and_duration(time1_s: float | None, time2_s: float | None) -> tuple[float | None, float | None]:
    """Return the times of a pair, given its frames' times."""
    if time1_s is None or time2_s is None:
        return None, None
    return round(time1_s, 9), (round(time2_s - time1_s, 9) if time2_s > time1_s else None)


def describe_sizes(path: Path, *frames: Frame) -> str:
    """Return the message for two consecutive frames of different sizes."""
    sizes = " and ".join(f"{name} {image.shape[0]} x {image.shape[1]}" for name, image in frames)
    return f"{path}: not paired, because the frame sizes differ: {sizes} px"
