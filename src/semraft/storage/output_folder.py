"""An output folder in which semraft overwrites only the files that it wrote itself."""

from pathlib import Path
from typing import TypedDict, TypeVar

from semraft.storage.atomic import append_to, open_shared
from semraft.storage.records import read_lines
from semraft.system.files import when_closed
from semraft.system.notices import option

RECORD = ".semraft-predict.jsonl"
"""The file in an output folder that lists what semraft has written there, one name per line."""


class WrittenFile(TypedDict):
    """A line of `RECORD`."""

    file: str


Line = TypeVar("Line")


def written_before(out: Path) -> set[str]:
    """Return the names of the files that semraft has written to a folder."""
    return {line["file"] for line in read_record(out, WrittenFile)}


def read_record(out: Path, shape: type[Line]) -> list[Line]:
    """Return the lines of a folder's `RECORD`."""
    # Windows refuses to read the record while another process has locked it.
    return when_closed(lambda: read_lines(out / RECORD, shape), out / RECORD).records


class OutputFolder:
    """A folder and the names of the files in it that may be overwritten (by default those in `RECORD`)."""

    def __init__(self, path: Path, written_files: set[str] | None = None) -> None:
        self.path, self.written_files = path, written_before(path) if written_files is None else written_files

    def require_own(self, file: str) -> None:
        """Raise a ValueError if a file exists and is the user's, such as ground truth of the same name."""
        if file not in self.written_files and (self.path / file).exists():
            raise ValueError(
                f"{self.path / file} exists and was not written by semraft: choose another {option('out')}"
            )

    def claim(self, file: str) -> Path:
        """Register a file that is about to be written, and return its path. See `require_own`."""
        path = self.path / file
        if file not in self.written_files:
            self.require_own(file)
            self.written_files.add(file)
            self.path.mkdir(parents=True, exist_ok=True)
            with open_shared(self.path / RECORD) as record:
                append_to(record, WrittenFile(file=file))
        path.parent.mkdir(parents=True, exist_ok=True)
        return path
