"""The output folder of a job, which records the owner of each file so that jobs can share it."""

import json
import os
from collections.abc import Callable, Collection, Iterable
from contextlib import suppress
from functools import cached_property
from pathlib import Path

import msgspec

from semraft.data.frames import Cut
from semraft.inference.job_options import JobOptions
from semraft.inference.jobs.clips import Clip
from semraft.inference.jobs.identity import Description, JobKey
from semraft.inference.jobs.resume import JOBS, LOCK, SETTINGS, Progress, Workspace
from semraft.inference.writers.drive_log import ROW
from semraft.inference.writers.logbook import LOG
from semraft.storage.atomic import follow_link, open_shared
from semraft.storage.checksums import content_checksum, is_text, is_truncated
from semraft.storage.identity import Difference, Identity, Inputs, find_differences
from semraft.storage.output_folder import (
    AN_INPUT,
    EARLIER,
    OTHER_METHOD,
    RECORD,
    OutputFolder,
    is_changed,
    move_aside,
    name_starts,
    name_unused_subfolder,
)
from semraft.storage.output_record import describe_file, describe_frames, identity_of
from semraft.system.files import move_file, remove_file
from semraft.system.locks import is_held
from semraft.system.notices import inform, option

NO_JOB = "--"
"""The empty key, for the files of single images and those that belong to no job."""


class JobFolder(OutputFolder):
    """An output folder whose record names the job that wrote each file.

    Several jobs may write to it at once. One that would overwrite the results of another raises a ValueError.

    Args:
        identity: What makes the job's files, apart from their frames.
        frames: The digests of all frames of the job's input.
        revision: The revision of the job's method.
        starts: The starts of the names of all files that the job may write.
        against: The digest of a second network, which only some files depend on.
    """

    def __init__(
        self,
        options: JobOptions,
        key: JobKey,
        identity: Identity,
        frames: Inputs,
        revision: int,
        starts: Collection[str],
        against: str = "",
    ) -> None:
        super().__init__(options.home, options.overwrite, starts, text=key.input)
        self.key = key
        self.job = "-".join(key)
        self._identity = identity
        self._frames = frames
        data = identity.data | frames | {"other compared weights": [against]}
        self._wanted_files = msgspec.structs.replace(identity, data=data)
        self._revision = revision
        self._replaces_others = options.restart or options.overwrite
        self._set_aside: set[str] = set()
        self._kept: dict[str, tuple[Path, str]] = {}
        """The place of each result of other code or inputs that was moved away, and what has changed."""

    def find_lost(self, done: int) -> Path | None:
        """Return a file of the first `done` pairs that is missing, truncated or restored by `overwrite`."""
        pairs = self.pairs_of_jobs.get(self.job, {})
        for file in (file for file, pair in pairs.items() if pair < done):
            is_gone = self._job_of(file) != self.job or not (self.path / file).exists()
            is_lost = is_gone or is_truncated(self.path / file)
            if is_lost or (self.overwrite and self.describe_obstacle(file)):
                return self.path / file
        for file, line in self.lines.items() if self.overwrite else ():
            is_own = file.endswith(SETTINGS) and self._wanted_files.contents.issuperset(
                line.get("frames", ["none"])
            )
            if is_own and self.describe_obstacle(file):  # All jobs on an input share this file.
                return self.path / file
        return None if pairs else self.path / RECORD

    def require_free(self, files: Iterable[str], done: int = 0) -> None:
        """Raise a ValueError if one of the files must not be replaced.

        The files of the job's first `done` pairs are not written again, so they may have changed.
        """
        pairs = self.pairs_of_jobs.get(self.job, {})
        taken = [file for file in files if pairs.get(file, done) >= done and (self.path / file).exists()]
        if taken and (self.path / RECORD).exists():  # Another job may have just written them.
            with open_shared(self.path / RECORD) as record:
                self.catch_up(record)
        for file in taken:
            self.require_replaceable(file)

    def require_same_origin(self, belongs_to_input: Callable[[str], bool]) -> None:
        """Raise a ValueError if results with this input's names come from another request or method."""
        if self._replaces_others:
            return
        of_method = f"{OTHER_METHOD} ({option('restart')} predicts it again)"
        for file, line in self.lines.items():
            if "kind" in line or self._job_of(file) == self.job != NO_JOB:
                continue
            others = [
                f"is a result of {it.text}" for it in self._find_differences(file) if it.is_other_request
            ]
            others += [] if line.get("revision") == self._revision else [of_method]
            if others and belongs_to_input(file) and (self.path / file).exists():
                self._require_ended(self._job_of(file), file)
                raise self.refusal(file, others[0])

    def _find_differences(self, file: str) -> list[Difference]:
        """Compare a listed file with this job. The key of equal settings also covers the whole identity."""
        job = self._job_of(file)
        has_same_key = job != NO_JOB != self.job and self._has_same_settings(job)
        of_job = self._identity if has_same_key else self.identities_of_jobs.get(job)
        return find_differences(identity_of(self.lines[file], of_job), self._wanted_files)

    def keep_if_changed(self, file: str) -> bool:
        """Move a result of other code or inputs away for good, and return whether the file was one."""
        if self._replaces_others or file not in self.lines or not (self.path / file).is_file():
            return False
        if differences := self._find_differences(file):
            self._kept[file] = move_aside(self.path, [file], self._kept_folder) / file, differences[0].text
        return bool(differences)

    @cached_property
    def _kept_folder(self) -> str:
        return name_unused_subfolder(self.path)

    def drop_if_equal(self, file: str) -> None:
        """Delete what `keep_if_changed` has moved away if the new file has the same content."""
        if file in self._kept and content_checksum(self._kept[file][0]) == self.lines[file].get("checksum"):
            remove_file(self._kept.pop(file)[0])

    def require_inputs_stay(self, inputs: Iterable[Path], belongs_to_input: Callable[[str], bool]) -> None:
        """Protect the job's inputs, and raise a ValueError if it would set one of them aside."""
        for file in sorted(self.protect(inputs)):
            if file in self.lines and belongs_to_input(file):
                raise self.final_refusal(file, AN_INPUT)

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
            self.catch_up(record)
            for file in present:
                job = self._job_of(file)
                if file not in self.lines or (file not in replaced and self._has_same_settings(job)):
                    continue
                if name := self._name_other_range(job, cut):
                    self._require_ended(job, file)
                    by_range.setdefault(name, []).append(file)
            for name, files in by_range.items():
                folder = move_aside(self.path, files, name)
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
        except OSError, ValueError, KeyError:  # The job of a single pair keeps no settings.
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
            self.catch_up(record)
        self.require_same_origin(belongs_to_input)  # Another job may have ended since this one started.
        stale = {
            file: job
            for file, job in zip(self.lines, map(self._job_of, self.lines), strict=True)
            if not self._has_same_settings(job) and (job.startswith(self.key.input) or belongs_to_input(file))
            if not Path(file).is_absolute() and ".." not in Path(file).parts and (self.path / file).is_file()
            if not self.describe_obstacle(file)
        }
        for job, file in {job: file for file, job in stale.items()}.items():
            self._require_ended(job, file)
        with open_shared(self.path / RECORD):  # Another job's `finish` must not remove the new folders.
            for file in stale:
                if not self.keep_if_changed(file):
                    move_aside(self.path, [file])
                    self._set_aside.add(file)
        if self._kept:
            _, change = next(iter(self._kept.values()))
            inform(f"starting again, because the results in {self.path} came from {change}")
        elif self._set_aside:
            inform(f"replacing the results in {self.path} that came from other settings or other frames")

    def move_in(
        self,
        staged: Path,
        file: str,
        pair: int | None,
        frames: list[str] | None = None,
        is_table: bool = False,
    ) -> None:
        """Record a complete file, and move it to the folder.

        Args:
            staged: The file in the workspace.
            file: Its name in the folder.
            pair: The index of the pair that writes it, or None for a file that belongs to no job.
            frames: The digests of the input files that it is made from. Default: the whole input.
            is_table: The job cannot share the file with a job of equal settings.
        """
        line = describe_frames(file, self._frames, frames)
        line |= {"revision": self._revision, "checksum": content_checksum(staged)}
        if not pair:
            line |= describe_file(file, self._identity)
        if pair is not None:
            line |= {"job": self.job, "pair": pair}
        path = self.path / file
        path.parent.mkdir(parents=True, exist_ok=True)
        with open_shared(self.path / RECORD) as record:
            self.catch_up(record)
            owner = self._job_of(file)
            if owner != self.job and (is_table or not self._has_same_settings(owner)):
                self._require_ended(owner, file)
            self.require_replaceable(file)
            self.keep_if_unproven(file)
            self._remove_set_aside(file)
            self.keep_if_changed(file)
            path = follow_link(path)
            if self.lines.get(file) != line:
                remove_file(path)  # After a kill, the earlier content would pass for a correction.
                self.add_to(record, line)
            move_file(staged, path)
            self.drop_if_equal(file)

    def _remove_set_aside(self, file: str) -> None:
        """Delete the earlier version of a file in `EARLIER`, unless the user has or may have edited it."""
        path = self.path / EARLIER / file
        line = self.find_line(file) if path.is_file() else None
        if line and ("checksum" in line or not is_text(path)) and not is_changed(path, line):
            remove_file(path)
            self._set_aside.discard(file)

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
        if self._kept:
            path, change = self._kept[min(self._kept)]
            inform(f"kept {len(self._kept)} earlier files that came from {change}, such as {path}")
        if not self._set_aside:
            return []
        return [
            f"moved {len(self._set_aside)} files that came from other settings or other frames, such as "
            f"{min(self._set_aside)}, to {self.path / EARLIER}"
        ]


def open_job_folder(
    options: JobOptions, key: JobKey, identity: Identity, clip: Clip, description: Description
) -> JobFolder | None:
    """Open the output folder of a job, unless it writes only an overlay."""
    if options.out is None:
        return None
    revision = description["settings"]["method_revision"]
    starts = [*name_starts(clip.name), *clip.frame_pairs.names.values()]
    return JobFolder(
        options, key, identity, clip.digests, revision, starts, description["outputs"].get("against", "")
    )


def find_lost(
    progress: Progress, workspace: Workspace, folder: JobFolder | None, options: JobOptions
) -> Path | None:
    """Return a file that the progress refers to, and that has been removed or changed."""
    out = options.home
    lost = [] if folder is None else [folder.find_lost(progress.done)]
    lost += [
        out / file
        for file, size in progress.table_bytes.items()
        if not (out / file).exists() or (out / file).stat().st_size < size
    ]
    if folder is not None and progress.report is None:  # Without a checksum, a table may hide an edit.
        lost += [
            out / file for file in progress.table_bytes if "checksum" not in (folder.find_line(file) or {})
        ]
    log = workspace.path / LOG
    if progress.logbook is not None and not (
        log.exists() and log.stat().st_size >= progress.logbook.rows * ROW.itemsize
    ):
        lost.append(log)
    return next(filter(None, lost), None)
