"""A table to which a job appends, and which the user may open and save at any time."""

import os
import zlib
from pathlib import Path

from semraft.storage.atomic import append_bytes, errors_with_path, follow_link, write_bytes
from semraft.storage.checksums import content_checksum, read_blocks
from semraft.storage.output_folder import CHANGED, OutputFolder, read_stamp
from semraft.system.files import when_closed


class GrowingTable:
    """A recorded table whose journal gets each checksum first, so that an edit shows even after a kill.

    Args:
        file: The name of the table in the folder.
        size: The number of its bytes that belong to finished pairs. Later rows are dropped.
        journal: A file in the job's workspace.

    Raises:
        ValueError: The user has changed the table, so it cannot be continued. Its methods raise this too.
    """

    def __init__(self, folder: OutputFolder, file: str, size: int, journal: Path) -> None:
        self.size = size
        self._folder = folder
        self._file = file
        self._path = follow_link(folder.path / file)
        self._journal = journal
        self._checksum = 0
        self._stamp: tuple[int, ...] = ()
        self._rewind()

    def append(self, rows: bytes) -> None:
        """Add the rows of a pair."""
        if read_stamp(self._path) != self._stamp:
            self._rewind()
        self._announce(zlib.crc32(rows, self._checksum), f"{self._checksum:08x}")
        with errors_with_path(self._path), when_closed(lambda: self._path.open("ab", buffering=0)) as table:
            append_bytes(table, rows)
        self.size += len(rows)
        self._stamp = read_stamp(self._path)

    def complete(self) -> None:
        """Record the final checksum."""
        line = self._folder.lines[self._file].copy()
        line.pop("journal", None)
        self._folder.add(line | {"checksum": f"{self._checksum:08x}"})

    def _rewind(self) -> None:
        """Cut the table back to its size, and restore the line endings that a spreadsheet has changed."""
        kept = b"".join(read_blocks(self._path))[: self.size] if self._path.is_file() else None
        if kept is None or len(kept) < self.size or self._folder.describe_obstacle(self._file):
            raise self._folder.refusal(self._file, CHANGED)
        self._announce(zlib.crc32(kept), content_checksum(self._path))
        line = self._folder.lines[self._file].copy()
        line.pop("checksum", None)
        self._folder.add(line | {"journal": self._journal.relative_to(self._folder.path).as_posix()})
        write_bytes(self._path, kept)
        self._stamp = read_stamp(self._path)

    def _announce(self, checksum: int, before: str) -> None:
        # The text always has the same length. Truncating the file would leave it empty after a kill.
        with (
            errors_with_path(self._journal),
            open(os.open(self._journal, os.O_WRONLY | os.O_CREAT, 0o666), "wb") as file,
        ):
            file.write(f"{checksum:08x} {before}".encode())
        self._checksum = checksum
