"""Matching of label files to frames by name, for datasets of many sequences."""

from collections import Counter
from collections.abc import Iterable, Sequence
from pathlib import Path

from semraft.data.file_names import FrameNames, numbers, words
from semraft.data.frames.sequences import mask_numbers


class LabelFiles:
    """Finds the label image of a frame, by the same name or else by the numbers in the names.

    Wrong objects make the flow worse without any sign, so an ambiguous match is an error.

    Args:
        files: The paths of the label images, relative to their folder.
        same_names: Whether the label images are known to have exactly the names of their frames.
        frames: The paths of all frames without their extensions. If a series of label images has the exact
            names of one sequence, it serves no other.
    """

    def __init__(self, files: Sequence[Path], same_names: bool, frames: Iterable[str]) -> None:
        self.by_name = {file.with_suffix("").parts: file for file in files}
        numbered = [] if same_names else [file for file in files if numbers(file.as_posix())]
        self.by_numbers = FrameNames(numbered)
        self.frame_of: dict[Path, str] = {}
        self._named_series = {_series_of(file) for frame in frames for file in self._with_same_name(frame)}

    def of(self, frame: str) -> Path | None:
        """Return the label image of a frame, which is given by its path without the extension, or None.

        Raises:
            ValueError: Several label images fit the frame, or the one that fits serves another frame.
        """
        exact = self._with_same_name(frame)
        candidates = exact or self._with_same_numbers([Path(*tail) for tail in _tails(f"{frame}.png")])
        if not candidates:
            return None
        if len(candidates) > 1:
            raise ValueError(
                f"both {candidates[0]} and {candidates[1]} fit the frame {frame}; pass a "
                "folder with one label image for each frame"
            )
        # A file that also has the name of the frame's folder may be shared, as by Sintel's two passes.
        names_sequence = bool(exact) and len(candidates[0].parts) > 1
        if not names_sequence and (other := self.frame_of.setdefault(candidates[0], frame)) != frame:
            raise ValueError(
                f"{candidates[0]} fits both frames {other} and {frame}; give the labels the names and "
                "subfolders of their frames, or name each table after its drive"
            )
        return candidates[0]

    def _with_same_name(self, frame: str) -> list[Path]:
        """Return the file whose whole path is the longest end of the frame's, if there is one."""
        return [self.by_name[tail] for tail in _tails(frame) if tail in self.by_name][-1:]

    def _with_same_numbers(self, tails: Sequence[Path]) -> list[Path]:
        """Return the files that have the frame's numbers and name no other sequence or camera.

        Args:
            tails: The frame's file name, and then the same with more and more of its folders.
        """
        marks = {}
        frame_series = set(map(_series_of, tails))
        for file in self.by_numbers.candidates(tails[-1]):
            if (series := _series_of(file)) in self._named_series and series not in frame_series:
                continue
            marks[file] = words(file) - self.by_numbers.common
            if numbers(file.stem) == numbers(tails[0].stem):  # They may differ in their leading zeros.
                in_name = words(Path(file.name))
                marks[file] -= Counter({word: in_name[word] for word in in_name if word.isdigit()})
        for tail in tails:
            if fitting := {
                file: file_words.total() for file, file_words in marks.items() if file_words <= words(tail)
            }:
                return [file for file, count in fitting.items() if count == max(fitting.values())]
        return []


def _tails(path: str) -> list[tuple[str, ...]]:
    parts = Path(path).parts
    return [parts[-count:] for count in range(1, len(parts) + 1)]


def _series_of(path: Path) -> tuple[str, ...]:
    return *path.parts[:-1], mask_numbers(path.stem)
