"""Name, pair and read the frames that are stored as image files."""

import os
import re
from collections import Counter
from collections.abc import Iterable, Iterator, Sequence
from functools import lru_cache
from itertools import pairwise
from pathlib import Path

import numpy as np

from semraft.config.formats import IMAGES
from semraft.data.files.orientation import UPRIGHT
from semraft.data.files.pictures import narrow_range, read_upright, stretch_range, to_8_bits, used_bits
from semraft.data.frames.folders import find_frames
from semraft.data.frames.sequences import (
    MIN_TIME_STAMP,
    NumberedFrame,
    NumberedPairs,
    find_reversed_pair,
    in_order,
    numbered_pairs,
)
from semraft.data.frames.times import time_files
from semraft.data.frames.types import Frame, FramePair, FramePairs, Frames, describe_sizes, start_and_duration
from semraft.data.frames.video import WHOLE, Cut
from semraft.sample import DamagedFile, Image, required
from semraft.storage.paths import absolute_path
from semraft.system.notices import join_some, option

_ORDERED_WORDS = (
    ("before pre prev previous earlier old", "cur curr current now", "after post next later new"),
    ("first one start begin source src from", "second two end last target tgt dst to next"),
    ("a", "b"),
)
"""Words that name the frames of a pair, from the earlier to the later ones."""


def name_files(paths: Sequence[Path]) -> list[str]:
    """Name files by their stems. A repeated stem gets the suffix `_2`, `_3` and so on."""
    names: dict[str, None] = {}
    for path in paths:
        name, count = path.stem, 1
        while name in names:
            count += 1
            name = f"{path.stem}_{count}"
        names[name] = None
    return list(names)


def name_frames(folder: Path, notices: list[str]) -> dict[Path, str]:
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
    return _name_below(folder, frames)


def _name_below(folder: Path, frames: Sequence[Path]) -> dict[Path, str]:
    stems = {path: path.relative_to(folder).with_suffix("").as_posix() for path in frames}
    counts = Counter(stems.values())
    return {path: stem if counts[stem] == 1 else f"{stem}_{path.suffix[1:]}" for path, stem in stems.items()}


def folder_pairs(folder: Path, frames_per_s: float | None, cut: Cut = WHOLE) -> FramePairs:
    """Pair the selected frames of each sequence in a folder, and report gaps and unpaired frames."""
    pair_source = FramePairs(frames=0, count=0)
    return _pair_frames(pair_source, folder, name_frames(folder, pair_source.notices), frames_per_s, cut)


def listed_pairs(files: Sequence[Path], frames_per_s: float | None, cut: Cut = WHOLE) -> FramePairs:
    """Pair some image files as if their folder held no others.

    Their numbers order them, because a shell lists frame 10 before frame 9.

    Raises:
        ValueError: The names do not number consecutive frames.
    """
    folder = common_folder(files)
    names = _name_below(folder, sorted(set(map(absolute_path, files))))
    pair_source = _pair_frames(FramePairs(frames=0, count=0), folder, names, frames_per_s, cut)
    if not pair_source.count:
        raise ValueError(
            f"the names of {join_some(files, 3)} do not number consecutive frames: pass two images, or "
            "number the files"
        )
    require_order(pair_source)
    return pair_source


def common_folder(files: Sequence[Path]) -> Path:
    """Return the lowest folder that holds all of some files."""
    return Path(os.path.commonpath([absolute_path(file).parent for file in files]))


def _pair_frames(
    pair_source: FramePairs, folder: Path, names: dict[Path, str], frames_per_s: float | None, cut: Cut
) -> FramePairs:
    """Fill `pair_source` with the pairs of some named frames below a folder, and return it."""
    images = list(names)
    numbered = numbered_pairs(images)
    sequences = [[(frame1.path, frame2.path) for frame1, frame2 in pairs] for pairs in numbered if pairs]
    unnumbered = {path for path in images if not re.search(r"\d", path.stem)}
    stereo = any(re.search("left|right", path.stem, re.IGNORECASE) for path in images)
    if not sequences and len(images) == 2 and unnumbered and not stereo:
        first, second = _order_by_words(*images) or images
        sequences = [[(first, second)]]
        numbered = [[(NumberedFrame(0, first), NumberedFrame(1, second))]]
    pair_source.times_s, pair_source.origins_s, pair_source.timing, unread_lists = time_files(
        numbered, frames_per_s
    )
    pair_source.notices += unread_lists
    paired = {path for sequence in sequences for pair in sequence for path in pair}
    pair_source.frame_numbers = _number_files(images, sequences)
    in_range = files_in_range(pair_source.frame_numbers, cut)
    sequences = [list(filter(in_range.issuperset, sequence)) for sequence in sequences]
    selected = list(filter(None, (_select_pairs(sequence, cut.every) for sequence in sequences)))
    if paired and not selected:
        raise ValueError(
            f"{folder} has too few consecutive frames for {option('cut')} to select two: its files count "
            f"from 0 to {len(images) - 1}"
        )
    pairs = [pair for sequence in selected for pair in sequence]
    pair_source.frames = len(in_range - paired.difference(*pairs))
    pair_source.count = len(pairs)
    pair_source.sequences = len(selected)
    pair_source.names = names
    pair_source.files = pairs
    pair_source.lengths = list(map(len, selected))
    reasons = "no frame of its sequence directly follows or precedes it", "its name has no frame number"
    pair_source.left_out += [
        f"{path.relative_to(folder)}: not in any pair, because {reasons[path in unnumbered]}"
        for path in images
        if path in in_range and path not in paired
    ]
    gaps = [
        (end, start) for sequence in sequences for (_, end), (start, _) in pairwise(sequence) if end != start
    ]
    if gaps:
        before_gap, after_gap = (path.relative_to(folder) for path in gaps[0])
        where = "between" if len(gaps) == 1 else f"in {len(gaps)} places, first between"
        pair_source.gaps = f"frames are missing {where} {before_gap} and {after_gap}; no pair spans a gap"
    pair_source.notices += _describe_reversed_pair(numbered, folder) or _describe_uneven_numbers(
        numbered, folder
    )
    pair_source.pairs = read_pairs(
        [(names[path1], path1, names[path2], path2) for path1, path2 in pairs], pair_source
    )
    return pair_source


def require_order(pair_source: FramePairs) -> None:
    """Raise a ValueError if a folder's only pair has names that do not show which frame comes first."""
    for path1, path2 in pair_source.files[:1]:
        are_numbered = all(re.search(r"\d", path.stem) for path in (path1, path2))
        if not (are_numbered or _order_by_words(path1, path2)):
            raise ValueError(
                f"the names of {path1} and {path2} do not show their order: pass both files, the earlier "
                "one first"
            )


def _order_by_words(path1: Path, path2: Path) -> tuple[Path, Path] | None:
    """Order two images by the words in which their paths differ, if these are known."""
    words1, words2 = (_list_words(path.with_suffix("").as_posix()) for path in (path1, path2))
    for order in _ORDERED_WORDS:
        ranks1, ranks2 = (
            {rank for rank, synonyms in enumerate(order) if differing.intersection(synonyms.split())}
            for differing in (words1 - words2, words2 - words1)
        )
        if len(ranks1) == len(ranks2) == 1 and ranks1 != ranks2:
            return (path1, path2) if min(ranks1) < min(ranks2) else (path2, path1)
    return None


def _list_words(text: str) -> set[str]:
    return {word.lower() for word in re.findall(r"[A-Z]?[a-z]+|[A-Z]+(?![a-z])", text)}


def _number_files(
    images: Sequence[Path], sequences: Sequence[Sequence[tuple[Path, Path]]]
) -> dict[Path, int]:
    """Count the sorted files of a folder from 0, so that the numbers rise along each sequence."""
    if any(path2 < path1 for pairs in sequences for path1, path2 in pairs):  # The alphabet puts 10 before 9.
        images = sorted(images, key=in_order)
    numbers = {path: number for number, path in enumerate(images)}
    for pairs in sequences:  # Neither order suits names such as 9.75, 9.8 and 10.0.
        frames = list(dict.fromkeys(path for pair in pairs for path in pair))
        numbers.update(zip(frames, sorted(numbers[path] for path in frames), strict=True))
    return numbers


def files_in_range(numbers: dict[Path, int], cut: Cut) -> set[Path]:
    """Return the numbered files from the first frame of a cut to its last."""
    last = len(numbers) if cut.last is None else cut.last
    return {path for path, number in numbers.items() if cut.first <= number <= last}


def _select_pairs(pairs: Sequence[tuple[Path, Path]], every: int) -> list[tuple[Path, Path]]:
    """Pair every `every`-th frame of a sequence, counted from its start and from the end of each gap."""
    runs: list[list[Path]] = []
    for path1, path2 in pairs:
        if not runs or runs[-1][-1] != path1:
            runs.append([path1])
        runs[-1].append(path2)
    return [pair for frames in runs for pair in pairwise(frames[::every])]


def _describe_reversed_pair(sequences: Iterable[NumberedPairs], folder: Path) -> list[str]:
    """Return a notice about the first sequence that may be ordered by the wrong number, if any."""
    for pair in filter(None, map(find_reversed_pair, sequences)):
        first, second = (path.relative_to(folder) for path in pair)
        return [
            f"the last number that varies orders the frames, so the flow leads from {first} to {second}: "
            "if another number counts the frames, rename the files so that it comes last"
        ]
    return []


def _describe_uneven_numbers(sequences: Iterable[NumberedPairs], folder: Path) -> list[str]:
    """Return a notice about the first sequence whose frame numbers advance by uneven steps, if any."""
    for pairs in sequences:
        steps = [frame2.number - frame1.number for frame1, frame2 in pairs if frame2.number < MIN_TIME_STAMP]
        if steps and max(steps) - min(steps) > 1:
            return [
                f"the frame numbers from {pairs[0][0].path.relative_to(folder)} on are {min(steps)} to "
                f"{max(steps)} apart: check that these images are consecutive frames"
            ]
    return []


class ImageReader:
    """Reads the images of one input as 8-bit RGB, and records corrupt or missing ones in `frame_source`.

    The 16-bit frames of a pair get one scale, for a depth that holds all values read so far.
    A photograph is turned upright by its EXIF orientation.
    """

    def __init__(self, frame_source: Frames | FramePairs) -> None:
        self.frame_source, self.bits, self.has_stretched = frame_source, 0, False
        self._has_turned = False
        # The second frame of a pair is the first frame of the next pair, and is read only once.
        self._stored = lru_cache(maxsize=2)(self._read_stored)
        self._scaled = lru_cache(maxsize=2)(lambda path, bits: to_8_bits(required(self._stored(path)), bits))

    def read(self, *paths: Path) -> list[Image] | None:
        """Return the images, or None if one of them can't be read."""
        images = [image for path in paths if (image := self._stored(path)) is not None]
        if len(images) < len(paths):
            return None
        if not (narrow := narrow_range(images)):
            return [self._scaled(path, self.bits) for path in paths]
        if not self.has_stretched:
            self.frame_source.notices.append(
                f"the narrow range of 16-bit images is stretched: {narrow[0]} to {narrow[1]} in {paths[0]}"
            )
        self.has_stretched = True
        return [stretch_range(image, *narrow) for image in images]

    def _read_stored(self, path: Path) -> np.ndarray | None:
        try:
            image, orientation = read_upright(path)
        except (DamagedFile, OSError) as error:
            self.frame_source.left_out.append(str(error))
            self.frame_source.damaged += 1
            return None
        if orientation != UPRIGHT and isinstance(self.frame_source, FramePairs) and not self._has_turned:
            self._has_turned = True
            self.frame_source.notices.append(
                f"{path} is turned by its EXIF orientation, so its flow lies on the upright grid, whereas "
                "evaluation and training read frames with ground-truth flow as they are stored"
            )
        if image.dtype == np.uint16:
            bits = used_bits(int(image.max()))
            if bits > self.bits and (self.bits or bits < 16):
                self.frame_source.notices.append(
                    f"16-bit images are scaled as {bits}-bit data from {path} on"
                )
            self.bits = max(self.bits, bits)
        return image


def read_pairs(pairs: Sequence[tuple[str, Path, str, Path]], pair_source: FramePairs) -> Iterator[FramePair]:
    """Read pairs given as (name, path, name, path), and skip those with a corrupt frame or two sizes."""
    reader = ImageReader(pair_source)
    for name1, path1, name2, path2 in pairs:
        if (images := reader.read(path1, path2)) is None:
            continue
        image1, image2 = images
        if image1.shape == image2.shape:
            times = start_and_duration(pair_source.times_s.get(path1), pair_source.times_s.get(path2))
            origin_s = pair_source.origins_s.get(path1, 0.0)
            yield FramePair(name1, image1, image2, name2, path1, *times, origin_s, path2)
        else:
            pair_source.left_out.append(
                describe_sizes(path1, Frame(path1.name, image1), Frame(path2.name, image2))
            )
