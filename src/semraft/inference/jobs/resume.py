"""What a job keeps on disk in order to resume."""

import json
import shutil
import time
from contextlib import ExitStack, suppress
from dataclasses import dataclass, field
from pathlib import Path
from typing import Any

import msgspec
import numpy as np

from semraft.inference.jobs.identity import Description, JobKey
from semraft.inference.jobs.steps import StepsState
from semraft.inference.writers.class_comparison import ClassCounts
from semraft.inference.writers.logbook import LOG, Logbook
from semraft.inference.writers.overlay import OverlayState
from semraft.inference.writers.tables import MeanSpeed
from semraft.inference.writers.trajectory import Waypoint
from semraft.storage.atomic import write_bytes, write_text
from semraft.storage.digests import from_array
from semraft.system.files import remove_file
from semraft.system.locks import NO_LOCKS, is_held, lock_file
from semraft.system.notices import inform

JOBS = ".semraft-jobs"
"""The folder that has a subfolder for each job, in the output folder or next to the overlay."""
JOURNALS = "journals"
"""The start of the name of a folder in `JOBS` through which the processes of one call report to it."""
LOCK = "lock"
PROGRESS = "progress.msgpack"
SETTINGS = "settings.json"
MARKS = "marks.jsonl"
"""The outlines and the captions of each pair, which a job keeps if it stores its flow."""
SAVE_RATIO = 100
"""The progress is saved after this multiple of the time that saving takes."""
MAX_UNSAVED_S = 10.0
"""The progress is saved at least this often."""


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
    logbook: Logbook | None = None
    against_steps: StepsState | None = None
    difference_px: float | None = None
    """The mean distance to the flow of a second network, summed over the pairs."""
    class_counts: ClassCounts | None = None
    mean_speed: MeanSpeed = field(default_factory=MeanSpeed)
    overlay_scale: float | None = None
    """The option with which the pairs were drawn."""
    marks_bytes: int = 0
    page_video: str = ""
    """The file in the output folder that the page plays."""


class Workspace(ExitStack):
    """The locked folder of a job, for its progress and for the files that it has not yet published.

    Raises:
        ValueError: Another process runs the same job.
    """

    def __init__(self, parent: Path, key: JobKey) -> None:
        super().__init__()
        self.key = key
        self.path = parent / JOBS / "-".join(key)
        self._created = [folder for folder in self.path.parents if not folder.exists()]
        self.path.mkdir(parents=True, exist_ok=True)
        self._file = self.path / PROGRESS
        self._due_s = 0.0
        lock = self.enter_context(open(self.path / LOCK, "ab"))  # noqa: SIM115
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
            write_bytes(self._file, msgspec.msgpack.encode(progress, enc_hook=from_array))
            ended_s = time.monotonic()
            pause_s = SAVE_RATIO * (ended_s - started_s) if only_if_due else MAX_UNSAVED_S
            self._due_s = ended_s + min(pause_s, MAX_UNSAVED_S)

    def begin(self, description: Description) -> None:
        """Store the job's description, and remove the ended jobs that had this input and other settings."""
        write_description(self.path / SETTINGS, description)
        for other in self.list_others():
            if other.name.split("-")[1] != self.key.settings:
                shutil.rmtree(other, ignore_errors=True)

    def stage(self, file: str) -> Path:
        """Return the place where a file is written before it is moved to the output folder."""
        return self.path / f"staged{Path(file).suffix}"

    def list_others(self) -> list[Path]:
        """Return the folders of this input's other jobs that are known not to be running."""
        folders = self.path.parent.glob(f"{self.key.input}-*")
        return [folder for folder in folders if folder != self.path and is_held(folder / LOCK) is False]

    def clear(self) -> None:
        """Remove what only an unfinished job needs."""
        for path in self.path.iterdir():
            if path.name not in (LOCK, PROGRESS, SETTINGS, MARKS, LOG):
                remove_file(path)

    def remove(self) -> None:
        """Remove the folder, and those that were created for it and are empty."""
        self.close()
        remove_workspace(self.path)
        for folder in self._created:
            with suppress(OSError):
                folder.rmdir()


def adopt_moved(parent: Path, key: JobKey) -> JobKey:
    """Return the key under which the same job has begun while its input was in another place, or `key`."""
    saved = (parent / JOBS).glob(f"*-{key.settings}-{key.outputs}/{PROGRESS}")
    places = sorted(file.parent.name.partition("-")[0] for file in saved)
    return key._replace(input=places[0]) if places and key.input not in places else key


def remove_workspace(path: Path) -> None:
    """Remove the folder of a job, and `JOBS` if it is the last."""
    shutil.rmtree(path, ignore_errors=True)
    with suppress(OSError):
        path.parent.rmdir()


def remove_ended_journals(home: Path) -> None:
    """Remove the journals that killed calls have left."""
    for lock in (home / JOBS).glob(f"{JOURNALS}-*/{LOCK}"):
        if is_held(lock) is False:
            remove_workspace(lock.parent)


def write_description(path: Path, description: Description) -> None:
    """Write a job's description as JSON."""
    write_text(path, json.dumps(description, indent=2) + "\n")


def _to_array(kind: type, stored: Any) -> np.ndarray:
    dtype, shape, content = stored
    return np.frombuffer(content, dtype).reshape(shape).copy()
