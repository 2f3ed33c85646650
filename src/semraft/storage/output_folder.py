"""The record of a folder, which lists what semraft has written there, from which inputs, with which content.

Every command decides by this record whether it may replace a file.
"""

import json
import os
from collections.abc import Collection, Iterable
from contextlib import suppress
from itertools import chain, count
from pathlib import Path
from typing import BinaryIO

from semraft.storage.atomic import append_to, open_shared
from semraft.storage.checksums import content_checksum, file_checksum, is_text, read_blocks
from semraft.storage.output_inputs import FrameDigests, Sources, WrittenFile
from semraft.storage.records import lines_of
from semraft.storage.unrecorded import recognize_unrecorded
from semraft.system.files import move_file, when_closed
from semraft.system.notices import inform, option, switch

RECORD = ".semraft-predict.jsonl"
"""The file with a `WrittenFile` for each output of any command. Users copy it by this name."""
EARLIER = ".semraft-earlier"
"""The subfolder for earlier outputs that are not deleted."""
UNLISTED = f"may be your own file, because the hidden record {RECORD} does not list it"
AN_INPUT = "also an input of this command"
CHANGED = "was changed after semraft wrote it"
OTHER_INPUT = "is a result of another input"
OTHER_METHOD = "is a result of another version of semraft's method"


class OutputFolder:
    """A folder and its record. Several processes may write to it at once.

    Args:
        overwrite: Whether the user allows every file to be replaced.
        wanted: Read only the lines that hold one of these texts. The record of many videos has millions.
        argument: The argument that chooses the output, or an empty string for a positional one.
    """

    def __init__(
        self, path: Path, overwrite: bool = False, wanted: Collection[str] = ("",), argument: str = "out"
    ) -> None:
        self.path = path
        self.overwrite = overwrite
        self.lines: dict[str, WrittenFile] = {}
        """The state of each listed file, by its path in the folder."""
        self.pairs_of_jobs: dict[str, dict[str, int]] = {}
        """For each job, the pair with which it has written each file, even if that was replaced since."""
        self._argument = argument
        self._wanted = [json.dumps(text)[1:-1].encode() for text in wanted]
        self._known_bytes = 0
        self._inputs: set[str] = set()
        with suppress(FileNotFoundError, NotADirectoryError):
            when_closed(self._read, path / RECORD)  # Windows refuses while another process holds the lock.

    def _read(self) -> None:
        with (self.path / RECORD).open("rb") as record:
            self._take_lines(record)
            self._known_bytes = record.tell()

    def catch_up(self, record: BinaryIO) -> None:
        """Read the lines that any process has added to the record, which is open and locked."""
        record.seek(self._known_bytes)
        added = record.read()
        self._known_bytes += len(added)
        self._take_lines(added.splitlines(keepends=True))

    def _take_lines(self, texts: Iterable[bytes]) -> None:
        # Empty lines keep the line numbers in a message right.
        wanted = (text if any(part in text for part in self._wanted) else b"\n" for text in texts)
        for line in lines_of(self.path / RECORD, b"".join(wanted), WrittenFile).records:
            self._take(line)

    def _take(self, line: WrittenFile) -> None:
        self.lines[line["file"]] = line
        if "job" in line:
            self.pairs_of_jobs.setdefault(line["job"], {})[line["file"]] = line.get("pair", 0)

    def add(self, line: WrittenFile) -> None:
        """Append a line to the record, unless it is the file's latest."""
        with open_shared(self.path / RECORD) as record:
            self.add_to(record, line)

    def add_to(self, record: BinaryIO, line: WrittenFile) -> None:
        """Do what `add` does with the record open and locked."""
        self.catch_up(record)
        if self.lines.get(line["file"]) != line:
            append_to(record, line)
            self._known_bytes = record.tell()
            self._take(line)

    def protect(self, inputs: Iterable[Path]) -> set[str]:
        """Let no output replace the files that the request reads, and return those in the folder."""
        folder = self.path.resolve()
        inside = (path for path in map(Path.resolve, set(inputs)) if path.is_relative_to(folder))
        self._inputs = {path.relative_to(folder).as_posix() for path in inside}
        return self._inputs

    def find_line(self, file: str, kind: str = "") -> WrittenFile | None:
        """Return what is known about a file. `kind` is what the caller would write there."""
        line = self.lines.get(file)
        if line is not None and "journal" in line:
            with suppress(OSError, ValueError):
                checksum, before = (self.path / line["journal"]).read_text("ascii").split()
                return line | {"checksum": checksum, "before": before}
        if "checksum" in (line or {}) or not (self.path / file).is_file():
            return line
        recognized = recognize_unrecorded(self.path / file, kind)
        if line is None or recognized is None:
            return line or recognized
        return line | {"checksum": recognized["checksum"]} if "checksum" in recognized else line

    def describe_obstacle(
        self,
        file: str,
        kind: str = "",
        inputs: Sources | FrameDigests | None = None,
        revision: int | None = None,
    ) -> str:
        """Return why a file is not an unchanged output of this kind, or "" if it is one or holds nothing.

        If `inputs` or the `revision` of the method are given, it must also come from these.

        Raises:
            ValueError: The file is an input or a folder.
        """
        path = self.path / file
        if path.is_dir():
            raise ValueError(f"{path} is a folder, but the output is a file: {self._suggest_elsewhere()}")
        if file in self._inputs:
            raise self.final_refusal(file, AN_INPUT)
        if is_blank(path):
            return ""
        if (line := self.find_line(file, kind)) is None:
            return UNLISTED
        if is_changed(path, line):
            return CHANGED
        if line.get("kind", "") != kind:
            return f"holds another output of semraft ({line.get('kind', 'predict or label')})"
        if inputs is not None and not inputs.has_made(line):
            return OTHER_INPUT
        return "" if revision in (None, line.get("revision")) else OTHER_METHOD

    def refusal(self, file: str, reason: str) -> ValueError:
        """Return the error for a file that is kept for a reason."""
        return ValueError(
            f"{self.path / file} {reason}: pass {switch('overwrite')} to replace it, or "
            f"{self._suggest_elsewhere()}"
        )

    def final_refusal(self, file: str, description: str) -> ValueError:
        """Return the error for a file that is never replaced."""
        return ValueError(
            f"{self.path / file} is {description}, which even {switch('overwrite')} keeps: "
            f"{self._suggest_elsewhere()}"
        )

    def _suggest_elsewhere(self) -> str:
        return f"choose another {option(self._argument) if self._argument else 'output name'}"

    def require_replaceable(self, file: str) -> None:
        """Raise a ValueError if `describe_obstacle` finds one, unless the user allows overwriting."""
        if (obstacle := self.describe_obstacle(file)) and not self.overwrite:
            raise self.refusal(file, obstacle)

    def keep_if_unproven(self, file: str, kind: str = "") -> None:
        """Move an earlier output to `EARLIER` if no checksum can show whether the user has edited it."""
        path = self.path / file
        if self.overwrite or is_blank(path) or not (kind or is_text(path)):
            return
        if "checksum" not in (self.find_line(file, kind) or {}):
            folder = move_aside(self.path, [file])
            inform(f"moved the earlier {path} to {folder}, because no checksum shows that it is unchanged")

    def claim(self, file: str, line: WrittenFile | None = None) -> Path:
        """Record a file that is about to be written, and return its path. See `require_replaceable`."""
        self.require_replaceable(file)
        (self.path / file).parent.mkdir(parents=True, exist_ok=True)
        self.add((line or WrittenFile(file=file)) | {"file": file})
        return self.path / file

    def confirm(self, file: str) -> None:
        """Record the checksum of a claimed file that is complete."""
        self.add(self.lines[file] | {"checksum": content_checksum(self.path / file)})


def is_blank(path: Path) -> bool:
    """Return whether a file is missing or holds nothing. A crash can leave only zeros."""
    return not path.is_file() or not any(block.strip(b"\0\r\n") for block in read_blocks(path))


def is_changed(path: Path, line: WrittenFile) -> bool:
    """Return whether a file differs from the checksum in its line, if the line has one."""
    if "checksum" not in line:
        return False
    checksums = line["checksum"], line.get("before")
    # Release 0.20.0 recorded `file_checksum`, which differs for a very large file.
    return content_checksum(path) not in checksums and file_checksum(path) not in checksums


def read_stamp(path: Path) -> tuple[int, ...]:
    """Return values that change whenever a file is written or replaced."""
    with suppress(FileNotFoundError):
        status = os.stat(path)
        return status.st_size, status.st_mtime_ns, status.st_ino
    return ()


def written_before(out: Path) -> set[str]:
    """Return the names of the files that `predict` or `label` has written to a folder."""
    return {file for file, line in OutputFolder(out).lines.items() if "kind" not in line}


def move_aside(source: Path, names: Collection[str], subfolder: str = "") -> Path:
    """Move files or folders to a place in `EARLIER` that has none of their names, and return that place."""
    numbered = (f"{subfolder}_{number}".lstrip("_") for number in count(2))
    places = (source / EARLIER / name for name in chain([subfolder], numbered))
    place = next(place for place in places if not any(os.path.lexists(place / name) for name in names))
    for name in names:
        (place / name).parent.mkdir(parents=True, exist_ok=True)
        move_file(source / name, place / name)
    return place
