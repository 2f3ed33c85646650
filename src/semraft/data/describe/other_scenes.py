"""Removal of the matches between the ground truth of one scene and the frames of another.

Scenes often number their frames alike. If `images/day/7.png` was deleted, the best remaining match of
`masks/day/7.png` is `images/night/7.png`. Only the other files show that it is wrong.
"""

import re
from collections import defaultdict
from collections.abc import Iterable, Iterator, Mapping, Sequence
from functools import cache
from pathlib import Path

from semraft.data.describe.kinds import Kind
from semraft.data.file_names import name_marks, numbers, spelled_folders, words

type Owners = dict[Path, list[Path]]
"""The frames that each ground-truth file may belong to."""
type _SeriesKey = tuple[Path, tuple[str, ...]]
"""The folder of a series, and the texts around the numbers in its names."""


def within_scenes(owners: Owners, kinds: Mapping[Path, Kind], frames: Sequence[Path]) -> Owners:
    """Keep a match unless the series of the file or of the frame has a partner whose name fits better."""
    of_files = _Partners(frames)
    of_frames = _Partners(owners)
    for path, some in owners.items():
        for frame in some:
            of_files.add(path, frame)
            of_frames.add(frame, path)

    def is_foreign(path: Path, frame: Path) -> bool:
        if spelled_folders(path, frame):
            return False
        return any(of_files.find_better(path, frame)) or any(
            _have_one_role(path, other, frame, kinds) for other in of_frames.find_better(frame, path)
        )

    return {path: [frame for frame in some if not is_foreign(path, frame)] for path, some in owners.items()}


def role_words(path: Path, frame: Path) -> frozenset[str]:
    """Return the words that occur in a file's path but not in its frame's path."""
    return frozenset(word for word in words(path) - words(frame) if not word.isdigit())


class _Partners:
    """Records with which series of `partners` each series has been matched."""

    def __init__(self, partners: Iterable[Path]) -> None:
        self._series_of = cache(_series_of)
        self._repeats = cache(self._repeats_numbers)
        self._numbers: dict[_SeriesKey, set[tuple[int, ...]]] = defaultdict(set)
        self._matched: set[tuple[_SeriesKey, _SeriesKey]] = set()
        self._by_mark: dict[tuple[_SeriesKey, str], list[Path]] = defaultdict(list)
        for partner in partners:
            self._numbers[self._series_of(partner)].add(numbers(partner.stem))

    def add(self, path: Path, partner: Path) -> None:
        """Record a match. The first partner stands for its series."""
        both = self._series_of(path), self._series_of(partner)
        if both not in self._matched:
            self._matched.add(both)
            for mark in name_marks(partner):
                self._by_mark[both[0], mark].append(partner)

    def find_better(self, path: Path, partner: Path) -> Iterator[Path]:
        """Yield a file of each series that is numbered like `partner`, and whose name fits `path` better."""
        partner_series = self._series_of(partner)
        marks = name_marks(path)
        lacking = marks - name_marks(partner)
        for candidate in {
            file for mark in lacking for file in self._by_mark.get((self._series_of(path), mark), ())
        }:
            series = self._series_of(candidate)
            is_rival = series != partner_series and self._repeats(series, partner_series)
            if is_rival and marks - name_marks(_numbered_like(series, partner)) < lacking:
                yield candidate

    def _repeats_numbers(self, series1: _SeriesKey, series2: _SeriesKey) -> bool:
        """Return whether two series are numbered alike, unlike two parts of one sequence."""
        fewer, more = sorted((self._numbers[series1], self._numbers[series2]), key=len)
        return 2 * len(fewer & more - {()}) >= len(fewer)


def _series_of(path: Path) -> _SeriesKey:
    return path.parent, tuple(re.split(r"\d+", path.stem))


def _numbered_like(series: _SeriesKey, path: Path) -> Path:
    """Return the path that a file would have in another series."""
    folder, texts = series
    digits = [*re.findall(r"\d+", path.stem), path.suffix]
    return folder / "".join(text + number for text, number in zip(texts, digits, strict=True))


def _have_one_role(path: Path, better: Path, frame: Path, kinds: Mapping[Path, Kind]) -> bool:
    """Return whether two files are one kind of ground truth, as in `masks/day` and `masks/night`."""
    kind = kinds[path]
    better_kind = kinds[better]
    if kind.stated or better_kind.stated:
        return kind.stated == better_kind.stated
    if (kind.name, kind.hint, path.suffix) != (better_kind.name, better_kind.hint, better.suffix):
        return False
    if role_words(path, frame) == role_words(better, frame):
        return True
    # A folder of the frame takes the place of one folder of the file. It is not the frame's own folder.
    changed = [
        new_name
        for old_name, new_name in zip(path.parent.parts, better.parent.parts, strict=False)
        if old_name != new_name
    ]
    is_parallel = len(path.parts) == len(better.parts) and better.parent != frame.parent
    return is_parallel and len(changed) == 1 and changed[0] in frame.parts
