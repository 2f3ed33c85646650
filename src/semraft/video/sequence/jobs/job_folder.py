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
from semraft.storage.hashes import digest_files
from semraft.storage.output_folder import RECORD, OutputFolder, WrittenFile
from semraft.storage.records import lines_of
from semraft.system.files import move_file, remove_file, when_closed
from semraft.system.locks import is_held
from semraft.system.notices import inform, option, warn
from semraft.video.sequence.jobs.identity import JobKey
from semraft.video.sequence.jobs.job_options import JobOptions
from semraft.video.sequence.jobs.resume import JOBS, LOCK, SETTINGS, Progress, Workspace
from semraft.video.sequence.writers.logbook import LOG
from semraft.video.sequence.writers.overlay import part_path, times_path

EARLIER = ".semraft-earlier"
"""The subfolder to which the results of an earlier job on the same frames are moved."""


class JobFile(WrittenFile, total=False):
    """A line of `RECORD`. Earlier releases and `semraft label` write only the name of the file."""

    job: str
    pair: int


class JobFolder(OutputFolder):
    """An output folder whose record names the job that wrote each file.

    Several jobs may write to it at once. One that would overwrite the results of another raises a ValueError.

    Args:
        prefix: The start of the names of all files that the job may write. The lines of other inputs are
            skipped, because the record of many videos has millions.
    """

    def __init__(self, path: Path, key: JobKey, prefix: str = "") -> None:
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
        lines: list[JobFile] = lines_of(path / RECORD, b"".join(wanted), JobFile).records
        self.key = key
        self.job = "-".join(key)
        self._jobs = {line["file"]: line.get("job", "--") for line in lines}
        self._pairs = {line["file"]: line.get("pair", 0) for line in lines if line.get("job") == self.job}
        self._set_aside: set[str] = set()
        super().__init__(path, set(self._jobs))

    def find_lost(self, done: int) -> Path | None:
        """Return a file of the job's first `done` pairs that has been removed or replaced since."""
        if not self._pairs:
            return self.path / RECORD
        files = (file for file, pair in self._pairs.items() if pair < done)
        lost = (file for file in files if self._jobs[file] != self.job or not (self.path / file).exists())
        return next((self.path / file for file in lost), None)

    def require_free(self, files: Iterable[str]) -> None:
        """Raise a ValueError if one of the files exists and is the user's."""
        taken = [file for file in files if file not in self.written_files and (self.path / file).exists()]
        if taken and (self.path / RECORD).exists():  # Another job may have just written them.
            with open_shared(self.path / RECORD) as record:
                self._catch_up(record)
        for file in taken:
            self.require_own(file)

    def require_inputs_stay(self, inputs: Iterable[Path], belongs_to_input: Callable[[str], bool]) -> None:
        """Raise a ValueError if the job reads an earlier result that it would replace or set aside."""
        folder = self.path.resolve()
        for path in map(Path.resolve, set(inputs)):
            file = path.relative_to(folder).as_posix() if path.is_relative_to(folder) else ""
            if file in self.written_files and belongs_to_input(file):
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
                job = self._jobs.get(file)
                if job is None or (file not in replaced and self._has_same_settings(job)):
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
            warn(notice)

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
        """Move this input's files to `EARLIER` if they were written with other settings or other content."""
        with open_shared(self.path / RECORD) as record:
            self._catch_up(record)
        stale = {
            file: job
            for file, job in self._jobs.items()
            if not self._has_same_settings(job) and (job.startswith(self.key.input) or belongs_to_input(file))
            if not Path(file).is_absolute() and ".." not in Path(file).parts and (self.path / file).is_file()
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

    def claim_for(self, file: str, pair: int | None, is_table: bool = False) -> Path:
        """Register a file as `claim` does, and delete the earlier file that it replaces.

        Args:
            file: The name in the folder.
            pair: The index of the pair that writes it, or None for a file that belongs to no job.
            is_table: The job appends to the file, so that it cannot share it with a job of equal settings.
        """
        if self._jobs.get(file) != self.job:
            with open_shared(self.path / RECORD) as record:
                self._catch_up(record)
                if (owner := self._jobs.get(file)) and (is_table or not self._has_same_settings(owner)):
                    self._require_ended(owner, file)
                self.require_own(file)
                line = JobFile(file=file) if pair is None else JobFile(file=file, job=self.job, pair=pair)
                append_to(record, line)
            self._jobs[file] = line.get("job", "--")
            self.written_files.add(file)
        remove_file(self.path / EARLIER / file)
        self._set_aside.discard(file)
        return self.claim(file)

    def _catch_up(self, record: BinaryIO) -> None:
        """Read the lines that any job has added to the record."""
        record.seek(self._known_bytes)
        added = record.read()
        self._known_bytes += len(added)
        for text in added.splitlines():
            with suppress(ValueError):  # A killed job may have left half a line.
                line = json.loads(text)
                self._jobs[line["file"]] = line.get("job", "--")
                self.written_files.add(line["file"])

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
