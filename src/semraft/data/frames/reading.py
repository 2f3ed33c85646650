"""Read frames or frame pairs from image files, a folder of images, or a video.

A pair never spans two sequences, a gap or a corrupt frame. Every frame that is in no pair is reported.
"""

import re
from bisect import bisect_left
from collections import Counter
from collections.abc import Iterable, Iterator, Sequence
from dataclasses import dataclass, field
from functools import lru_cache
from itertools import pairwise
from pathlib import Path
from typing import NamedTuple

import numpy as np

from semraft.config.formats import IMAGES
from semraft.data.files.pictures import narrow_range, read_full_depth, to_8_bits, used_bits
from semraft.data.frames.folders import find_frames
from semraft.data.frames.scene_change import is_scene_change
from semraft.data.frames.sequences import MIN_TIME_STAMP, NumberedFrame, numbered_pairs
from semraft.data.frames.times import MAX_PAIR_S, Timing, time_files
from semraft.data.frames.video import (
    VIDEOS,
    WHOLE,
    Cut,
    VideoIndex,
    holds_video,
    index_video,
    join_chapters,
    read_frames,
)
from semraft.notices import option
from semraft.sample import DamagedFile, Image

MAX_NAMED_PAIRS = 5
"""A notice about scene changes names at most this many pairs."""


class Frame(NamedTuple):
    """A single frame, and the name of its output files without an extension."""

    name: str
    image: Image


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


def frame_pairs(inputs: Sequence[Path], cut: Cut = WHOLE) -> FramePairs:
    """Return the frame pairs of two images, a folder, or a video.

    In a folder, the numbers in the file names define the sequences and the order of their frames. Each
    subfolder holds one or more sequences. In a video, the pairs are the consecutive frames in `cut`.

    Raises:
        ValueError: If the inputs are of another kind or hold no frames, or if `cut` is given for images.
    """
    found = open_pairs(inputs, cut)
    found.pairs = _report_scene_changes(found.pairs, found.notices)
    return found


def open_pairs(
    inputs: Sequence[Path],
    cut: Cut = WHOLE,
    track: int | None = None,
    frames_per_s: float | None = None,
    chapters: bool = False,
) -> FramePairs:
    """Return the pairs of `frame_pairs` without looking for scene changes.

    `track` selects a video track, and `frames_per_s` replaces the times that the input itself states.
    With `chapters`, several videos are one recording.
    """
    if _is_video(inputs, cut, chapters):
        return _video_pairs(join_chapters([index_video(path, track, frames_per_s) for path in inputs]), cut)
    if len(inputs) == 2 and all(path.is_file() and not is_video(path) for path in inputs):
        name1, name2 = _name_files(inputs)
        found = FramePairs(frames=2, count=1, files=[(inputs[0], inputs[1])])
        found.names = {inputs[0]: name1} | {inputs[1]: name2}
        if frames_per_s:
            found.times_s = {inputs[0]: 0.0} | {inputs[1]: 1 / frames_per_s}
            found.timing = Timing(frames_per_s, option("frames_per_s"))
        found.pairs = _read_pairs([(name1, inputs[0], name2, inputs[1])], found)
        return found
    if len(inputs) == 1 and inputs[0].is_dir():
        return _folder_pairs(inputs[0], frames_per_s)
    raise _unknown_inputs("two images", inputs)


def single_frames(inputs: Sequence[Path], cut: Cut = WHOLE) -> Frames:
    """Return every frame of some images, a folder, or a video, with the names that `frame_pairs` gives them.

    Raises:
        ValueError: If the inputs are of another kind or hold no frames, or if `cut` is given for images.
    """
    found = Frames(count=0)
    if _is_video(inputs, cut):
        index = index_video(inputs[0])
        found.count, found.frames_per_s = _count_selected(index, cut, 1), index.frames_per_s / cut.every

        def video_frames() -> Iterator[Frame]:
            count = 0
            for count, (frame, _) in enumerate(_read_video(index, cut, found), 1):  # noqa: B007
                if frame is not None:
                    yield frame
            found.count = count

        found.frames = video_frames()
        return found
    if len(inputs) == 1 and inputs[0].is_dir():
        named = list(_name_frames(inputs[0], found.notices).items())
    elif inputs and all(path.is_file() and not is_video(path) for path in inputs):
        named = list(zip(inputs, _name_files(inputs), strict=True))
    else:
        raise _unknown_inputs("images", inputs)
    found.count = len(named)
    reader = _ImageReader(found)
    found.frames = (Frame(name, image) for path, name in named for image in reader.read(path) or ())
    return found


def spread_pairs(path: Path, cut: Cut, most: int) -> Iterator[FramePair]:
    """Yield at most `most` pairs of the frames in `cut`, spread evenly over the video."""
    found = _video_pairs(index_video(path), cut)
    for at in np.linspace(0, found.count - 1, min(most, found.count)).astype(int).tolist():
        yield from pairs_at(found, cut, at)


def pairs_at(found: FramePairs, cut: Cut, at: int, count: int = 1) -> Iterator[FramePair]:
    """Read `count` pairs from pair number `at` on, without changing `found`, which was opened with `cut`."""
    if found.video is None:
        named = [
            (found.names[one], one, found.names[other], other) for one, other in found.files[at:][:count]
        ]
        return _read_pairs(named, FramePairs(frames=0, count=0, times_s=found.times_s))
    first, count = cut.first + at * cut.every, min(count, found.frames - 1 - at)
    return _video_pairs(found.video, Cut(first, first + count * cut.every, cut.every), seek=True).pairs


def is_video(path: Path) -> bool:
    """Return whether a path that the user names is a video. An unknown extension leaves it to the content."""
    suffix = path.suffix.lower()
    return path.is_file() and (suffix in VIDEOS or (suffix not in IMAGES and holds_video(path)))


def _is_video(inputs: Sequence[Path], cut: Cut, chapters: bool = False) -> bool:
    """Check the arguments, and return whether the input is a single video or its chapters."""
    for path in inputs:
        if not path.exists():
            raise ValueError(f"{path} does not exist")
        if not path.is_file() and not path.is_dir():
            raise ValueError(
                f"{path} is a pipe or a device, which can't be read twice: save it as a file, or pass its "
                "frames to semraft.Stream in Python"
            )
    is_one_video = (chapters or len(inputs) == 1) and all(map(is_video, inputs))
    if (cut != WHOLE or chapters) and not is_one_video:
        raise ValueError(f"{option('chapters' if chapters else 'cut')} can be used only with a video")
    if cut.first < 0:
        raise ValueError(f"{option('cut')}: the first frame is {cut.first}, but frames are counted from 0")
    return is_one_video


def _unknown_inputs(images: str, inputs: Sequence[Path]) -> ValueError:
    """Return the error for inputs that are neither images, a folder nor a video."""
    given = ", ".join(map(str, inputs)) or "nothing"
    return ValueError(f"expected {images}, one folder of images, or one video that FFmpeg reads; got {given}")


def _name_files(paths: Sequence[Path]) -> list[str]:
    """Name files by their stems. A repeated stem gets the suffix `_2`, `_3` and so on."""
    names: dict[str, None] = {}
    for path in paths:
        name, count = path.stem, 1
        while name in names:
            count += 1
            name = f"{path.stem}_{count}"
        names[name] = None
    return list(names)


def _name_frames(folder: Path, notices: list[str]) -> dict[Path, str]:
    """Find the frames of a folder, and name each by its relative path without the extension.

    The extension is kept as a suffix if two files would otherwise have the same name.
    """
    frames, labels = find_frames(folder)
    if labels and not frames:
        raise ValueError(f"{folder} holds label images such as {labels[0].name}, but no frames")
    if not frames:
        raise ValueError(f"{folder} holds no images ({', '.join(IMAGES)})")
    if labels:
        example = labels[0].relative_to(folder)
        notices.append(f"skipped {len(labels)} images that hold labels or measurements, such as {example}")
    stems = {path: str(path.relative_to(folder).with_suffix("")) for path in frames}
    counts = Counter(stems.values())
    return {path: stem if counts[stem] == 1 else f"{stem}_{path.suffix[1:]}" for path, stem in stems.items()}


def _folder_pairs(folder: Path, frames_per_s: float | None) -> FramePairs:
    """Pair the consecutive frames of each sequence in a folder, and report gaps and unpaired frames."""
    found = FramePairs(frames=0, count=0)
    names = _name_frames(folder, found.notices)
    images = list(names)
    numbered = numbered_pairs(images)
    sequences = [[(one.path, other.path) for one, other in pairs] for pairs in numbered if pairs]
    unnumbered = {path for path in images if not re.search(r"\d", path.stem)}
    stereo = any(re.search("left|right", path.stem, re.IGNORECASE) for path in images)
    if not sequences and len(images) == 2 and unnumbered and not stereo:
        sequences = [[(images[0], images[1])]]
        numbered = [[(NumberedFrame(0, images[0]), NumberedFrame(1, images[1]))]]
    found.times_s, found.timing = time_files(numbered, frames_per_s)
    pairs = [pair for sequence in sequences for pair in sequence]
    found.frames, found.count, found.sequences = len(images), len(pairs), len(sequences)
    found.names, found.files, found.lengths = names, pairs, list(map(len, sequences))
    paired = {path for pair in pairs for path in pair}
    reasons = "no frame of its sequence directly follows or precedes it", "its name has no frame number"
    found.left_out += [
        f"{path.relative_to(folder)}: not in any pair, because {reasons[path in unnumbered]}"
        for path in images
        if path not in paired
    ]
    gaps = [(one, other) for some in sequences for (_, one), (other, _) in pairwise(some) if one != other]
    if gaps:
        one, other = (path.relative_to(folder) for path in gaps[0])
        where = "between" if len(gaps) == 1 else f"in {len(gaps)} places, first between"
        found.gaps = f"frames are missing {where} {one} and {other}; no pair spans a gap"
    found.notices += _describe_uneven_numbers(numbered, folder)
    found.pairs = _read_pairs([(names[one], one, names[other], other) for one, other in pairs], found)
    return found


def _describe_uneven_numbers(
    sequences: Iterable[Sequence[tuple[NumberedFrame, NumberedFrame]]], folder: Path
) -> list[str]:
    """Return a notice about the first sequence whose frame numbers advance by uneven steps, if any."""
    for pairs in sequences:
        steps = [other.number - one.number for one, other in pairs if other.number < MIN_TIME_STAMP]
        if steps and max(steps) - min(steps) > 1:
            return [
                f"the frame numbers from {pairs[0][0].path.relative_to(folder)} on are {min(steps)} to "
                f"{max(steps)} apart: check that these images are consecutive frames"
            ]
    return []


class _ImageReader:
    """Reads the images of one input as 8-bit RGB, and records in `found` those that are corrupt or missing.

    Cameras store 10, 12 or 14 bits in 16-bit files without scaling them. Such images are scaled by the
    smallest depth that holds all values read so far, and the frames of a pair always get the same scale.
    Values that use only a narrow part of that range, as from a thermal camera, are stretched for each pair.
    """

    def __init__(self, found: Frames | FramePairs) -> None:
        self.found, self.bits, self.has_stretched = found, 0, False
        # The second frame of a pair is the first frame of the next pair, and is read only once.
        self._stored = lru_cache(maxsize=2)(self._read_stored)
        self._scaled = lru_cache(maxsize=2)(self._scale)

    def read(self, *paths: Path) -> list[Image] | None:
        """Return the images, or None if one of them can't be read."""
        images = [image for path in paths if (image := self._stored(path)) is not None]
        if len(images) < len(paths):
            return None
        if narrow := narrow_range(images):
            low, high = narrow
            if not self.has_stretched:
                self.found.notices.append(
                    f"the narrow range of 16-bit images is stretched: {low} to {high} in {paths[0]}"
                )
            self.has_stretched, gain = True, 255 / max(high - low, 255)
            return [np.rint((image.clip(low, high) - low) * gain).astype(np.uint8) for image in images]
        return [self._scaled(path, self.bits) for path in paths]

    def _read_stored(self, path: Path) -> np.ndarray | None:
        try:
            image = read_full_depth(path)
        except (DamagedFile, OSError) as error:
            self.found.left_out.append(str(error))
            self.found.damaged += 1
            return None
        if image.dtype == np.uint16:
            bits = used_bits(int(image.max()))
            if bits > self.bits and (self.bits or bits < 16):
                self.found.notices.append(f"16-bit images are scaled as {bits}-bit data from {path} on")
            self.bits = max(self.bits, bits)
        return image

    def _scale(self, path: Path, bits: int) -> Image:
        image = self._stored(path)
        assert image is not None
        return image if image.dtype == np.uint8 else to_8_bits(image, bits)


def _read_pairs(pairs: Sequence[tuple[str, Path, str, Path]], found: FramePairs) -> Iterator[FramePair]:
    """Read pairs given as (name, path, name, path), and skip those with a corrupt frame or two sizes."""
    reader = _ImageReader(found)
    for name1, path1, name2, path2 in pairs:
        if (images := reader.read(path1, path2)) is None:
            continue
        image1, image2 = images
        if image1.shape == image2.shape:
            times = _start_and_duration(found.times_s.get(path1), found.times_s.get(path2))
            yield FramePair(name1, image1, image2, name2, path1, *times)
        else:
            found.left_out.append(
                _describe_sizes(path1, Frame(path1.name, image1), Frame(path2.name, image2))
            )


def _start_and_duration(time1_s: float | None, time2_s: float | None) -> tuple[float | None, float | None]:
    """Return the times of a pair, given those of its frames."""
    if time1_s is None or time2_s is None:
        return None, None
    return round(time1_s, 9), (round(time2_s - time1_s, 9) if time2_s > time1_s else None)


def _describe_sizes(path: Path, *frames: Frame) -> str:
    """Return the message for two consecutive frames of different sizes."""
    sizes = " and ".join(f"{name} {image.shape[0]} x {image.shape[1]}" for name, image in frames)
    return f"{path}: not paired, because the frame sizes differ: {sizes} px"


def _count_selected(index: VideoIndex, cut: Cut, needed: int) -> int:
    """Return the number of frames in `cut`, and raise a ValueError if `cut` selects fewer than needed."""
    end = index.frames if cut.last is None else min(index.frames, cut.last + 1)
    count = len(range(cut.first, end, cut.every))
    if cut != WHOLE and count < needed:
        required = "two are needed" if needed == 2 else "one is needed"
        raise ValueError(
            f"{index.path} has {index.frames} frames: {option('cut')} would select {count}, but {required}"
        )
    return count


def _read_video(
    index: VideoIndex, cut: Cut, found: Frames | FramePairs, seek: bool = False
) -> Iterator[tuple[Frame | None, float | None]]:
    """Yield each frame in `cut`, or None if it is corrupt, and its time. Record in `found` what was lost."""
    path, count, first_lost, number = index.path, 0, None, cut.first
    for number, image, time_s in read_frames(index, cut, seek):
        count += 1
        if image is None:
            found.damaged += 1
            first_lost = number if first_lost is None else first_lost
        yield None if image is None else Frame(f"{index.name}_{number:06d}", image), time_s
    if found.damaged:
        found.left_out.append(
            f"{path}: {found.damaged} of {count} frames can't be decoded, from number {first_lost} on"
        )
    if index.truncated and (cut.last is None or cut.last >= index.frames):
        found.damaged += 1
        found.left_out.append(f"{path}: the file is truncated or corrupt after {index.frames} frames")
    if index.skipped:
        found.notices.append(f"{path}: skipped {index.skipped} frames before the first keyframe")


def _video_pairs(index: VideoIndex, cut: Cut, seek: bool = False) -> FramePairs:
    """Pair the consecutive frames in `cut`. `seek` is passed to `read_frames`."""
    count = _count_selected(index, cut, 2)
    found = FramePairs(frames=count, count=max(count - 1, 0), frames_per_s=index.frames_per_s / cut.every)
    found.video, found.timing = index, index.timing
    gaps = [gap for gap in index.gaps if cut.first <= gap.after < (np.inf if cut.last is None else cut.last)]
    is_stated = index.timing.source == option("frames_per_s")
    if gaps and is_stated:
        found.gaps = f"{index.path}: {index.timing.source} ignores {len(gaps)} gaps in the time stamps"
    elif gaps:
        after, _, length_s = max(gaps, key=lambda gap: round(gap.length_s, 3))
        where = "in a" if len(gaps) == 1 else f"in {len(gaps)} places, the longest a"
        found.gaps = f"{index.path}: frames are missing {where} gap of {length_s:.2f} s after frame {after}; "
        found.gaps += f"a pair has its own duration, and spans no gap of more than {MAX_PAIR_S:g} s"
    pauses_s = [
        start_s + length_s / 2 for _, start_s, length_s in gaps if length_s > MAX_PAIR_S and not is_stated
    ]

    def pairs() -> Iterator[FramePair]:
        before, before_s, count, paused = None, None, 0, 0
        for frame, time_s in _read_video(index, cut, found, seek):
            if before is not None and frame is not None:
                if bisect_left(pauses_s, before_s or 0) != bisect_left(pauses_s, time_s or 0):
                    paused += 1
                elif before.image.shape == frame.image.shape:
                    number, times = cut.first + (count - 1) * cut.every, _start_and_duration(before_s, time_s)
                    yield FramePair(before.name, before.image, frame.image, frame.name, number, *times)
                else:
                    found.left_out.append(_describe_sizes(index.path, before, frame))
            before, before_s, count = frame, time_s, count + 1
        found.frames, found.count = count, max(count - 1 - paused, 0)

    found.pairs = pairs()
    return found


def _report_scene_changes(pairs: Iterator[FramePair], notices: list[str]) -> Iterator[FramePair]:
    """Yield all pairs, and then add a notice about those whose frames show different scenes."""
    names = []
    for pair in pairs:
        if is_scene_change(pair.image1, pair.image2):
            names.append(pair.name)
        yield pair
    if names:
        notices.append(describe_scene_changes(names[:MAX_NAMED_PAIRS], len(names)))


def describe_scene_changes(names: Sequence[str], count: int) -> str:
    """Return the notice about `count` pairs that show different scenes, given the names of the first."""
    more = f" and {count - len(names)} more" if count > len(names) else ""
    return (
        f"{', '.join(names)}{more}: the two frames appear to show different scenes, "
        "so their flow is not meaningful"
    )
