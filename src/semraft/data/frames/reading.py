"""Read frames or frame pairs from image files, a folder of images, or a video.

A pair never spans two sequences, a gap or a corrupt frame. Every frame that is in no pair is reported.
"""

from bisect import bisect_left
from collections.abc import Iterator, Sequence
from itertools import pairwise
from pathlib import Path

import numpy as np

from semraft.config.formats import IMAGES
from semraft.data.frames.decoding import read_frames
from semraft.data.frames.image_files import (
    ImageReader,
    files_in_range,
    folder_pairs,
    listed_pairs,
    name_files,
    name_frames,
    read_pairs,
    require_order,
)
from semraft.data.frames.scene_change import is_scene_change
from semraft.data.frames.times import MAX_PAIR_S, Timing
from semraft.data.frames.types import Frame, FramePair, FramePairs, Frames, describe_sizes, start_and_duration
from semraft.data.frames.video import VIDEOS, WHOLE, Cut, VideoIndex, holds_video, index_video, join_chapters
from semraft.sample import Image
from semraft.storage.paths import PathName, user_paths
from semraft.system.notices import join_some, option

MAX_NAMED_PAIRS = 5


def frame_pairs(inputs: Sequence[PathName], cut: Cut = WHOLE) -> FramePairs:
    """Return the frame pairs of two or more images, a folder, or a video.

    In a folder, the numbers in the file names define the sequences and the order of their frames. Each
    subfolder holds one or more sequences. The pairs are the consecutive frames in `cut`, which counts the
    frames of a video or the files of a folder.

    Raises:
        ValueError: If the inputs are of another kind or hold no frames, or if `cut` does not suit them.
    """
    pair_source = open_pairs(user_paths(inputs), cut)

    def checked(pairs: Iterator[FramePair]) -> Iterator[FramePair]:
        names = []
        for pair in pairs:
            if is_scene_change(pair.image1, pair.image2):
                names.append(pair.name)
            yield pair
        if names:
            pair_source.notices.append(describe_scene_changes(names[:MAX_NAMED_PAIRS], len(names)))

    pair_source.pairs = checked(pair_source.pairs)
    return pair_source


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
    if _is_video(inputs, cut, chapters, may_be_listed=True):
        return _video_pairs(join_chapters([index_video(path, track, frames_per_s) for path in inputs]), cut)
    if len(inputs) == 2 and all(path.is_file() and not is_video(path) for path in inputs):
        files = list(dict.fromkeys(inputs))  # The same file may be given twice.
        pair_source = FramePairs(frames=2, count=1, files=[(inputs[0], inputs[1])])
        pair_source.names = dict(zip(files, name_files(files), strict=True))
        pair_source.frame_numbers = {file: number for number, file in enumerate(files)}
        if frames_per_s:
            pair_source.times_s = {file: number / frames_per_s for number, file in enumerate(files)}
            pair_source.timing = Timing(frames_per_s, option("frames_per_s"))
        pair_source.pairs = read_pairs([_with_names(pair_source, *inputs)], pair_source)
        return pair_source
    if len(inputs) == 1 and inputs[0].is_dir():
        pair_source = folder_pairs(inputs[0], frames_per_s, cut)
        require_order(pair_source)
        return pair_source
    if are_listed_frames(inputs):
        return listed_pairs(inputs, frames_per_s, cut)
    raise _unknown_inputs("two images or numbered frames", inputs)


def are_listed_frames(inputs: Sequence[Path]) -> bool:
    """Return whether some inputs are more image files than a pair, as from a wildcard."""
    return len(inputs) > 2 and all(path.suffix.lower() in IMAGES and path.is_file() for path in inputs)


def single_frames(inputs: Sequence[PathName], cut: Cut = WHOLE) -> Frames:
    """Return every frame of some images, a folder, or a video, with the names that `frame_pairs` gives them.

    Raises:
        ValueError: If the inputs are of another kind or hold no frames, or if `cut` does not suit them.
    """
    paths = user_paths(inputs)
    frame_source = Frames(count=0)
    if _is_video(paths, cut):
        index = index_video(paths[0])
        frame_source.count = _count_selected(index, cut, 1)
        frame_source.frames_per_s = index.frames_per_s / cut.every
        frame_source.names = list(name_selected(index.name, cut, frame_source.count))

        def video_frames() -> Iterator[Frame]:
            count = 0
            for count, (frame, _) in enumerate(_read_video(index, cut, frame_source), 1):  # noqa: B007
                if frame is not None:
                    yield frame
            frame_source.count = count

        frame_source.frames = video_frames()
        return frame_source
    if len(paths) == 1 and paths[0].is_dir():
        named = list(name_frames(paths[0], frame_source.notices).items())
        if cut != WHOLE:
            selected = _select_files(paths[0], cut)
            named = [(path, name) for path, name in named if path in selected]
    elif paths and all(path.is_file() and not is_video(path) for path in paths):
        named = list(zip(paths, name_files(paths), strict=True))
    else:
        raise _unknown_inputs("images", paths)
    frame_source.count = len(named)
    frame_source.names = [name for _, name in named]
    reader = ImageReader(frame_source)
    frame_source.frames = (Frame(name, image) for path, name in named for image in reader.read(path) or ())
    return frame_source


def _select_files(folder: Path, cut: Cut) -> set[Path]:
    """Return the frames of a folder in `cut`. Every Nth frame is counted as it is for the pairs."""
    if cut.every > 1:
        return set[Path]().union(*folder_pairs(folder, None, cut).files)
    numbers = folder_pairs(folder, None).frame_numbers
    if not (selected := files_in_range(numbers, cut)):
        raise ValueError(
            f"{folder} has {len(numbers)} frames, counted from 0: {option('cut')} would select none"
        )
    return selected


def sample_images(pair_source: FramePairs, cut: Cut, places: Sequence[int]) -> Iterator[tuple[Image, Image]]:
    """Yield the two images of the pairs at some increasing places, as far as they can be read."""
    if (video := pair_source.video) is None or not places:
        pairs = (pair for place in places for pair in pairs_at(pair_source, cut, place))
        yield from ((pair.image1, pair.image2) for pair in pairs)
        return
    # A seek decodes from the last keyframe on, so it is faster to read on to a place that is near.
    file = video.chapters[0] if video.chapters else video
    frames_per_seek = file.frames / max(len(file.key_numbers), 1) / 2
    numbers = cut.first + cut.every * np.array(places)
    for run in np.split(numbers, 1 + np.flatnonzero(np.diff(numbers) > frames_per_seek)):
        firsts = run.tolist()
        wanted = {*firsts, *(run + cut.every).tolist()}
        frames = read_frames(video, Cut(min(wanted), max(wanted), cut.every), seek=True, only=wanted)
        for (number, image1, _), (_, image2, _) in pairwise(frames):
            if image1 is None or image2 is None:
                continue
            if number in firsts and image1.shape == image2.shape:
                yield image1, image2


def pairs_at(pair_source: FramePairs, cut: Cut, start: int, count: int = 1) -> Iterator[FramePair]:
    """Read `count` pairs from `start` on, without changing `pair_source`, which was opened with `cut`."""
    if pair_source.video is None:
        named = [_with_names(pair_source, *files) for files in pair_source.files[start:][:count]]
        part = FramePairs(frames=0, count=0, times_s=pair_source.times_s, origins_s=pair_source.origins_s)
        return read_pairs(named, part)
    first, count = cut.first + start * cut.every, min(count, pair_source.frames - 1 - start)
    return _video_pairs(pair_source.video, Cut(first, first + count * cut.every, cut.every), seek=True).pairs


def _with_names(pair_source: FramePairs, path1: Path, path2: Path) -> tuple[str, Path, str, Path]:
    """Name the files of a pair for `read_pairs`. A file that is paired with itself gets a second name."""
    return (
        pair_source.names[path1],
        path1,
        name_files([path1, path2])[1] if path1 == path2 else pair_source.names[path2],
        path2,
    )


def is_video(path: Path) -> bool:
    """Return whether a path that the user names is a video. An unknown extension leaves it to the content."""
    suffix = path.suffix.lower()
    return path.is_file() and (suffix in VIDEOS or (suffix not in IMAGES and holds_video(path)))


def _is_video(inputs: Sequence[Path], cut: Cut, chapters: bool = False, may_be_listed: bool = False) -> bool:
    """Check the arguments, and return whether the input is a single video or its chapters."""
    for path in inputs:
        if not path.exists():
            raise ValueError(f"{path} does not exist")
        if not path.is_file() and not path.is_dir():
            raise ValueError(
                f"{path} is a pipe or a device, which can't be read twice: save it as a file, or pass its "
                "frames to semraft.Stream in Python"
            )
    is_one_video = (len(inputs) == 1 or (chapters and bool(inputs))) and all(map(is_video, inputs))
    is_folder = len(inputs) == 1 and inputs[0].is_dir()
    if chapters and not is_one_video:
        raise ValueError(f"{option('chapters')} can be used only with a video")
    if not (is_one_video or is_folder or (may_be_listed and are_listed_frames(inputs))) and cut != WHOLE:
        raise ValueError(f"{option('cut')} can be used only with a video or a folder")
    if cut.first < 0:
        raise ValueError(f"{option('cut')}: the first frame is {cut.first}, but frames are counted from 0")
    return is_one_video


def _unknown_inputs(images: str, inputs: Sequence[Path]) -> ValueError:
    """Return the error for inputs that are neither images, a folder nor a video."""
    input_names = ", ".join(map(str, inputs)) or "nothing"
    return ValueError(
        f"expected {images}, one folder of images, or one video that FFmpeg reads; got {input_names}"
    )


def name_selected(video: str, cut: Cut, count: int) -> Iterator[str]:
    """Yield the names of the first frames or pairs that a cut selects from a video of this name."""
    return (_frame_name(video, cut.first + at * cut.every) for at in range(count))


def _frame_name(video: str, number: int) -> str:
    return f"{video}_{number:06d}"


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
    index: VideoIndex, cut: Cut, frame_source: Frames | FramePairs, seek: bool = False
) -> Iterator[tuple[Frame | None, float | None]]:
    """Yield each frame in `cut`, or None if it is corrupt, and its time. Record losses in `frame_source`."""
    path, count, first_lost = index.path, 0, None
    for number, image, time_s in read_frames(index, cut, seek):
        count += 1
        if image is None:
            frame_source.damaged += 1
            first_lost = number if first_lost is None else first_lost
        yield None if image is None else Frame(_frame_name(index.name, number), image), time_s
    if frame_source.damaged:
        frame_source.left_out.append(
            f"{path}: {frame_source.damaged} of {count} frames can't be decoded, from number {first_lost} on"
        )
    if index.truncated and (cut.last is None or cut.last >= index.frames):
        frame_source.damaged += 1
        frame_source.left_out.append(f"{path}: the file is truncated or corrupt after {index.frames} frames")
    if index.skipped:
        frame_source.notices.append(f"{path}: skipped {index.skipped} frames before the first keyframe")


def _video_pairs(index: VideoIndex, cut: Cut, seek: bool = False) -> FramePairs:
    """Pair the consecutive frames in `cut`. `seek` is passed to `read_frames`."""
    count = _count_selected(index, cut, 2)
    pair_source = FramePairs(
        frames=count, count=max(count - 1, 0), frames_per_s=index.frames_per_s / cut.every
    )
    pair_source.video, pair_source.timing = index, index.timing
    gaps = [gap for gap in index.gaps if cut.first <= gap.after < (np.inf if cut.last is None else cut.last)]
    is_stated = index.timing.source == option("frames_per_s")
    if gaps and is_stated:
        pair_source.gaps = f"{index.path}: {index.timing.source} ignores {len(gaps)} gaps in the time stamps"
    elif gaps:
        after, _, length_s = max(gaps, key=lambda gap: round(gap.length_s, 3))
        where = "in a" if len(gaps) == 1 else f"in {len(gaps)} places, the longest a"
        pair_source.gaps = (
            f"{index.path}: frames are missing {where} gap of {length_s:.2f} s after frame {after}; "
        )
        pair_source.gaps += f"a pair has its own duration, and spans no gap of more than {MAX_PAIR_S:g} s"
    pauses_s = [
        start_s + length_s / 2 for _, start_s, length_s in gaps if length_s > MAX_PAIR_S and not is_stated
    ]

    def pairs() -> Iterator[FramePair]:
        before, before_s, count, paused = None, None, 0, 0
        for frame, time_s in _read_video(index, cut, pair_source, seek):
            if before is not None and frame is not None:
                if bisect_left(pauses_s, before_s or 0) != bisect_left(pauses_s, time_s or 0):
                    paused += 1
                elif before.image.shape == frame.image.shape:
                    number, times = cut.first + (count - 1) * cut.every, start_and_duration(before_s, time_s)
                    yield FramePair(before.name, before.image, frame.image, frame.name, number, *times)
                else:
                    pair_source.left_out.append(describe_sizes(index.path, before, frame))
            before, before_s, count = frame, time_s, count + 1
        pair_source.frames, pair_source.count = count, max(count - 1 - paused, 0)

    pair_source.pairs = pairs()
    return pair_source


def describe_scene_changes(names: Sequence[str], count: int) -> str:
    """Return the notice about `count` pairs that show different scenes, given the names of the first."""
    return (
        f"{join_some(names, len(names), count)}: the two frames appear to show different scenes, "
        "so their flow is not meaningful"
    )
