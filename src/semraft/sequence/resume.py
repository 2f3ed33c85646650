"""What a job keeps on disk in order to resume, and what keeps its results apart from those of other jobs."""

import hashlib
import inspect
import os
import shutil
import time
from collections.abc import Callable, Iterable
from contextlib import ExitStack, suppress
from dataclasses import dataclass, field
from pathlib import Path
from typing import Any, NamedTuple

import msgspec
import numpy as np

from semraft.inference.loading import fingerprint_of
from semraft.models.network import FlowNetwork
from semraft.notices import inform
from semraft.sequence.overlay import OverlayState
from semraft.sequence.steps import StepsState
from semraft.sequence.trajectory import Waypoint
from semraft.storage.atomic import append_line, write_bytes
from semraft.storage.locks import NO_LOCKS, lock_file
from semraft.storage.output_folder import RECORD, OutputFolder, WrittenFile
from semraft.storage.records import read_lines

JOBS = ".semraft-jobs"
"""The folder that has a subfolder for each job, in the output folder or next to the overlay."""
EARLIER = ".semraft-earlier"
"""The subfolder to which the results of an earlier job on the same frames are moved."""
SAVE_RATIO, MAX_UNSAVED_S = 30, 10.0
"""The progress is saved after this multiple of the time that saving takes, or after this many seconds."""


class JobKey(NamedTuple):
    """Three digests that identify a job."""

    input: str
    """Where the input is."""
    settings: str
    """All that changes the flow: the content of the input, the weights, the objects and the options."""
    outputs: str
    """The range of frames, and the files to write."""


class JobFile(WrittenFile, total=False):
    """A line of `RECORD`. Earlier releases and `semraft label` write only the name of the file."""

    job: str
    pair: int


@dataclass(frozen=True)
class Progress:
    """The state of a job after its first `done` pairs."""

    done: int = 0
    sequence: int = -1
    """The index of the first pair of the present sequence."""
    counts: dict[str, int] = field(default_factory=dict)
    """The number of pairs with each outcome."""
    examples: dict[str, tuple[str, ...]] = field(default_factory=dict)
    """The names of the first pairs with each outcome."""
    table_bytes: dict[str, int] = field(default_factory=dict)
    overlay: OverlayState | None = None
    steps: StepsState | None = None
    report: dict[str, Any] | None = None
    """What a finished job has found out about its input."""
    overlay_digest: str = ""
    path: Waypoint = field(default_factory=Waypoint)


class Workspace(ExitStack):
    """The locked folder of a job, for its progress and for the files that it has not yet published.

    Raises:
        ValueError: Another process runs the same job.
    """

    def __init__(self, parent: Path, key: JobKey) -> None:
        super().__init__()
        self.key, self.path = key, parent / JOBS / "-".join(key)
        self._created = [folder for folder in self.path.parents if not folder.exists()]
        self.path.mkdir(parents=True, exist_ok=True)
        self._file, self._due_s = self.path / "progress.msgpack", 0.0
        lock = self.enter_context(open(self.path / "lock", "ab"))  # noqa: SIM115
        try:
            lock_file(lock, wait=False)
        except OSError as error:
            if error.errno not in NO_LOCKS:
                self.close()
                raise ValueError(f"the same command is already writing to {parent}: wait for it") from None

    def load(self) -> Progress:
        """Return the saved progress, or that of a new job."""
        try:
            return msgspec.msgpack.decode(self._file.read_bytes(), type=Progress, dec_hook=_to_array)
        except FileNotFoundError:
            return Progress()
        except (ValueError, TypeError) as error:
            inform(f"starting again, because {self._file} is corrupt: {error}")
            return Progress()

    def save(self, progress: Progress, only_if_due: bool = False) -> None:
        """Store the progress atomically."""
        if (started_s := time.monotonic()) >= self._due_s or not only_if_due:
            write_bytes(self._file, msgspec.msgpack.encode(progress, enc_hook=_from_array))
            ended_s = time.monotonic()
            self._due_s = ended_s + min(SAVE_RATIO * (ended_s - started_s), MAX_UNSAVED_S)

    def remove_superseded(self) -> None:
        """Remove the folders of the jobs that had the same input and other settings."""
        for other in self.path.parent.glob(f"{self.key.input}-*"):
            if other.name.split("-")[1] != self.key.settings:
                shutil.rmtree(other, ignore_errors=True)

    def clear(self) -> None:
        """Remove everything but the progress."""
        for path in self.path.iterdir():
            if path.name not in (self._file.name, "lock"):
                path.unlink()

    def remove(self) -> None:
        """Remove the folder, and those that were created for it and are empty."""
        self.close()
        shutil.rmtree(self.path, ignore_errors=True)
        for folder in (self.path.parent, *self._created):
            with suppress(OSError):
                folder.rmdir()


class JobFolder(OutputFolder):
    """An output folder whose record names the job that wrote each file."""

    def __init__(self, path: Path, key: JobKey) -> None:
        lines: list[JobFile] = read_lines(path / RECORD, JobFile).records
        self.key, self.job = key, "-".join(key)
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

    def set_aside(self, belongs_to_input: Callable[[str], bool]) -> None:
        """Move this input's files to `EARLIER` if they were written with other settings or other content."""
        for file, job in self._jobs.items():
            source, _, rest = job.partition("-")
            is_stale = not rest.startswith(self.key.settings)
            is_stale &= source == self.key.input or belongs_to_input(file)
            is_inside = not Path(file).is_absolute() and ".." not in Path(file).parts
            if is_stale and is_inside and (self.path / file).is_file():
                (self.path / EARLIER / file).parent.mkdir(parents=True, exist_ok=True)
                shutil.move(self.path / file, self.path / EARLIER / file)
                self._set_aside.add(file)
        if self._set_aside:
            inform(f"replacing the results in {self.path} that came from other settings or other frames")

    def claim_for(self, file: str, pair: int) -> Path:
        """Register a file of a pair as `claim` does, and delete the earlier file that it replaces."""
        if self._jobs.get(file) != self.job:
            self.require_own(file)
            append_line(self.path / RECORD, JobFile(file=file, job=self.job, pair=pair))
            self._jobs[file] = self.job
            self.own.add(file)
        (self.path / EARLIER / file).unlink(missing_ok=True)
        self._set_aside.discard(file)
        return self.claim(file)

    def finish(self) -> list[str]:
        """Return a notice about the earlier files that were not replaced, if there are any."""
        for folder, _, _ in os.walk(self.path / EARLIER, topdown=False):
            with suppress(OSError):
                os.rmdir(folder)
        if not self._set_aside:
            return []
        return [
            f"moved {len(self._set_aside)} files that came from other settings or other frames, such as "
            f"{min(self._set_aside)}, to {self.path / EARLIER}"
        ]


def digest(*values: object) -> str:
    """Return a short hash of plain values, dataclasses, paths and arrays."""
    return hashlib.sha256(msgspec.msgpack.encode(values, enc_hook=_from_array)).hexdigest()[:16]


def digest_files(paths: Iterable[Path]) -> str:
    """Return a hash of the contents of files. A file that cannot be read counts as empty."""
    total = hashlib.sha256()
    for path in paths:
        with suppress(OSError), path.open("rb") as file:
            total.update(hashlib.file_digest(file, "sha256").digest())
        total.update(b"/")
    return total.hexdigest()[:16]


def digest_network(network: FlowNetwork) -> str:
    """Return a hash of a network's weights, of its modules' plain attributes and of their source files."""
    attributes, sources = [], set()
    for module in network.modules():
        plain = {name: value for name, value in vars(module).items() if isinstance(value, str | int | float)}
        attributes.append(repr(plain | {"training": False, "source": ""}))
        with suppress(TypeError, OSError):  # A class that was typed into a console has no file.
            sources.add(Path(inspect.getfile(type(module))))
    return digest(fingerprint_of(network), attributes, digest_files(sorted(sources)))


def _from_array(value: object) -> object:
    """Convert what MessagePack does not have to what it has."""
    if isinstance(value, np.ndarray):
        return value.dtype.str, value.shape, value.tobytes()
    return value.item() if isinstance(value, np.generic) else os.fsencode(str(value))


def _to_array(kind: type, stored: Any) -> np.ndarray:
    dtype, shape, content = stored
    return np.frombuffer(content, dtype).reshape(shape).copy()
