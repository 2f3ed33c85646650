"""An output folder whose record shows which files semraft has written, from which frames, and their content.

Images and flow files have no room for a seal, so the record holds their checksums.
"""

from collections.abc import Set
from pathlib import Path
from typing import NamedTuple, Required, TypedDict

from semraft.storage.atomic import append_to, open_shared
from semraft.storage.checksums import file_checksum
from semraft.storage.records import read_lines
from semraft.system.files import when_closed
from semraft.system.notices import option

RECORD = ".semraft-predict.jsonl"
"""The file in an output folder that lists what semraft has written there. A file's last line counts."""


class WrittenFile(TypedDict, total=False):
    """A line of `RECORD`. The releases before 0.20.0 wrote no checksum, frames, start and revision."""

    file: Required[str]
    checksum: str
    """The checksum of the complete file. It is missing while the file is being written."""
    frames: list[str]
    """The digests of the input files that the file was made from."""
    start: str
    """The `InputDigests.start` of its input."""
    revision: int
    """The revision of the method that has predicted it."""
    job: str
    pair: int
    labeled: tuple[str, str]
    """The request of `semraft label` that has written it."""


class InputDigests(NamedTuple):
    """What identifies an input after it was moved, or after it has gained frames or some were repaired."""

    files: Set[str]
    """The digests of its images or videos."""
    start: str
    """A digest of its place and its first frame, or an empty string for loose images."""

    def has_made(self, line: WrittenFile) -> bool:
        """Return whether a file is a result of this input."""
        has_frames = bool(frames := line.get("frames", [])) and self.files >= set(frames)
        return has_frames or (bool(self.start) and line.get("start") == self.start)


def written_before(out: Path) -> set[str]:
    """Return the names of the files that semraft has written to a folder."""
    return set(read_record(out))


def read_record(out: Path) -> dict[str, WrittenFile]:
    """Return the last line of each file in a folder's `RECORD`."""
    # Windows refuses to read the record while another process has locked it.
    lines = when_closed(lambda: read_lines(out / RECORD, WrittenFile), out / RECORD).records
    return {line["file"]: line for line in lines}


class OutputFolder:
    """A folder and the line of each file that semraft has written there (by default those in `RECORD`)."""

    def __init__(self, path: Path, lines: dict[str, WrittenFile] | None = None) -> None:
        self.path = path
        self.lines = read_record(path) if lines is None else lines

    def is_foreign(self, file: str) -> bool:
        """Return whether a file is the user's, such as ground truth of the same name, and is not empty."""
        path = self.path / file
        return file not in self.lines and path.exists() and (path.is_dir() or path.stat().st_size > 0)

    def is_corrected(self, file: str) -> bool:
        """Return whether the user has changed a file since semraft wrote it, other than by emptying it."""
        path = self.path / file
        checksum = self.lines[file].get("checksum") if file in self.lines else None
        if checksum is None or not path.is_file() or not path.stat().st_size:
            return False
        return file_checksum(path) != checksum

    def require_own(self, file: str) -> None:
        """Raise a ValueError if `is_foreign` holds for a file."""
        if self.is_foreign(file):
            raise ValueError(
                f"{self.path / file} exists and was not written by semraft: choose another {option('out')}"
            )

    def claim(self, file: str, line: WrittenFile | None = None) -> Path:
        """Record a file that is about to be written, and return its path. See `require_own`."""
        self.require_own(file)
        (self.path / file).parent.mkdir(parents=True, exist_ok=True)
        self._record(line or WrittenFile(file=file))
        return self.path / file

    def confirm(self, file: str) -> None:
        """Record the checksum of a claimed file that is complete."""
        self._record({**self.lines[file], "checksum": file_checksum(self.path / file)})

    def _record(self, line: WrittenFile) -> None:
        if self.lines.get(line["file"]) != line:
            with open_shared(self.path / RECORD) as record:
                append_to(record, line)
            self.lines[line["file"]] = line
