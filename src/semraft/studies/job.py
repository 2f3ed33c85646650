"""The jobs of a study. Each job runs `semraft train` in a subprocess, with one configuration and run folder.

The training process holds a file lock, which keeps two processes from writing to the same folder. A study
waits for a job that a killed study or another machine has left running.
"""

import os
import shutil
import signal
import subprocess
import sys
import time
from collections.abc import Callable, Mapping, Sequence
from dataclasses import dataclass
from pathlib import Path
from typing import IO

from semraft.analysis.study_file import RUNS
from semraft.engine.tasks import Slot
from semraft.engine.worker import GRACE_S
from semraft.runs.directory import CHECKPOINTS, CONFIG, METRICS, is_same_file
from semraft.runs.schema import MetricsLine
from semraft.storage.locks import lock_file
from semraft.storage.records import lines_of
from semraft.studies.study import JOBS
from semraft.system.quoting import shell_command

STOPPED = -signal.SIGTERM
"""The exit code of a job that did not start because the study was stopped."""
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

    @property
    def name(self) -> str:
        """The name of the run: VARIANT-seedK."""
        return f"{self.variant}-seed{self.seed}"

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
    def last_checkpoint(self) -> Path:
        """The checkpoint that the run resumes from."""
        return self.run / CHECKPOINTS / "last.pt"

    def execute(self, slot: Slot) -> int:
        """Do what `run_job` does, as a task of an engine."""
        return run_job(
            self,
            environment=slot.environment,
            directory=slot.directory,
            launcher=slot.launcher,
            stopped=slot.is_stopped,
        )


def is_done(job: Job) -> bool:
    """Return whether a job is finished, which means that last.pt is the checkpoint of its final step.

    A run writes last.pt after all its other files.
    """
    final = job.last_checkpoint.with_name(f"step-{job.steps:06d}.pt")
    return final.exists() and job.last_checkpoint.exists() and is_same_file(final, job.last_checkpoint)


def last_step(job: Job) -> int:
    """Return the last step that a job has logged, or 0 if it has logged none."""
    path = job.run / METRICS
    if not path.exists():
        return 0
    with open(path, "rb") as file:
        file.seek(max(0, path.stat().st_size - 65536))  # A validation line has a few kilobytes.
        # A line that is still being written, or was cut by the seek, is ignored.
        records = lines_of(path, file.read(), MetricsLine).records
    return records[-1]["step"] if records else 0


def is_running(job: Job) -> bool:
    """Return whether a training process holds the job's lock."""
    if not job.lock.exists():
        return False
    with open(job.lock, "a") as lock:
        return not _take(lock)


def complaint(job: Job) -> str:
    """Return the error message of a job's last attempt, or else the last line that it printed."""
    text = job.log.read_text(errors="replace") if job.log.exists() else ""
    text = text.rpartition("\n$ ")[2].partition("\n")[2]  # Drop earlier attempts and the command line.
    lines = [line.strip() for line in text.replace("\r", "\n").splitlines() if line.strip()]
    said = [line for line in lines if line.startswith("semraft")]
    return (said or lines or ["nothing"])[-1]


def training_command(job: Job) -> list[str]:
    """Return the command that starts a job's run, or resumes it if it has a checkpoint."""
    semraft = [sys.executable, "-m", "semraft", "train"]
    plugins = [word for name in job.plugins for word in ("--plugin", name)]
    if job.last_checkpoint.exists():
        machine = ["--optim.micro-batch", str(job.micro_batch)] if job.micro_batch else []
        return [*semraft, "--resume", str(job.run), *machine, *plugins]
    weights = ["--model.weights", str(job.start)] if job.start else []
    mode = [] if job.steps else ["--validate-only"]
    return [*semraft, "--from", str(job.config), "--output", str(job.run), *weights, *plugins, *mode]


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
        0 if the job is finished, and otherwise a nonzero exit code.
    """
    with open(job.lock, "a") as lock:
        while not _take(lock):
            if stopped():
                return STOPPED
            time.sleep(0.2)
        if is_done(job):
            return 0
        if stopped():
            return STOPPED
        if not (job.steps and job.last_checkpoint.exists()) and (job.run / CONFIG).exists():
            shutil.rmtree(job.run)  # The run was killed before its first checkpoint, so it starts again.
        command = [*launcher, *training_command(job)]
        inherited = {name: value for name, value in os.environ.items() if launcher or name not in LAUNCHED}
        with open(job.log, "a") as log:
            # The output of a killed attempt may end without a newline, for example in a progress bar.
            print(f"\n$ {shell_command(*command)}", file=log, flush=True)
            process = subprocess.Popen(
                [sys.executable, "-m", "semraft.studies.exit_with_parent", str(os.getpid()), *command],
                stdin=subprocess.DEVNULL,
                stdout=log,
                stderr=log,
                cwd=directory,
                env={**inherited, **environment},
                pass_fds=[lock.fileno()],  # The lock is held until the last writing process exits.
                start_new_session=True,  # Ctrl-C in a terminal must reach only the study.
            )
        try:
            while process.poll() is None and not stopped():
                time.sleep(0.1)
        finally:
            process.terminate()  # The run gets GRACE_S to save a checkpoint.
            try:
                process.wait(GRACE_S)
            except subprocess.TimeoutExpired:
                os.killpg(process.pid, signal.SIGKILL)
                process.wait()
        return 0 if is_done(job) else process.returncode or 1


def _take(lock: IO[str]) -> bool:
    """Try to lock a file, and return False if another process holds the lock."""
    try:
        lock_file(lock, wait=False)
    except BlockingIOError:
        return False
    except OSError as error:
        raise ValueError(
            f"{lock.name}: this file system has no locks (NFS without lockd, Lustre without -o flock): put "
            f"the study on a different file system"
        ) from error
    return True
