"""Frame pairs from what a user names: two pictures, a folder of pictures, or a video.

Pairs are formed inside one sequence and never across two. Pictures that form no pair are named.
"""

import os
import re
import sys
from collections import Counter, defaultdict
from collections.abc import Iterator, Sequence
from dataclasses import dataclass, field
from functools import lru_cache
from itertools import islice, pairwise
from pathlib import Path
from typing import NamedTuple

import cv2
import numpy as np

from semraft.data.files.pictures import read_image
from semraft.sample import DamagedFile, Image
from semraft.storage.npz import require_size

IMAGES = (".png", ".jpg", ".jpeg", ".ppm", ".bmp")
VIDEOS = (".mp4", ".avi", ".mov", ".mkv", ".webm", ".m4v")
OUTPUT_ENDINGS = ("_flow", "_kitti", "_labels", "_occlusion", "_sheet", "_untrusted")
"""Endings of the pictures that `semraft predict` writes, after the name of the pair."""
TRUTH_FOLDERS = {
    *("flow_occ", "flow_noc", "disp_occ", "disp_noc", "disp_occ_0", "disp_noc_0", "disp_occ_1", "disp_noc_1"),
    *("obj_map", "semantic", "semantic_rgb", "instance", "cls", "inst", "occlusions", "invalid", "flow_viz"),
    *("forwardFlow", "backwardFlow", "depth", "classSegmentation", "instanceSegmentation"),
    *("flow_occlusions", "flow_unc", "maps"),
}
"""Folders of public data sets whose pictures are truth and no frames."""
TWO_FRAME_SCENES = re.compile(r"\d+_\d\d|.*_img[12]")
"""File names of KITTI and FlyingChairs: the last number is the frame, also where it is the same in all."""
CAMERA = re.compile(r"(cam|camera|view|eye)[_-]?$", re.IGNORECASE)
"""Text before a number that names a camera, not a frame."""
TIME_STAMP = re.compile(r"(?<!\d)(\d{9,})\.(?=\d)")
"""Seconds since 1970 before their fraction, as TUM names frames: `1305031102.175304` is one number."""
CLOCK = re.compile(
    r"(?<!\d)(?P<date>(?:\d{4}-)?\d\d-\d\d[-_ T]+)?"
    r"(?P<hour>[01]\d|2[0-3])(?P<mark>[-:.])(?P<minute>[0-5]\d)(?P=mark)(?P<second>[0-5]\d)"
    r"(?:[-._,](?P<fraction>\d{3}|\d{6}))?(?!\d)"
)
"""A time of day, after its date or without: `2024-05-01_12-00-59.960` is one moment, and one number."""


@dataclass(frozen=True, slots=True)
class FramePair:
    """Two frames to get flow for, and the name its files get; `name2` is that of files of frame 2 alone."""

    name: str
    image1: Image
    image2: Image
    name2: str = ""


@dataclass(slots=True)
class FramePairs:
    """The pairs of one input, read one after the other, and what of the input forms no pair."""

    frames: int
    """Number of frames found; of a video, the number that its header announces."""
    count: int
    """Number of pairs expected; a damaged frame can make them fewer."""
    sequences: int = 1
    gaps: str = ""
    """A line about frames that are missing between others; empty where none is."""
    pairs: Iterator[FramePair] = field(default_factory=lambda: iter(()))
    left_out: list[str] = field(default_factory=list)
    """One line for each frame that forms no pair and should; grows while `pairs` is read."""
    damaged: int = 0
    """Number of frames that could not be decoded; grows while `pairs` is read."""
    frames_per_s: float | None = None
    """Frame rate of a video, of the frames that are used."""


class Cut(NamedTuple):
    """The used frames of a video, by their numbers from 0 on."""

    first: int = 0
    last: int | None = None
    every: int = 1


WHOLE = Cut()


def frame_pairs(inputs: Sequence[Path], cut: Cut = WHOLE) -> FramePairs:
    """The pairs of two pictures, of a folder, or of the frames in `cut` of a video.

    In a folder, the numbers in the file names give the sequences and the order of their pictures; a folder
    that holds folders of pictures is taken as one sequence or more for each of them. A video's pairs are its
    consecutive frames.

    Raises:
        ValueError: Another kind of input, a folder without pictures, a video without frames, or a cut of
            anything but a video.
    """
    is_video = len(inputs) == 1 and inputs[0].suffix.lower() in VIDEOS
    if cut != WHOLE and not is_video:
        raise ValueError("--frames and --every are for a video")
    if cut.first < 0:
        raise ValueError(f"--frames begins with {cut.first}: frames are counted from 0")
    for path in inputs:
        if not path.exists():
            raise ValueError(f"{path} is not there")
    if len(inputs) == 2 and all(path.is_file() for path in inputs):
        found = FramePairs(frames=2, count=1)
        found.pairs = _read([(inputs[0].stem, inputs[0], inputs[1])], found)
        return found
    if len(inputs) == 1 and inputs[0].is_dir():
        return _pairs_of_folder(inputs[0])
    if is_video:
        return _pairs_of_video(inputs[0], cut)
    raise ValueError(
        "give two images, one folder of images, or one video "
        f"({', '.join(VIDEOS)}); got {', '.join(map(str, inputs)) or 'nothing'}"
    )


def _pairs_of_folder(folder: Path) -> FramePairs:
    """Consecutive pictures of each sequence, named by the first one; each that is in no pair has a line."""
    pictures = pictures_of(folder)
    if not pictures:
        raise ValueError(f"{folder} holds no images ({', '.join(IMAGES)}): two at least are needed")
    sequences = consecutive(pictures)
    unnumbered = {path for path in pictures if not re.search(r"\d", path.stem)}
    stereo = any(re.search("left|right", path.stem, re.IGNORECASE) for path in pictures)
    if not any(sequences) and len(pictures) == 2 and unnumbered and not stereo:
        sequences = [[(pictures[0], pictures[1])]]
    pairs = [pair for sequence in sequences for pair in sequence]
    found = FramePairs(frames=len(pictures), count=len(pairs), sequences=sum(map(bool, sequences)))
    paired = {path for pair in pairs for path in pair}
    reasons = "no frame of its scene follows or precedes it", "its name has no frame number"
    found.left_out += [
        f"{path.relative_to(folder)}: no partner, {reasons[path in unnumbered]}"
        for path in pictures
        if path not in paired
    ]
    gaps = [
        (one, other) for sequence in sequences for (_, one), (other, _) in pairwise(sequence) if one != other
    ]
    if gaps:
        one, other = (path.relative_to(folder) for path in gaps[0])
        found.gaps = f"frames are missing in {len(gaps)} places, the first between {one} and {other}: no flow"
    stems = [path.relative_to(folder).with_suffix("") for path, _ in pairs]
    times = Counter(stems)
    names = [
        str(stem) if times[stem] == 1 else f"{stem}_{path.suffix[1:]}"
        for stem, (path, _) in zip(stems, pairs, strict=True)
    ]
    found.pairs = _read([(name, *pair) for name, pair in zip(names, pairs, strict=True)], found)
    return found


def pictures_of(folder: Path) -> list[Path]:
    """The pictures of a folder, or of the folders in it: no hidden files, no truth, none of our outputs."""
    pictures = [path for path in sorted(folder.iterdir()) if _is_picture(path)]
    if not pictures:
        pictures = [
            folder / path
            for path in files_below(folder)
            if _is_picture(folder / path) and not TRUTH_FOLDERS & set(path.parts)
        ]
    series = {_series(path.stem) for path in pictures}
    return [path for path in pictures if not _is_output(path, series)]


def files_below(folder: Path) -> list[Path]:
    """Paths of the files of a folder and of those in it, relative to it and sorted; none that is hidden.

    Linked folders are entered too, each folder once.
    """
    found, entered = [], set()
    for place, folders, names in os.walk(folder, followlinks=True):
        if (real := os.path.realpath(place)) in entered:
            folders.clear()
            continue
        entered.add(real)
        folders[:] = sorted(name for name in folders if not name.startswith("."))
        found += [Path(place, name).relative_to(folder) for name in names if not name.startswith(".")]
    return sorted(found)


def _is_picture(path: Path) -> bool:
    """True for a picture's name; also of a link that leads nowhere: it is reported as a lost frame."""
    return path.suffix.lower() in IMAGES and not path.name.startswith(".") and not path.is_dir()


def _series(stem: str) -> str:
    return re.sub(r"\d+", "#", stem)


def _is_output(path: Path, series: set[str]) -> bool:
    """True where `semraft predict` wrote this picture: it is named as one of these series, or as a .flo file.

    Also in another folder than the frames, and where the frame itself is gone.
    """
    sources = [path.stem.removesuffix(ending) for ending in OUTPUT_ENDINGS if path.stem.endswith(ending)]
    return any(_series(source) in series or path.with_name(f"{source}.flo").exists() for source in sources)


def consecutive(pictures: Sequence[Path]) -> list[list[tuple[Path, Path]]]:
    """The pairs of consecutive pictures of each sequence; no pair where a frame between is missing.

    It is missing where two numbers differ by another step than at least half of all do. Time stamps have no
    such step.
    """
    found = []
    for group in _groups(pictures):
        sequences = _sequences(group)
        steps = Counter(after - before for of in sequences for (before, _), (after, _) in pairwise(of))
        del steps[0]  # The same number twice, as of 1.png and 01.png.
        usual, times = min(steps.items(), key=lambda item: (-item[1], item[0]), default=(0, 0))
        sound = {usual} if 2 * times >= steps.total() > 0 else set(steps)
        found += [
            [(one, other) for (before, one), (after, other) in pairwise(of) if after - before in sound]
            for of in sequences
        ]
    return found


def _groups(pictures: Sequence[Path]) -> list[list[Path]]:
    """Pictures whose paths differ in the numbers of their file names alone.

    The ending tells groups apart only where the same name occurs with several.
    """
    stems = Counter(path.with_suffix("") for path in pictures)
    twice = {(path.parent, _series(path.name)) for path, times in stems.items() if times > 1}
    groups: dict[tuple[Path, str, str], list[Path]] = defaultdict(list)
    for path in pictures:
        if re.search(r"\d", path.stem):
            place = path.parent, _series(path.stem)
            groups[*place, path.suffix.lower() if place in twice else ""].append(path)
    return list(groups.values())


def _sequences(group: Sequence[Path]) -> list[list[tuple[int, Path]]]:
    """The sequences of pictures whose names differ in numbers alone, each in order, with their numbers.

    The frame is the last number that differs between the names, a camera's number excepted; all other
    numbers are those of sequences: `aachen_000000_000019`, `cam0_0007`, `000000_10`.
    """
    stems = [TIME_STAMP.sub(r"\1", path.stem) for path in group]
    if all(map(CLOCK.search, stems)):
        stems = [CLOCK.sub(_moment, stem, count=1) for stem in stems]
    numbers = [[int(digits) for digits in re.findall(r"\d+", stem)] for stem in stems]
    texts = re.split(r"\d+", stems[0])
    differing = [place for place, column in enumerate(zip(*numbers, strict=True)) if len(set(column)) > 1]
    # The only number of many names is the frame's: `dashcam_0001`.
    is_alone = len(texts) == 2 and len(group) > 2
    frames = [place for place in differing if is_alone or not CAMERA.search(texts[place])]
    last = len(numbers[0]) - 1
    is_known = all(TWO_FRAME_SCENES.fullmatch(path.stem) for path in group)
    place = last if is_known or not frames else frames[-1]
    if not is_known and differing and not frames:  # Cameras alone differ: each has a single frame.
        return [[(0, path)] for path in group]
    sequences: dict[tuple[int, ...], list[tuple[int, Path]]] = defaultdict(list)
    for path, values in zip(group, numbers, strict=True):
        key = tuple(value for at, value in enumerate(values) if at != place)
        sequences[key].append((values[place], path))
    return [sorted(sequence) for sequence in sequences.values()]


def _moment(clock: re.Match[str]) -> str:
    """The digits of a date and a time of day as one number that grows evenly within the day."""
    hour, minute, second = (int(clock[name]) for name in ("hour", "minute", "second"))
    date = re.sub(r"\D", "", clock["date"] or "")
    return f"{date}{3600 * hour + 60 * minute + second:05}{clock['fraction'] or ''}"


def _read(pairs: Sequence[tuple[str, Path, Path]], found: FramePairs) -> Iterator[FramePair]:
    """Reads each pair's pictures, a picture of two pairs once; a damaged one is named and costs its pairs."""

    @lru_cache(maxsize=1)  # The second frame of a pair is the first of the next.
    def image_of(path: Path) -> Image | None:
        try:
            return read_image(path)
        except (DamagedFile, OSError) as error:
            found.left_out.append(str(error))
            found.damaged += 1
            return None

    for name, path1, path2 in pairs:
        image1, image2 = image_of(path1), image_of(path2)
        if image1 is None or image2 is None:
            continue
        if image1.shape != image2.shape:
            size1, size2 = (f"{image.shape[0]} x {image.shape[1]}" for image in (image1, image2))
            found.left_out.append(
                f"{path1}: no partner of its size, {path1.name} {size1} and {path2.name} {size2} px"
            )
            continue
        name2 = str(Path(name).with_name(path2.stem))
        yield FramePair(name, image1, image2, name2 if name2 != name else f"{name}_2")


def _pairs_of_video(path: Path, cut: Cut, seeks: bool = False) -> FramePairs:
    """The pairs of a video's used frames.

    With `seeks` it goes to the first of them at once, by time: where the frame rate varies, near to it.
    """
    video = cv2.VideoCapture(str(path))
    announced = int(video.get(cv2.CAP_PROP_FRAME_COUNT))
    if not video.isOpened():
        raise ValueError(f"{path} can't be decoded as a video")
    require_size(path, int(video.get(cv2.CAP_PROP_FRAME_HEIGHT)), int(video.get(cv2.CAP_PROP_FRAME_WIDTH)))
    end = announced if cut.last is None else min(announced, cut.last + 1)
    used = len(range(cut.first, end, cut.every))
    if cut != WHOLE and used < 2 and announced > 0:  # Videos that were streamed announce nothing.
        raise ValueError(f"{path} has {announced} frames: --frames and --every leave {used}, two are needed")
    found = FramePairs(frames=used, count=max(used - 1, 0))
    frames_per_s = video.get(cv2.CAP_PROP_FPS) or 25.0
    found.frames_per_s, end_ms = frames_per_s / cut.every, 1000 * (announced - 1.5) / frames_per_s

    def decoded() -> Iterator[FramePair]:
        """Up to the end that the header announces, past frames that can't be decoded."""
        before: Image | None = None
        if seeks:
            video.set(cv2.CAP_PROP_POS_FRAMES, cut.first)
        else:
            for _ in range(cut.first):
                video.grab()
        missing, read, last_ms = [], 0, 0.0
        for number in range(cut.first, sys.maxsize if cut.last is None else cut.last + 1):
            there = video.grab()
            last_ms = video.get(cv2.CAP_PROP_POS_MSEC) if there else last_ms
            # A varying frame rate has fewer frames than its header lets expect: its last one is at the end.
            if not there and (number >= announced or last_ms >= end_ms):
                break
            if (number - cut.first) % cut.every:
                continue
            after = cv2.cvtColor(video.retrieve()[1], cv2.COLOR_BGR2RGB) if there else None
            if after is None:
                missing.append(number)
            elif before is not None:
                names = (f"{path.stem}_{at:06d}" for at in (number - cut.every, number))
                yield FramePair(next(names), before, after, next(names))
            before, read = after, read + 1
        video.release()
        found.frames, found.damaged, found.count = read, len(missing), max(read - 1, 0)
        if missing:
            found.left_out.append(
                f"{path}: {len(missing)} of {read} frames can't be decoded, from number {missing[0]} on"
            )

    found.pairs = decoded()
    return found


def spread_pairs(path: Path, cut: Cut, most: int) -> Iterator[FramePair]:
    """At most `most` pairs of used frames, spread evenly; the first ones of a video of unknown length."""
    whole = _pairs_of_video(path, cut)
    if not whole.count:
        yield from islice(whole.pairs, most)
    for place in np.linspace(0, whole.count - 1, min(most, whole.count)).astype(int).tolist():
        first = cut.first + place * cut.every
        yield from _pairs_of_video(path, Cut(first, first + cut.every, cut.every), seeks=True).pairs
