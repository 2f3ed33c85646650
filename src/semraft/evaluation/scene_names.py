"""The names that distinguish the frames of a dataset, which reveal a file that belongs to another scene."""

import re
from collections import Counter, defaultdict
from collections.abc import Iterable
from functools import lru_cache
from pathlib import Path

from semraft.data.file_names import numbers

type Name = tuple[str, ...]
"""The lowercase words of the name of a folder or a frame."""


class SceneNames:
    """The names of all frames and of their folders, each with its distances from the end of a path."""

    def __init__(self, frames: Iterable[Path]) -> None:
        self._depths: dict[Name, set[int]] = defaultdict(set)
        for frame in set(frames):
            for depth, name in enumerate(_names_of(frame)):
                if depth or not frame.stem.isdecimal():  # A plain number recurs in every scene.
                    self._depths[name].add(depth)

    def contradict(self, file: Path, frame: Path) -> bool:
        """Return whether a file's relative path has another of these names in place of one of the frame's."""
        frame_names = _names_of(frame)
        file_names = {name for folder in file.parent.parts for name in self._find(_split(folder))}
        # A frame's number may equal the number of a scene.
        words = _split(file.stem)
        file_names |= {name for name in self._find(words) if len(name) > 1 or not name[0].isdecimal()}
        spare = Counter(numbers(file.stem)) - Counter(numbers(frame.stem))
        file_names |= {(word,) for word in words if word.isdecimal() and spare[int(word)]}
        lacking = {depth for depth, name in enumerate(frame_names) if name not in file_names}
        return any(
            not lacking.isdisjoint(self._depths.get(name, ()))
            for name in file_names.difference(frame_names[1:])
        )

    def _find(self, words: Name) -> set[Name]:
        """Return the longest known names among some words, so that `city_night` does not name `city`."""
        names = set()
        start = 0
        while start < len(words):
            runs = (words[start:stop] for stop in range(len(words), start, -1))
            name = next((run for run in runs if run in self._depths), ())
            names.add(name)
            start += len(name) or 1
        return names - {()}


def _names_of(frame: Path) -> list[Name]:
    return [_split(name) for name in (frame.stem, *reversed(frame.parent.parts))]


@lru_cache(maxsize=1 << 12)
def _split(name: str) -> Name:
    return tuple(re.findall(r"[^\W_]+", name.lower()))
