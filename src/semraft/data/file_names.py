"""Matching of files to frames by the numbers and words in their paths."""

import re
from collections import Counter, defaultdict
from collections.abc import Iterator, Sequence
from difflib import SequenceMatcher
from functools import lru_cache, reduce
from operator import and_
from pathlib import Path

from semraft.data.datasets.own_files import CLASSES_FILE
from semraft.data.datasets.pair_table import TABLES
from semraft.data.frames import files_below
from semraft.data.frames.sequences import HASH, in_order, mask_numbers
from semraft.data.labels.converted import CONVERTED

MIN_UNNUMBERED = 20
"""A folder with this many files outside any series is a collection of freely named images."""
MAX_UNINDEXED = 8
"""A file is compared with up to this many frames directly."""
_SPLIT_PREFIX = re.compile(
    r"(?<![a-z])(train|val|valid|validation|test|default)(?=annot|label|mask|seg|gt|image|img)"
)
"""A split that is joined to the next word, as in CamVid's folder `trainannot`."""
_MEMBER = re.compile(r"(?<=[^\W\d_])[012](?!\d)|(\d+)")
"""Matches each number, and captures it unless it may count the members of a pair, as in `img1`."""


def files_in(folder: Path) -> list[Path]:
    """Return the sorted relative paths of a folder's files, except hidden ones and its description."""
    files = (path for path in files_below(folder) if {CONVERTED, "__MACOSX"}.isdisjoint(path.parts))
    return [path for path in files if path.name not in (*TABLES, CLASSES_FILE)]


def series_name(path: Path) -> str:
    """Return a path with each number replaced by `#`."""
    return mask_numbers(path.as_posix())


def collection_names(paths: Sequence[Path]) -> dict[Path, str]:
    """Name the group of each file: its series, or its collection if its name is free text or a hash.

    The files of a collection share their folder, their suffix and their frequent words, such as `mask`.
    """
    names = {path: series_name(path) for path in paths}
    sizes = Counter(names.values())
    single: dict[tuple[Path, str], list[Path]] = defaultdict(list)
    for path in paths:
        if sizes[names[path]] == 1:
            single[path.parent, path.suffix].append(path)
    for (parent, suffix), members in single.items():
        if len(members) < MIN_UNNUMBERED:
            continue
        stem_words = {path: set(re.findall(r"[^\W\d_]+", HASH.sub("", path.stem))) for path in members}
        word_counts = Counter(word for word_set in stem_words.values() for word in word_set)
        for path in members:
            frequent = sorted(word for word in stem_words[path] if 8 * word_counts[word] > len(members))
            names[path] = (parent / "*".join(["", *frequent, suffix])).as_posix()
    return names


def group_name(paths: Sequence[Path]) -> str:
    """Return the name of a series, or a pattern such as `images/*.jpg` for a collection."""
    name = series_name(paths[0])
    if name == series_name(paths[-1]):
        return name
    return f"*/{paths[0].name}" if paths[0].name == paths[-1].name else paths[0].with_stem("*").as_posix()


@lru_cache(maxsize=1 << 16)
def words(path: Path) -> Counter[str]:
    """Count the numbers and the lowercase words in a path, without its suffix."""
    return Counter(_split_words(path.with_suffix("")))


@lru_cache(maxsize=1 << 16)
def name_marks(path: Path) -> Counter[str]:
    """Count the words of a path and the whole names of its folders, which tell `city` from `city_night`."""
    return _placed_words(path) + Counter(f"{name.lower()}/" for name in path.parent.parts)


@lru_cache(maxsize=1 << 16)
def _placed_words(path: Path) -> Counter[str]:
    """Count the words of a path, and mark the numbers of its name, so that frame 2 does not match `seq2`."""
    digits = re.findall(r"\d+", path.stem)
    return words(path) - Counter(digits) + Counter(f"#{text}" for text in digits)


def spelled_folders(path: Path, other_path: Path) -> int:
    """Count the folders of either path that occur in the other's name, such as `seq2` in `seq2_7`."""
    nested, flat = sorted((path, other_path), key=lambda path: len(numbers(path.stem)))
    rest = flat.stem
    count = 0
    if numbers(rest) != numbers(nested.stem):
        # The name of `3/2_7` does not stand for the folder `2`.
        flat_folders = series_name(flat.parent).split("/")
        for name in (name for name in nested.parent.parts if mask_numbers(name) not in flat_folders):
            rest, replacements = re.subn(rf"(?<![^\W_]){re.escape(name)}(?=[\W_])", "", rest, count=1)
            count += replacements
    return count if numbers(rest) == numbers(nested.stem) else 0


def _split_words(path: Path) -> list[str]:
    return re.findall(r"\d+|[^\W\d_]+", _SPLIT_PREFIX.sub(r"\1 ", path.as_posix().lower()))


@lru_cache(maxsize=1 << 16)
def numbers(text: str) -> tuple[int, ...]:
    """Return the numbers in a text, in order."""
    return tuple(int(digits) for digits in re.findall(r"\d+", text))


class _WordIndex:
    """Finds a file's frame among the frames of many clips, without comparing it with each of them."""

    def __init__(self, frames: list[Path]) -> None:
        self._frames = frames
        self._by_word: dict[tuple[str, int], list[Path]] = defaultdict(list)
        for frame in frames:
            for word in _occurrences(frame):
                self._by_word[word].append(frame)

    def find_closest(self, path: Path) -> list[Path]:
        """Collect the frames with the file's rarest words, until no other frame can share as many words."""
        groups = sorted(filter(None, map(self._by_word.get, _occurrences(path))), key=len)
        shared: dict[Path, int] = {}
        for count, group in enumerate(groups, 1):
            shared |= {frame: (words(path) & words(frame)).total() for frame in group}
            if max(shared.values()) > len(groups) - count:
                return list(shared)
        return self._frames


def _occurrences(path: Path) -> list[tuple[str, int]]:
    return [(word, repeat) for word, count in words(path).items() for repeat in range(count)]


class FrameNames:
    """Finds the frame that a ground-truth file belongs to.

    A file belongs to the frame whose name it carries, or else to the frame whose file name has the same
    numbers. If there is none, the numbers of either name may be a run of the numbers of the other. A file
    without a number in its name is matched by its name, or to the frames beside it, or by the numbers of its
    folders. Among several frames, the best matches share the most words and numbers with the file's path, not
    counting the words that all frames have. On a tie, whole folder names and the order of their words decide.
    """

    def __init__(self, frames: Sequence[Path]) -> None:
        self.whole: dict[tuple[int, ...], list[Path]] = defaultdict(list)
        self.parts: dict[tuple[int, ...], list[Path]] = defaultdict(list)
        self.by_folder: dict[tuple[int, ...], list[Path]] = defaultdict(list)
        self.beside: dict[Path, list[Path]] = defaultdict(list)
        self.by_name: dict[tuple[str, ...], list[Path]] = defaultdict(list)
        self.common: Counter[str] = (
            reduce(and_, map(words, frames), words(frames[0])) if frames else Counter()
        )
        self._indexes: dict[int, _WordIndex] = {}
        self._values: dict[tuple[str, int], set[int]] = defaultdict(set)
        for frame in frames:
            for place, number in enumerate(numbers(frame.stem)):
                self._values[mask_numbers(frame.stem), place].add(number)
        for frame in frames:
            stem_numbers = numbers(frame.stem)
            self.whole[stem_numbers].append(frame)
            for part in _parts(stem_numbers):
                if not self._is_member(part, frame):
                    self.parts[part].append(frame)
            self.beside[frame.parent].append(frame)
            self.by_name[_name_parts(frame)].append(frame)
            path_numbers = numbers(frame.as_posix())
            for part in (
                *_parts(path_numbers),
                *([path_numbers] if path_numbers and not stem_numbers else []),
            ):
                self.by_folder[part].append(frame)

    def _count_values(self, frame: Path) -> list[int]:
        """Count the values that each number in a frame's name has among the frames that are named alike."""
        return [len(self._values[mask_numbers(frame.stem), at]) for at in range(len(numbers(frame.stem)))]

    def _is_member(self, part: tuple[int, ...], frame: Path) -> bool:
        """Return whether a number only distinguishes the frames of a pair, as the 1 of `7_img1` does."""
        counts = self._count_values(frame)
        places = [at for at, number in enumerate(numbers(frame.stem)) if (number,) == part]
        captured = _MEMBER.findall(frame.stem)
        return bool(places) and all(not captured[at] and counts[at] <= 2 < max(counts) for at in places)

    def _rate_place(self, path: Path, frame: Path) -> tuple[int, int]:
        """Rate where a file's only number lies in a frame's name. The number that varies most counts."""
        if len(numbers(path.stem)) != 1 or len(numbers(frame.stem)) == 1:
            return 0, 0
        places = enumerate(zip(numbers(frame.stem), self._count_values(frame), strict=True))
        return max(
            ((count, -at) for at, (number, count) in places if (number,) == numbers(path.stem)),
            default=(0, 0),
        )

    def candidates(self, path: Path) -> list[Path]:
        """Return all frames that have the same numbers as a file."""
        return [frame for group in self._find_groups(path) for frame in group]

    def _find_groups(self, path: Path) -> list[list[Path]]:
        """Return the lists that hold the candidates, without copying a long one."""
        stem_numbers = numbers(path.stem)
        if not stem_numbers:
            beside = self.beside.get(path.parent, [])
            near = self.by_folder.get(numbers(path.parent.as_posix())) or (beside if len(beside) == 2 else [])
            named = self._named_like(path)
            # Labelme writes a folder for each image.
            if len(beside) == 1 and (not named or path.stem == "label"):
                return [beside]
            if len(named) == 1:
                return [named]
            both = {frame for frame in near if named and _name_parts(frame) == _name_parts(named[0])}
            return [sorted(both) or named or near]
        matches = self.whole.get(stem_numbers) or self.parts.get(stem_numbers)
        return [matches] if matches else [self.whole.get(part, []) for part in _parts(stem_numbers)]

    def _shortlist(self, path: Path, group: list[Path]) -> list[Path]:
        """Return a few frames of a group, among which are those that share the most words with a file."""
        if len(group) <= MAX_UNINDEXED:
            return group
        if id(group) not in self._indexes:  # The index holds the group, so no other list can get its id.
            self._indexes[id(group)] = _WordIndex(group)
        return self._indexes[id(group)].find_closest(path)

    def _named_like(self, path: Path) -> list[Path]:
        """Return the frames whose name is the longest part of a file's, as `bridge` is of `bridge_mask`."""
        name = _name_parts(path)
        return next((self.by_name[part] for part in (name, *_parts(name)) if part in self.by_name), [])

    def _count_shared(self, path: Path, frame: Path) -> int:
        """Count the words that a file shares with a frame, except those that all frames have."""
        words_of = _placed_words if numbers(path.stem) == numbers(frame.stem) else words
        return (words_of(path) & (words_of(frame) - self.common)).total()

    def of(self, path: Path) -> list[Path]:
        """Return the frames that a file may belong to.

        If several frames of one series match equally well, only the first of them is returned.
        """
        named = []
        if numbers(path.stem):
            # A name that is only a number recurs in every sequence, so the folders must decide.
            named = [
                frame for frame in self._shortlist(path, self._named_like(path)) if not frame.stem.isdigit()
            ]
            named = [frame for frame in named if added_to_name(path, frame) is not None]
        others = (frame for group in self._find_groups(path) for frame in self._shortlist(path, group))
        scores = {
            frame: (
                spelled_folders(path, frame),
                self._count_shared(path, frame),
                _mirrors(path, frame),
                frame.stem == path.stem,
                self._rate_place(path, frame),
                frame.stem in path.stem,
            )
            for frame in named or others
        }
        top = max(scores.values(), default=None)
        best = [frame for frame, score in scores.items() if score == top]
        if len(best) > 1:
            likeness = {frame: _compare_folders(path.parent, frame.parent) for frame in best}
            best_likeness = max(likeness.values())
            best = [frame for frame in best if likeness[frame] == best_likeness]
        first: dict[tuple[Path, str], Path] = {}
        for frame in sorted(best, key=lambda frame: (frame.parent, in_order(frame))):
            first.setdefault((frame.parent, series_name(Path(frame.name))), frame)
        return list(first.values())


def added_to_name(path: Path, frame: Path) -> str | None:
    """Return what a file's name adds to a frame's, or None if it lacks that name or adds a number."""
    before, name, after = _frame_name(path).partition(_frame_name(frame))
    return before + after if name and not numbers(before + after) else None


def _frame_name(path: Path) -> str:
    """Return the lowercase stem, without the ending of Cityscapes' frames, which their labels lack."""
    return path.stem.lower().removesuffix("_leftimg8bit")


def _name_parts(path: Path) -> tuple[str, ...]:
    return tuple(re.findall(r"[^\W_]+", _frame_name(path)))


def _mirrors(path: Path, frame: Path) -> bool:
    """Return whether a file's folders end with the frame's folders, as in a tree that mirrors the frames."""
    folders = frame.parts[:-1]
    return bool(folders) and path.parts[:-1][-len(folders) :] == folders


@lru_cache(maxsize=1 << 12)
def _compare_folders(folder1: Path, folder2: Path) -> tuple[int, int]:
    """Count the folder names that two paths share, and the words that they have in the same order."""
    blocks = SequenceMatcher(None, _split_words(folder1), _split_words(folder2)).get_matching_blocks()
    return len({*folder1.parts} & {*folder2.parts}), sum(block.size for block in blocks)


def _parts[Item](values: tuple[Item, ...]) -> Iterator[tuple[Item, ...]]:
    """Yield each shorter run of consecutive values, the longest first."""
    for length in range(len(values) - 1, 0, -1):
        yield from dict.fromkeys(values[start : start + length] for start in range(len(values) - length + 1))
