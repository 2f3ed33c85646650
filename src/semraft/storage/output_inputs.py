"""A line of a folder's record, and the digests by which it recognizes the inputs of its file."""

import os
from collections.abc import Iterable, Sequence, Set
from contextlib import suppress
from itertools import islice
from pathlib import Path
from textwrap import wrap
from typing import NamedTuple, Required, TypedDict

from semraft.storage.hashes import digest_files, digest_name
from semraft.storage.paths import PathName, absolute_path
from semraft.storage.protected import RUN_IDENTITY, is_run
from semraft.storage.shipped import hugging_face, shipped_names
from semraft.storage.shipped.public import find_downloadable

_DIGITS = 16
_SAMPLED_FILES = 5
"""The number of files that stand for a folder."""
_LISTED_FILES = 1000
"""The sample of a dataset's folder comes from its first files, because listing all would take seconds."""


class WrittenFile(TypedDict, total=False):
    """A line of a folder's record. The releases before 0.20.0 wrote no checksum, inputs and revision."""

    file: Required[str]
    kind: str
    """What the file holds. It is missing for the folders of `predict` and `label`."""
    checksum: str
    """The `content_checksum` of the complete file. It is missing while the file is being written."""
    journal: str
    """For a table that grows, the file that holds its `checksum` and `before`."""
    before: str
    """The checksum before the table's latest rows, which it may still have after a kill."""
    sources: list[str]
    """The `Sources.digests` of its inputs."""
    frames: list[str]
    """The digests of the images or the video that it was made from."""
    start: str
    """The `FrameDigests.start` of its input."""
    revision: int
    """The revision of the method that has predicted it."""
    job: str
    pair: int
    problem: str
    """Why a video has failed. Such a line stands for no file."""
    labeled: tuple[str, str]
    """The request of `semraft label` that has written it."""


class FrameDigests(NamedTuple):
    """What identifies frames or a video after they were moved, have grown, or were repaired in part."""

    files: Set[str]
    """The digests of all images or videos."""
    sample: list[str]
    """The digests of a few of them, which stand for the whole."""
    marks: Set[str] = frozenset()
    """The results of `mark` for each image, or for each length that the video has had."""
    start: str = ""
    """A few of the marks, separated by spaces. Commas separate those of several inputs."""

    @classmethod
    def of_images(cls, place: str, digests: Sequence[str]) -> FrameDigests:
        """Describe the images of a folder by their digests. `place` identifies the folder."""
        sample = _sample(list(dict.fromkeys(digests)))
        marks = {digest: mark(place, digest) for digest in digests}
        return cls(set(digests), sample, set(marks.values()), " ".join(marks[digest] for digest in sample))

    @classmethod
    def join(cls, inputs: Sequence[FrameDigests]) -> FrameDigests:
        """Describe several inputs. Any one of them makes a result theirs."""
        files, samples, marks, starts = zip(*inputs, strict=True)
        sample = [digest for digests in samples for digest in digests]
        return cls(set().union(*files), sample, set().union(*marks), ",".join(starts))

    def describe(self, file: str, frames: list[str] | None = None) -> WrittenFile:
        """Return the line of a result of some frames, or by default of the whole input."""
        return {"file": file, "frames": frames or self.sample, "start": self.start}

    def has_made(self, line: WrittenFile) -> bool:
        """Return whether a file comes from these very files, or from most of them in the same place."""
        if self.files >= set(line.get("frames", [])):
            return True
        starts = (start.split() for start in line.get("start", "").split(","))
        return any(2 * len(self.marks & set(marks)) > len(marks) for marks in starts)


def mark(place: str, content: str) -> str:
    """Return a short digest of some content in a place."""
    return digest_name(f"{place} {content}")[-8:]


class Sources(NamedTuple):
    """What identifies files, runs, folders or plain names as the inputs of one output file.

    An input is the same if it has the same place, seen from the output, or the same content. It may thus
    change or move. Inputs may also be added or left out, but not exchanged.
    """

    digests: list[str]
    """For each input, the digest of its place, followed by those of its content."""

    @classmethod
    def of(cls, names: Iterable[PathName], out: Path) -> Sources:
        """Describe the inputs of the file `out`. Empty names are ignored."""
        return cls([_identify(os.fspath(name), out) for name in names if name])

    def describe(self, file: str) -> WrittenFile:
        """Return the line of a result."""
        return {"file": file, "sources": self.digests}

    def has_made(self, line: WrittenFile) -> bool:
        """Return whether a file is a result of these inputs."""
        earlier = line.get("sources", [])
        return _are_among(earlier, self.digests) or _are_among(self.digests, earlier)


def _are_among(sources: Sequence[str], others: Sequence[str]) -> bool:
    places = {other[:_DIGITS] for other in others}
    contents = {content for other in others for content in wrap(other[_DIGITS:], _DIGITS)}
    moved = (wrap(source[_DIGITS:], _DIGITS) for source in sources if source[:_DIGITS] not in places)
    return all(digests and contents.issuperset(digests) for digests in moved)


def _identify(name: str, out: Path) -> str:
    if name in shipped_names() or find_downloadable(name) or not os.path.exists(name):
        return 2 * digest_name(name)[-_DIGITS:]
    path = absolute_path(name)
    if path.name == "last.pt" and is_run(path.parent.parent):
        path = path.parent.parent
    place = path
    with suppress(ValueError):  # Windows has no relative path to another drive.
        place = Path(os.path.relpath(path, absolute_path(out).parent))
    return digest_name(place.as_posix())[-_DIGITS:] + "".join(map(digest_files, _lasting_files(path)))


def _lasting_files(path: Path) -> list[list[Path]]:
    """Return groups of files that distinguish an input from others, and that stay while it grows."""
    if weights := hugging_face.file_in(path) if path.is_dir() else path:
        return [[weights]]
    runs: list[list[Path]] = []
    files: list[Path] = []
    for parent, folders, names in islice(os.walk(path), _LISTED_FILES):
        folders[:] = sorted(name for name in folders if not name.startswith("."))
        if is_run(Path(parent)):
            runs.append([Path(parent, name) for name in RUN_IDENTITY])
            folders.clear()
        elif len(files) < _LISTED_FILES:
            files += [Path(parent, name) for name in names if not name.startswith(".")]
    return runs or [[file] for file in _sample(sorted(files))]


def _sample[Item](items: Sequence[Item]) -> list[Item]:
    return list(items[:: max(len(items) // _SAMPLED_FILES, 1)])
