"""Matching of files to frames by the numbers and words in their paths."""

import re
from collections import Counter, defaultdict
from collections.abc import Iterator, Sequence
from functools import lru_cache, reduce
from operator import and_
from pathlib import Path

from semraft.data.datasets.own_files import CLASSES_FILE
from semraft.data.datasets.pair_table import TABLES
from semraft.data.frames import files_below
from semraft.data.frames.sequences import HASH, mask_numbers
from semraft.data.labels.converted import CONVERTED
from semraft.sample import Item

MIN_UNNUMBERED = 20
"""A folder with this many files outside any series is a collection of freely named images."""
_SPLIT_PREFIX = re.compile(
    r"(?<![a-z])(train|val|valid|validation|test|default)(?=annot|label|mask|seg|gt|image|img)"
)
"""A split that is joined to the next word, as in CamVid's folder `trainannot`."""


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
        own = {path: set(re.findall(r"[^\W\d_]+", HASH.sub("", path.stem))) for path in members}
        uses = Counter(word for some in own.values() for word in some)
        for path in members:
            frequent = sorted(word for word in own[path] if 8 * uses[word] > len(members))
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
    text = _SPLIT_PREFIX.sub(r"\1 ", path.with_suffix("").as_posix().lower())
    return Counter(re.findall(r"\d+|[^\W\d_]+", text))


def numbers(text: str) -> tuple[int, ...]:
    """Return the numbers in a text, in order."""
    return tuple(int(digits) for digits in re.findall(r"\d+", text))


def in_order(path: Path) -> list[str | int]:
    """Return a sort key for a path that puts frame 10 after frame 9."""
    return [int(part) if part.isdigit() else part for part in re.split(r"(\d+)", path.as_posix())]


class FrameNames:
    """Finds the frame that a ground-truth file belongs to.

    A file belongs to the frame whose name it carries, or else to the frame whose file name has the same
    numbers. If there is none, the numbers of either name may be a run of the numbers of the other. A file
    without a number in its name is matched by its name, or to the frames beside it, or by the numbers of its
    folders. Among several frames, the best matches share the most words and numbers with the file's path, not
    counting the words that all frames have.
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
        for frame in frames:
            own = numbers(frame.stem)
            self.whole[own].append(frame)
            for part in _parts(own):
                self.parts[part].append(frame)
            self.beside[frame.parent].append(frame)
            self.by_name[_name_parts(frame)].append(frame)
            every = numbers(frame.as_posix())
            for part in (*_parts(every), *([every] if every and not own else [])):
                self.by_folder[part].append(frame)

    def candidates(self, path: Path) -> list[Path]:
        """Return all frames that have the same numbers as a file."""
        own = numbers(path.stem)
        if not own:
            beside = self.beside.get(path.parent, [])
            near = self.by_folder.get(numbers(path.parent.as_posix())) or (beside if len(beside) == 2 else [])
            named = self._named_like(path)
            # Labelme writes a folder for each image.
            if len(beside) == 1 and (not named or path.stem == "label"):
                return beside
            if len(named) == 1:
                return named
            return sorted(set(named).intersection(near)) or named or near
        found = self.whole.get(own) or self.parts.get(own)
        return found or [frame for part in _parts(own) for frame in self.whole.get(part, ())]

    def _named_like(self, path: Path) -> list[Path]:
        """Return the frames whose name is the longest part of a file's, as `bridge` is of `bridge_mask`."""
        name = _name_parts(path)
        return next((self.by_name[part] for part in (name, *_parts(name)) if part in self.by_name), [])

    def of(self, path: Path) -> list[Path]:
        """Return the frames that a file may belong to.

        If several frames of one series match equally well, only the first of them is returned.
        """
        mine = words(path)
        named = []
        if numbers(path.stem):
            # A name that is only a number recurs in every sequence, so the folders must decide.
            named = [one for one in self._named_like(path) if not one.stem.isdigit()]
            named = [one for one in named if added_to_name(path, one) is not None]
        scores = {
            frame: (
                (mine & (words(frame) - self.common)).total(),
                _mirrors(path, frame),
                frame.stem == path.stem,
                frame.stem in path.stem,
            )
            for frame in named or self.candidates(path)
        }
        top = max(scores.values(), default=None)
        best = [frame for frame, score in scores.items() if score == top]
        first: dict[tuple[Path, str], Path] = {}
        for frame in sorted(best):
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


def _parts(values: tuple[Item, ...]) -> Iterator[tuple[Item, ...]]:
    """Yield each shorter run of consecutive values, the longest first."""
    for length in range(len(values) - 1, 0, -1):
        yield from dict.fromkeys(values[start : start + length] for start in range(len(values) - length + 1))
