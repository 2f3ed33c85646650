"""Recognition of the ground truth of scenes whose frames the options leave out."""

from collections import Counter, defaultdict
from collections.abc import Iterator, Mapping, Sequence
from pathlib import Path

from semraft.data.describe.kinds import PICTURES_OF, Kind, is_named_as_mask
from semraft.data.file_names import name_marks, words


class ExcludedScenes:
    """Keeps the ground truth of an excluded scene from the frames of another scene with the same numbers.

    If `images/day` is excluded, `masks/day` does not belong to `images/night` when `masks/night` exists.
    Without that folder, the selected frames may be copies of the excluded ones.
    """

    def __init__(self, kinds: Mapping[Path, Kind], frames: Sequence[Path], excluded: Sequence[Path]) -> None:
        self._kinds = kinds
        self._frames = _names_by_folder(frames)
        self._excluded = _names_by_folder(excluded)
        folders = {(path.parent, path.suffix, kind.stated) for path, kind in kinds.items()}
        self._ground_truth = {(frozenset(_words_of(folder).items()), *form) for folder, *form in folders}
        self._claimed: dict[object, bool] = {}

    def claims(self, path: Path, frame: Path) -> bool:
        """Return whether a ground-truth file belongs to an excluded scene rather than to a frame's scene."""
        key = path.parent, path.suffix, self._kinds[path].stated, frame.parent
        if key not in self._claimed:
            self._claimed[key] = any(
                self._has_counterpart(path, folder, frame.parent)
                for folder, names in self._excluded.items()
                if not names.isdisjoint(self._frames[frame.parent])
            )
        return self._claimed[key]

    def _has_counterpart(self, path: Path, excluded: Path, selected: Path) -> bool:
        """Return whether a folder is named after `selected` as the file's folder is after `excluded`."""
        if excluded == path.parent and path.name in self._frames[selected]:
            return False  # The excluded files are ground truth themselves.
        folder_words = _words_of(path.parent)
        removed = _words_of(excluded) - _words_of(selected)
        added = _words_of(selected) - _words_of(excluded)
        if not removed or not added or not removed <= folder_words:
            return False
        counterpart = frozenset((folder_words - removed + added).items())
        return (counterpart, path.suffix, self._kinds[path].stated) in self._ground_truth


def find_borrowed(files: Mapping[Path, Path], excluded: Sequence[Path]) -> Iterator[str]:
    """Describe one frame of each folder whose file is named after an excluded frame rather than after it."""
    namesakes = defaultdict(list)
    for path in excluded:
        namesakes[path.name].append(path)
    examples = {
        (frame.parent, path.parent): frame for frame, path in files.items() if frame.name in namesakes
    }
    for frame in examples.values():
        marks = name_marks(files[frame])
        lacking = marks - name_marks(frame)
        better = (other for other in namesakes[frame.name] if marks - name_marks(other) < lacking)
        if other := next(filter(_may_be_frame, better), None):
            yield f"{frame} gets {files[frame]}, which is named after the excluded {other}"


def _names_by_folder(paths: Sequence[Path]) -> dict[Path, set[str]]:
    names = defaultdict(set)
    for path in paths:
        names[path.parent].add(path.name)
    return names


def _may_be_frame(path: Path) -> bool:
    """Return whether the name of a file suggests neither ground truth nor a preview of it."""
    return not (is_named_as_mask(path) or PICTURES_OF.search(path.as_posix()))


def _words_of(folder: Path) -> Counter[str]:
    return words(folder / "_")
