"""The output folder of a job, which records the owner of each file so that jobs can share it."""

import json
import os
from collections.abc import Callable, Collection, Iterable
from contextlib import suppress
from pathlib import Path
from typing import BinaryIO

from semraft.data.frames import Cut
from semraft.results.report.drive_log import ROW
from semraft.storage.atomic import append_to, open_shared
from semraft.storage.checksums import file_checksum
from semraft.storage.hashes import digest_files
from semraft.storage.output_folder import RECORD, InputDigests, OutputFolder, WrittenFile
from semraft.storage.records import lines_of
from semraft.system.files import move_file, remove_file, when_closed
from semraft.system.locks import is_held
from semraft.system.notices import inform, option
from semraft.video.sequence.jobs.identity import JobKey
from semraft.video.sequence.jobs.job_options import JobOptions
from semraft.video.sequence.jobs.resume import JOBS, LOCK, SETTINGS, Progress, Workspace
from semraft.video.sequence.writers.logbook import LOG
from semraft.video.sequence.writers.overlay import part_path, times_path

EARLIER = ".semraft-earlier"
"""The subfolder to which the results of an earlier job on the same frames are moved."""
NO_JOB = "--"
"""The empty key, for the files of single images and those that belong to no job."""
OTHER_METHOD = "another version of semraft's method"


class JobFolder(OutputFolder):
    """An output folder whose record names the job that wrote each file.

    Several jobs may write to it at once. One that would overwrite the results of another raises a ValueError.

    Args:
        digests: What identifies the job's input.
        revision: The revision of the job's method.
        restart: Whether the job may replace the results of another input or revision.
        prefix: The start of the names of all files that the job may write. The lines of other inputs are
            skipped, because the record of many videos has millions.
    """

    def __init__(
        self, path: Path, key: JobKey, digests: InputDigests, revision: int, restart: bool, prefix: str = ""
    ) -> None:
        self._known_bytes = 0
        start = json.dumps(prefix).removesuffix('"').encode()
        of_input = key.input.encode()

        def read_wanted() -> list[bytes]:
            with suppress(FileNotFoundError), (path / RECORD).open("rb") as record:
                self._known_bytes = os.fstat(record.fileno()).st_size
                # Empty lines keep the line numbers in a message right.
                return [text if start in text or of_input in text else b"\n" for text in record]
            return []

        # Windows refuses to read the record while another process has locked it.
        wanted = when_closed(read_wanted, path / RECORD)
        lines: list[WrittenFile] = lines_of(path / RECORD, b"".join(wanted), WrittenFile).records
        super().__init__(path, {line["file"]: line for line in lines})
        self.key = key
        self.job = "-".join(key)
        self._digests = digests
        self._revision = revision
        self._restart = restart
        self._pairs = {line["file"]: line.get("pair", 0) for line in lines if line.get("job") == self.job}
        self._set_aside: set[str] = set()

    def find_lost(self, done: int) -> Path | None:
        """Return a file of the job's first `done` pairs that has been removed or replaced since."""
        if not self._pairs:
            return self.path / RECORD
        files = (file for file, pair in self._pairs.items() if pair < done)
        lost = (file for file in files if self._job_of(file) != self.job or not (self.path / file).exists())
        return next((self.path / file for file in lost), None)

    def require_free(self, files: Iterable[str], done: int = 0) -> None:
        """Raise a ValueError if the user has written or changed one of the files.

        The files of the job's first `done` pairs are not written again, so they may have changed.
        """
        taken = [
            file for file in files if self._pairs.get(file, done) >= done and (self.path / file).exists()
        ]
        if taken and (self.path / RECORD).exists():  # Another job may have just written them.
            with open_shared(self.path / RECORD) as record:
                self._catch_up(record)
        for file in taken:
            self.require_own(file)
            self._require_unchanged(file)

    def _require_unchanged(self, file: str) -> None:
        if self.is_corrected(file):
            raise ValueError(
                f"{self.path / file} was changed after semraft wrote it, and will not be overwritten: move "
                f"it away, or choose another {option('out')}"
            )

    def require_same_origin(self, belongs_to_input: Callable[[str], bool]) -> None:
        """Raise a ValueError if results with this input's names come from another input or method."""
        if self._restart:
            return
        for file, line in self.lines.items():
            is_other_input = "frames" in line and not self._digests.has_made(line)
            if not is_other_input and line.get("revision") == self._revision:
                continue
            is_own = self._job_of(file) == self.job != NO_JOB
            if not is_own and belongs_to_input(file) and (self.path / file).exists():
                self._require_ended(self._job_of(file), file)
                origin = "another input" if is_other_input else OTHER_METHOD
                raise other_origin(self.path / file, origin, "out")

    def require_inputs_stay(self, inputs: Iterable[Path], belongs_to_input: Callable[[str], bool]) -> None:
        """Raise a ValueError if the job reads an earlier result that it would replace or set aside."""
        folder = self.path.resolve()
        for path in map(Path.resolve, set(inputs)):
            file = path.relative_to(folder).as_posix() if path.is_relative_to(folder) else ""
            if file in self.lines and belongs_to_input(file):
                raise ValueError(
                    f"{self.path / file} is an earlier result that this job would replace, but also an "
                    f"input: choose another {option('out')}"
                )

    def keep_other_ranges(self, tables: Iterable[str], replaced: Collection[str], cut: Cut) -> None:
        """Move the tables that have frames outside `cut` to a new folder in `EARLIER`, where they stay.

        Their rows cannot be merged with this job's, because each job starts its own track ids and path.

        Args:
            tables: The names of the input's tables in all formats.
            replaced: The tables that this job writes. The others stay in place if they have its settings.
        """
        if not (present := [file for file in tables if (self.path / file).is_file()]):
            return
        by_range: dict[str, list[str]] = {}
        notices = []
        with open_shared(self.path / RECORD) as record:
            self._catch_up(record)
            for file in present:
                job = self._job_of(file)
                if file not in self.lines or (file not in replaced and self._has_same_settings(job)):
                    continue
                if name := self._name_other_range(job, cut):
                    self._require_ended(job, file)
                    by_range.setdefault(name, []).append(file)
            for name, files in by_range.items():
                folder = _move_to_free_folder(self.path, files, self.path / EARLIER / name)
                notices.append(
                    f"a table holds only the latest range of frames: moved the earlier {', '.join(files)} "
                    f"to {folder}"
                )
        for notice in notices:
            inform(notice)

    def _name_other_range(self, job: str, cut: Cut) -> str:
        """Return a name for the frames of a job, or "" if `cut` is known to cover them."""
        if job.endswith(self.key.outputs) or (cut.first == 0 and cut.last is None):
            return ""
        try:
            first, last = json.loads((self.path / JOBS / job / SETTINGS).read_bytes())["outputs"]["frames"]
        except (OSError, ValueError, KeyError):  # The job of a single pair keeps no settings.
            return "frames"
        covers_end = cut.last is None or (last is not None and last <= cut.last)
        if cut.first <= first and covers_end:
            return ""
        return f"frames-{first}-{'end' if last is None else last}"

    def set_aside(self, belongs_to_input: Callable[[str], bool]) -> None:
        """Move this input's files to `EARLIER` if they were written with other settings or other content.

        The files that the user has corrected stay where they are.
        """
        with open_shared(self.path / RECORD) as record:
            self._catch_up(record)
        self.require_same_origin(belongs_to_input)  # Another job may have ended since this one started.
        stale = {
            file: job
            for file, job in zip(self.lines, map(self._job_of, self.lines), strict=True)
            if not self._has_same_settings(job) and (job.startswith(self.key.input) or belongs_to_input(file))
            if not Path(file).is_absolute() and ".." not in Path(file).parts and (self.path / file).is_file()
            if not self.is_corrected(file)
        }
        for job, file in {job: file for file, job in stale.items()}.items():
            self._require_ended(job, file)
        with open_shared(self.path / RECORD):  # Another job's `finish` must not remove the new folders.
            for file in stale:
                (self.path / EARLIER / file).parent.mkdir(parents=True, exist_ok=True)
                move_file(self.path / file, self.path / EARLIER / file)
                self._set_aside.add(file)
        if self._set_aside:
            inform(f"replacing the results in {self.path} that came from other settings or other frames")

    def claim_for(
        self, file: str, pair: int | None, frames: list[str], is_table: bool = False, checksum: str = ""
    ) -> Path:
        """Record a file as `claim` does, and delete the earlier file that it replaces.

        Args:
            file: The name in the folder.
            pair: The index of the pair that writes it, or None for a file that belongs to no job.
            frames: The digests of the input files that it is made from.
            is_table: The job appends to the file, so that it cannot share it with a job of equal settings.
            checksum: The checksum of its content if that is known, so that it needs no `confirm`.
        """
        line = WrittenFile(file=file, frames=frames, start=self._digests.start, revision=self._revision)
        if pair is not None:
            line |= {"job": self.job, "pair": pair}
        if checksum:
            line["checksum"] = checksum
        self._require_unchanged(file)
        if self.lines.get(file) != line:
            with open_shared(self.path / RECORD) as record:
                self._catch_up(record)
                owner = self._job_of(file)
                if owner != self.job and (is_table or not self._has_same_settings(owner)):
                    self._require_ended(owner, file)
                self.require_own(file)
                if checksum:  # After a kill, the earlier content would pass for a correction.
                    remove_file(self.path / file)
                append_to(record, line)
            self.lines[file] = line
        remove_file(self.path / EARLIER / file)
        self._set_aside.discard(file)
        return self.claim(file, line)

    def move_in(self, staged: Path, file: str, pair: int, frames: list[str]) -> None:
        """Claim a file, and give it the complete content of a file in the workspace."""
        move_file(staged, self.claim_for(file, pair, frames, checksum=file_checksum(staged)))

    def _catch_up(self, record: BinaryIO) -> None:
        """Read the lines that any job has added to the record."""
        record.seek(self._known_bytes)
        added = record.read()
        self._known_bytes += len(added)
        for text in added.splitlines():
            with suppress(ValueError):  # A killed job may have left half a line.
                line = json.loads(text)
                if self.lines.get(line["file"]) != line:  # An equal line would only take more memory.
                    self.lines[line["file"]] = line

    def _job_of(self, file: str) -> str:
        return self.lines[file].get("job", NO_JOB) if file in self.lines else NO_JOB

    def _has_same_settings(self, job: str) -> bool:
        return job.partition("-")[2].startswith(self.key.settings)

    def _require_ended(self, job: str, file: str) -> None:
        if is_held(self.path / JOBS / job / LOCK):
            raise ValueError(
                f"{self.path / file} belongs to another job that is still running: wait for it, or choose "
                f"another {option('out')}"
            )

    def finish(self) -> list[str]:
        """Return a notice about the earlier files that were not replaced, if there are any."""
        if (self.path / EARLIER).exists():
            with open_shared(self.path / RECORD):
                for folder, _, _ in os.walk(self.path / EARLIER, topdown=False):
                    with suppress(OSError):
                        os.rmdir(folder)
        if not self._set_aside:
            return []
        return [
            f"moved {len(self._set_aside)} files that came from other settings or other frames, such as "
            f"{min(self._set_aside)}, to {self.path / EARLIER}"
        ]


def other_origin(path: Path, origin: str, argument: str) -> ValueError:
    """Return the error for a result that a job replaces only on request."""
    return ValueError(
        f"{path} is a result of {origin}: choose another {option(argument)}, or pass {option('restart')} to "
        "replace it"
    )


def find_lost(
    progress: Progress, workspace: Workspace, folder: JobFolder | None, options: JobOptions
) -> Path | None:
    """Return a file that the progress refers to, and that has been removed or changed."""
    overlay = options.overlay
    out = options.home
    lost = [] if folder is None else [folder.find_lost(progress.done)]
    lost += [
        out / file
        for file, size in progress.table_bytes.items()
        if not (out / file).exists() or (out / file).stat().st_size < size
    ]
    if overlay is not None and progress.report is not None:
        lost.append(overlay if digest_files([overlay]) != progress.overlay_digest else None)
    elif overlay is not None and progress.overlay is not None:
        parts = (part_path(workspace.path, number, overlay) for number in range(progress.overlay.parts))
        lost += [path for part in parts for path in (part, times_path(part)) if not path.exists()]
    log = workspace.path / LOG
    if progress.logbook is not None and not (
        log.exists() and log.stat().st_size >= progress.logbook.rows * ROW.itemsize
    ):
        lost.append(log)
    return next(filter(None, lost), None)


def _move_to_free_folder(source: Path, files: Collection[str], wanted: Path) -> Path:
    """Move files to a folder, whose name gets a number if it holds any of them. Return that folder."""
    folder = wanted
    number = 1
    while any((folder / file).exists() for file in files):
        number += 1
        folder = wanted.with_name(f"{wanted.name}_{number}")
    for file in files:
        (folder / file).parent.mkdir(parents=True, exist_ok=True)
        move_file(source / file, folder / file)
    return folder
