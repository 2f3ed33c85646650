"""The record of a folder, which lists what semraft has written there, from which inputs, with which content.

Every command decides by this record whether it may replace a file.
"""

import os
from collections.abc import Collection, Iterable
from contextlib import suppress
from itertools import chain, count
from pathlib import Path
from typing import BinaryIO

from semraft.storage.atomic import append_bytes, append_to, open_shared
from semraft.storage.checksums import content_checksum, file_checksum, is_text, is_truncated, read_blocks
from semraft.storage.code_scope import EVALUATION
from semraft.storage.identity import Identity, find_differences
from semraft.storage.output_record import LineFilter, WrittenFile, identity_of, read_record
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
TRUNCATED = "was truncated after semraft wrote it"
OTHER_METHOD = "is a result of another version of semraft's method"


class OutputFolder:
    """A folder and its record. Several processes may write to it at once.

    Args:
        overwrite: Whether the user allows every file to be replaced.
        wanted: Read only the lines of the files whose names begin with one of these texts. The record of many
            videos has millions.
        text: Also read the lines that hold this text.
        argument: The argument that chooses the output, or an empty string for a positional one.
    """

    def __init__(
        self,
        path: Path,
        overwrite: bool = False,
        wanted: Collection[str] = ("",),
        argument: str = "out",
        text: str = "",
    ) -> None:
        self.path = path
        self.overwrite = overwrite
        self.lines: dict[str, WrittenFile] = {}
        """The state of each listed file, by its path in the folder."""
        self.pairs_of_jobs: dict[str, dict[str, int]] = {}
        """For each job, the pair with which it has written each file, even if that was replaced since."""
        self.identities_of_jobs: dict[str, Identity] = {}
        self._argument = argument
        self._wanted = LineFilter(wanted, text)
        self._known_bytes = 0
        self._inputs: set[str] = set()
        with suppress(FileNotFoundError, NotADirectoryError):
            when_closed(self._read, path / RECORD)  # Windows refuses while another process holds the lock.

    def _read(self) -> None:
        with (self.path / RECORD).open("rb") as record:
            self.catch_up(record)

    def catch_up(self, record: BinaryIO) -> None:
        """Read the lines that any process has added to the record, which is open and locked."""
        record.seek(self._known_bytes)
        for line in read_record(record, self._wanted):
            self._take(line)
        self._known_bytes = record.tell()

    def _take(self, line: WrittenFile) -> None:
        self.lines[line["file"]] = line
        if "job" in line:
            self.pairs_of_jobs.setdefault(line["job"], {})[line["file"]] = line.get("pair", 0)
            if "identity" in line:
                self.identities_of_jobs[line["job"]] = identity_of({"file": "", "identity": line["identity"]})

    def add(self, line: WrittenFile) -> None:
        """Append a line to the record, unless it is the file's latest."""
        with open_shared(self.path / RECORD) as record:
            self.add_to(record, line)

    def add_to(self, record: BinaryIO, line: WrittenFile) -> None:
        """Do what `add` does with the record open and locked."""
        self.catch_up(record)
        if self.lines.get(line["file"]) != line:
            if self._known_bytes < record.seek(0, os.SEEK_END):  # A kill has torn the last line.
                append_bytes(record, b"\n")
            append_to(record, {"file": line["file"]} | line)  # `LineFilter` expects the name first.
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
        wanted: Identity | None = None,
        revision: int | None = None,
    ) -> str:
        """Return why a file is not an unchanged output of this kind, or "" if it is one or holds nothing.

        If `wanted` or the `revision` of the method are given, its request and method must not differ.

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
            return TRUNCATED if is_truncated(path) else CHANGED
        if line.get("kind", "") != kind:
            return f"holds another output of semraft ({line.get('kind', 'predict or label')})"
        for difference in find_differences(identity_of(line), wanted, EVALUATION) if wanted else ():
            if difference.is_other_request:
                return f"is a result of {difference.text}"
        return "" if revision in (None, line.get("revision")) else OTHER_METHOD

    def describe_change(self, file: str, kind: str, wanted: Identity | None) -> str:
        """Return how the code or the inputs have changed since a file was written, if it must be kept."""
        if wanted is None or self.overwrite or is_blank(self.path / file):
            return ""
        line = self.find_line(file, kind)
        differences = find_differences(identity_of(line), wanted, EVALUATION) if line else []
        return differences[0].text if differences else ""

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


def written_before(out: Path, starts: Collection[str] = ("",)) -> set[str]:
    """Return the names with these starts of the files that `predict` or `label` has written to a folder."""
    return {file for file, line in OutputFolder(out, wanted=starts).lines.items() if "kind" not in line}


def move_aside(source: Path, names: Collection[str], subfolder: str = "") -> Path:
    """Move files or folders to a place in `EARLIER` that has none of their names, and return that place."""
    numbered = (f"{subfolder}_{number}".lstrip("_") for number in count(2))
    places = (source / EARLIER / name for name in chain([subfolder], numbered))
    place = next(place for place in places if not any(os.path.lexists(place / name) for name in names))
    for name in names:
        (place / name).parent.mkdir(parents=True, exist_ok=True)
        move_file(source / name, place / name)
    return place


def name_starts(name: str) -> list[str]:
    """Return the starts of the names of an input's results. The input `1` must not match those of `10`."""
    return [f"{name}{separator}" for separator in "_./"]


def name_unused_subfolder(folder: Path) -> str:
    """Return the name of a new subfolder of `EARLIER`."""
    names = (f"output-{number}" for number in count(1))
    return next(name for name in names if not (folder / EARLIER / name).exists())
