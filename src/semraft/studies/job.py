"""The jobs of a study. Each job runs `semraft train` in a subprocess, with one configuration and run folder.

The training process holds a file lock, which keeps two processes from writing to the same folder. The holder
may belong to another machine, or to a study that was killed.
"""

import json
import os
import signal
import sys
import time
from collections.abc import Callable, Iterator, Mapping, Sequence
from contextlib import contextmanager, nullcontext, suppress
from dataclasses import dataclass
from pathlib import Path
from typing import IO, Literal, TypedDict

from semraft.config import RunConfig, load_config
from semraft.config.resumable import settings_of
from semraft.runs.checkpoints import BEST, CHECKPOINTS, LAST, checkpoint_name
from semraft.runs.device_log import DEVICE_LOG
from semraft.runs.directory import CONFIG, INTERRUPTED, METRICS, PAIRS, clear_records, has_results
from semraft.runs.lock import LOCK, lock_run
from semraft.runs.schema import MetricsLine
from semraft.runs.study_layout import JOBS, RUNS, run_name
from semraft.storage.atomic import write_text
from semraft.storage.records import lines_of
from semraft.system.engine.worker import GRACE_S
from semraft.system.files import remove_file, when_closed
from semraft.system.locks import NO_LOCKS, lock_file, take_inheritable
from semraft.system.notices import flag_of
from semraft.system.processes import ProcessGroup
from semraft.system.quoting import shell_command
from semraft.training.records.resuming import has_finished

STOPPED = -signal.SIGTERM
"""The exit code of a job that did not start because the study was stopped."""
TAKEN = -1000
"""The result of a job whose lock another process holds. No process has this exit code."""
LAUNCHED = (
    *("RANK", "WORLD_SIZE", "LOCAL_RANK"),
    *("SLURM_NTASKS", "SLURM_STEP_NUM_TASKS", "SLURM_PROCID", "SLURM_LOCALID"),
)
"""Environment variables that mark a process as one of several. A job without a launcher is a single process
and does not inherit them."""


@dataclass(frozen=True, kw_only=True, slots=True)
class Job:
    """One run of a study, with the paths of its files."""

    study: Path
    variant: str
    seed: int
    steps: int
    """The number of training steps. A job with 0 steps only scores the initial weights."""
    start: Path | None = None
    """The checkpoint with the initial weights, if the study has a `start`."""
    plugins: tuple[str, ...] = ()
    """The values of `--plugin` for the training command."""
    micro_batch: int = 0
    """The micro-batch size to resume with. With 0, a run keeps the size that it has recorded."""
    data_root: str = ""
    """The data folder to resume with, which differs from the recorded one if the study has moved."""
    settings: tuple[tuple[str, object], ...] = ()
    """The values of the other RESUMABLE_FIELDS to resume with."""
    precision: str = ""
    """The precision that `auto` meant for the study's first run, which a new run keeps on any device."""
    _weights_file: str = ""
    """The file that holds the initial weights now, if the configuration names another one."""
    _has_safe_path: bool = False
    """Whether the job imports nothing from the working directory, because the study's process does not."""
    is_partial: bool = False
    """Whether the job ends after `steps`, although its configuration plans more."""
    start_step: int = 0
    """The step after which the run enters its schedule."""

    @property
    def name(self) -> str:
        """The name of the run: VARIANT-seedK."""
        return run_name(self.variant, self.seed)

    @property
    def run(self) -> Path:
        """The run directory."""
        return self.study / RUNS / self.name

    @property
    def config(self) -> Path:
        """The configuration file that the run starts from."""
        return self.study / JOBS / f"{self.name}.json"

    @property
    def log(self) -> Path:
        """The log file, which collects the output of every attempt."""
        return self.study / JOBS / f"{self.name}.log"

    @property
    def lock(self) -> Path:
        """The file that is locked while a process writes to the run directory."""
        return self.study / JOBS / f"{self.name}.lock"

    @property
    def attempt(self) -> Path:
        """The file with the `Attempt` that was started last."""
        return self.study / JOBS / f"{self.name}.state"

    @property
    def last_checkpoint(self) -> Path:
        """The checkpoint that the run resumes from."""
        return self.run / LAST


class Attempt(TypedDict):
    """How the last process of a job ended. It counts as stopped until it has ended."""

    state: Literal["done", "failed", "stopped"]
    error: str


def device_log_of(job: Job) -> Path:
    """Return the file with the `DeviceFacts` of a job's last attempt."""
    return job.study / JOBS / f"{job.name}.device"


def is_done(job: Job) -> bool:
    """Return whether a job's run has completed its last step and its validation."""
    try:
        return has_finished(job.run, job.steps)
    except FileNotFoundError:  # Another process is clearing the run to start it again.
        return False


def last_step(job: Job) -> int:
    """Return the last step that a job has logged, or 0 if it has logged none."""
    path = job.run / METRICS
    records = []
    # A run that resumes replaces the file, and one that starts again removes it.
    with suppress(FileNotFoundError), when_closed(lambda: open(path, "rb")) as file:
        file.seek(max(0, file.seek(0, os.SEEK_END) - 65536))  # A validation line has a few kilobytes.
        # A line that is still being written, or was cut by the seek, is ignored.
        records = lines_of(path, file.read(), MetricsLine).records
    return records[-1]["step"] if records else 0


def is_running(job: Job) -> bool:
    """Return whether a training process holds the job's lock."""
    if not job.lock.exists():
        return False
    if not os.access(job.lock, os.W_OK):  # The study is someone else's.
        with open(job.lock, "rb") as file:
            try:
                lock_file(file, wait=False)
            except BlockingIOError:
                return True
        return False
    with if_idle(job) as is_idle:
        return not is_idle


@contextmanager
def if_idle(job: Job) -> Iterator[bool]:
    """Yield whether a job is not running. In that case, nobody can start it during the `with` block."""
    job.lock.parent.mkdir(parents=True, exist_ok=True)
    lock = _take_lock(job)
    with lock or nullcontext():
        yield lock is not None


def last_error(job: Job) -> str:
    """Return the error message of a job's last attempt, or else the last line that it printed."""
    text = job.log.read_text(encoding="utf-8", errors="replace") if job.log.exists() else ""
    text = text.rpartition("\n$ ")[2].partition("\n")[2]  # Drop earlier attempts and the command line.
    lines = [line.strip() for line in text.replace("\r", "\n").splitlines() if line.strip()]
    errors = [line for line in lines if line.startswith("semraft")]
    return (errors or lines or ["nothing"])[-1]


def training_command(job: Job) -> list[str]:
    """Return the command that starts a job's run, or resumes it if it has results."""
    semraft = [sys.executable, module_flag(job), "semraft", "train"]
    plugins = [word for name in job.plugins for word in ("--plugin", name)]
    end = ["--stop-after", str(job.steps)] if job.is_partial else []
    if job.steps and has_results(job.run):
        return [*semraft, "--resume", str(job.run), *_own_options(job, job.run / CONFIG), *plugins, *end]
    weights = job.start or job._weights_file
    options = ["--model.weights", str(weights)] if weights else []
    options += ["--precision", job.precision] if job.precision else []
    if job.config.exists():  # A command with another device or data folder may have written it.
        options += _own_options(job, job.config)
    mode = end if job.steps else ["--validate-only"]
    return [*semraft, "--from", str(job.config), "--output", str(job.run), *options, *plugins, *mode]


def module_flag(job: Job) -> str:
    """Return the option with which Python runs a module for a job."""
    return "-Pm" if job._has_safe_path else "-m"


def _own_options(job: Job, config: Path) -> list[str]:
    """Return the options for what a job asks of its run beyond a configuration file."""
    # If the file is missing, the command reports that.
    recorded = settings_of(load_config(config) if config.exists() else RunConfig())
    wanted = dict(job.settings)
    wanted["optim.micro_batch"] = job.micro_batch or recorded["optim.micro_batch"]
    wanted["data.root"] = job.data_root or recorded["data.root"]
    options = []
    for name, value in wanted.items():
        if value != recorded[name]:
            options += [flag_of(name), str(value)]
    if job.steps > recorded["optim.steps"] and config != job.config:
        options += ["--extend", str(job.steps - recorded["optim.steps"])]
    return options


def clear_initial_scores(run: Path) -> None:
    """Remove the files of a run that only scored initial weights. It has trained nothing."""
    for path in (
        run / LAST,
        run / BEST,
        run / CHECKPOINTS / checkpoint_name(0),
        *run.glob(f"{PAIRS}/*/*.npz"),
    ):
        remove_file(path)
    clear_records(run)


def clear_empty_run(run: Path) -> None:
    """Remove the records of a run that ended before its first checkpoint, so that it starts again.

    Raises:
        ValueError: A process outside the study is training the run.
    """
    if (run / CONFIG).exists() and not has_results(run):
        with lock_run(run) if (run / LOCK).exists() else nullcontext():
            clear_records(run)


def run_job(
    job: Job,
    *,
    environment: Mapping[str, str],
    directory: Path,
    launcher: Sequence[str] = (),
    stopped: Callable[[], bool] = lambda: False,
) -> int:
    """Start or resume a job and wait until it ends.

    Args:
        environment: Environment variables to add for the training process.
        directory: The working directory, against which relative paths in the configuration are resolved.
        launcher: A command to put in front of the training command, such as torchrun or srun.
        stopped: A function that is polled several times per second. When it returns True, the run saves a
            checkpoint and stops.

    Returns:
        0 if the job is finished, TAKEN if another process holds its lock, and otherwise a nonzero exit code.
    """
    if (lock := _take_lock(job)) is None:
        return STOPPED if stopped() else TAKEN
    with lock:
        if is_done(job):
            return 0
        if stopped():
            return STOPPED
        if not job.steps:
            clear_initial_scores(job.run)
        else:
            clear_empty_run(job.run)
        remove_file(device_log_of(job))
        remove_file(job.run / INTERRUPTED)
        write_text(job.attempt, json.dumps(Attempt(state="stopped", error="")))
        command = [*launcher, *training_command(job)]
        inherited = {name: value for name, value in os.environ.items() if launcher or name not in LAUNCHED}
        job_variables = {"PYTHONIOENCODING": "utf-8:backslashreplace", DEVICE_LOG: str(device_log_of(job))}
        with when_closed(lambda: open(job.log, "ab", buffering=0)) as log:
            # The output of a killed attempt may end without a newline, for example in a progress bar.
            log.write(f"\n$ {shell_command(*command)}\n".encode(errors="backslashreplace"))
            group = ProcessGroup(
                [
                    sys.executable,
                    module_flag(job),
                    "semraft.studies.exit_with_parent",
                    str(os.getpid()),
                    *command,
                ],
                directory=directory,
                environment={**inherited, **job_variables, **environment},
                log=log,
                lock=lock,
            )
        try:
            while group.is_running() and not stopped():
                time.sleep(0.1)
        finally:
            code = group.end(GRACE_S)
        if is_done(job):
            attempt = Attempt(state="done", error="")
        elif stopped() or (job.run / INTERRUPTED).exists():
            attempt = Attempt(state="stopped", error="")
        else:
            attempt = Attempt(state="failed", error=last_error(job))
        with suppress(OSError):  # On a full disk, the run's own error matters more.
            write_text(job.attempt, json.dumps(attempt))
        return 0 if attempt["state"] == "done" else code or 1


def _take_lock(job: Job) -> IO[bytes] | None:
    """Lock a job, or return None if another process holds the lock."""
    try:
        return take_inheritable(job.lock)
    except OSError as error:
        if error.errno not in NO_LOCKS:
            raise
        raise ValueError(
            f"{job.lock}: this file system has no locks (NFS without lockd, Lustre without -o flock): put "
            f"the study on a different file system"
        ) from error
