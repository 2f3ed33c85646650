"""The jobs that one command has yet to finish, while other commands and failing GPUs interfere.

- A job that another process has locked gives up its slot, and is queued again once the lock is free.
- A GPU that fails its trial is retired, because the trial does not depend on the run. Each cause is
  reported once, however many GPUs and runs it affects.
- An error of the device during a run may be the fault of either, so only this run avoids that GPU. A batch
  that is too large thus fails once on each GPU, and retires none.
"""

import re
import signal
from collections.abc import Sequence
from concurrent.futures import FIRST_COMPLETED, Future, wait
from dataclasses import fields, replace
from time import sleep

from semraft.runs.device_log import read_device_log
from semraft.studies.hardware import gpu_index
from semraft.studies.job import STOPPED, TAKEN, Job, device_log_of, is_running, last_error, run_job
from semraft.system.engine.tasks import NoSlotLeft, Slot, SlotFailed, SlotUnsuitable, Submit
from semraft.system.notices import inform, warn

DEVICE_FAILED = TAKEN - 1
"""The result of a job whose device has failed, if Ray or a launcher chooses the devices."""
CRASHES = {128 + number: number.name for number in (signal.SIGSEGV, signal.SIGABRT)}
"""The signal for each exit code with which a faulty GPU can end a process before it reports anything."""
NO_GPU = "no GPU works"
"""The error of a job that found no usable device. A warning has given the cause."""
_GPU_NAME = re.compile(r"GPU [^\s:]+")


class QueuedJob(Job):
    """A job as the task of an engine. It does not take the blame for its GPU."""

    def execute(self, slot: Slot) -> int:
        """Return the result of `run_job`, or DEVICE_FAILED.

        Raises:
            SlotFailed: The slot's GPU has failed its trial.
            SlotUnsuitable: The slot's GPU has failed during the run.
        """
        settings = dict(self.settings)
        if slot.gpu and gpu_index(str(settings.get("device"))) is not None:
            settings["device"] = "cuda"  # The process sees only its slot's GPU.
        code = run_job(
            replace(self, settings=tuple(settings.items())),
            environment=slot.environment,
            directory=slot.directory,
            launcher=slot.launcher,
            stopped=slot.is_stopped,
        )
        if code in (0, TAKEN, STOPPED):
            return code
        facts = read_device_log(device_log_of(self))
        reason = facts.get("unusable") or facts.get("failure")
        if not reason and code in CRASHES:
            reason = f"the process was ended by {CRASHES[code]}"
        if not reason:
            return code
        if slot.gpu:
            error = SlotFailed if "unusable" in facts else SlotUnsuitable
            raise error(_with_gpu(reason, slot.gpu))
        if slot.launcher or slot.worker is None:
            return DEVICE_FAILED
        if "unusable" in facts:  # nvidia-smi lists no GPU if its driver is missing or broken.
            raise SlotFailed(reason)
        return code


def _with_gpu(reason: str, gpu: str) -> str:
    """Name a GPU as its machine does. To the process that sees only this one, it is the first."""
    named, count = re.subn(r"\b(cuda:|GPU )0\b", f"GPU {gpu}", reason)
    return named if count else f"GPU {gpu}: {reason}"


def _cause_of(fault: str) -> str:
    return _GPU_NAME.sub("", fault)


def _failed_trial(job: Job) -> str:
    """Return why the device of a job's last attempt has failed its trial, or "" if it has passed."""
    return read_device_log(device_log_of(job)).get("unusable", "")


class JobQueue:
    """Submits each job until it has finished or failed for good."""

    def __init__(self, jobs: Sequence[Job], submit: Submit) -> None:
        self._submit = submit
        self._tasks = {
            job: QueuedJob(**{field.name: getattr(job, field.name) for field in fields(Job)}) for job in jobs
        }
        self._futures: dict[Future[int], Job] = {}
        self._taken: list[Job] = []
        self._postponed: list[Job] = []
        """The jobs that got DEVICE_FAILED. They wait until a finished run has freed a device that works."""
        self._failures: dict[Job, str] = {}
        self._reported_faults: set[str] = set()
        self._has_announced_wait = False
        self._queue(jobs)

    def has_jobs(self) -> bool:
        """Return whether any job has not ended yet."""
        return bool(self._futures or self._taken)

    def advance(self, timeout_s: float) -> dict[Job, str]:
        """Wait for a change. Return the jobs that have ended, each with its error or an empty string."""
        if self._futures:
            wait(self._futures, timeout_s, FIRST_COMPLETED)
        else:
            self._announce_wait()
            sleep(timeout_s)
        self._queue([job for job in self._taken if not is_running(job)])
        ended = {}
        for future in [future for future in self._futures if future.done()]:
            job = self._futures.pop(future)
            if (error := self._conclude(job, future)) is not None:
                ended[job] = error
        if "" in ended.values():
            self._queue(self._postponed)
        if not self.has_jobs():
            ended |= {job: NO_GPU if _failed_trial(job) else last_error(job) for job in self._postponed}
        return ended

    def _queue(self, jobs: Sequence[Job]) -> None:
        self._futures |= {self._submit(self._tasks[job]): job for job in jobs}
        self._taken = [job for job in self._taken if job not in jobs]
        self._postponed = [job for job in self._postponed if job not in jobs]

    def _conclude(self, job: Job, future: Future[int]) -> str | None:
        """Return the error of a job that has ended or an empty string, or None if the job goes on."""
        error = future.exception()
        if isinstance(error, SlotFailed):
            self._report_fault(str(error), "the study gives it no further run")
            self._queue([job, *self._taken])  # Without any GPU, there is no point in waiting for a lock.
        elif isinstance(error, SlotUnsuitable):
            warn(f"{job.name} needs another GPU: {error}")
            self._failures[job] = str(error)
            self._queue([job])
        elif isinstance(error, NoSlotLeft):
            return self._failures.get(job, NO_GPU)
        elif error:
            return f"{type(error).__name__}: {error}"
        elif future.result() == TAKEN:
            self._taken.append(job)
        elif future.result() == DEVICE_FAILED:
            if fault := _failed_trial(job):
                self._report_fault(fault, "the runs that get this GPU are repeated if another run finishes")
            else:
                warn(f"{job.name} is repeated if another run finishes: {last_error(job)}")
            self._postponed.append(job)
        else:
            return last_error(job) if future.result() else ""
        return None

    def _report_fault(self, fault: str, consequence: str) -> None:
        """Warn of a failed trial. A further GPU with a known cause is only named."""
        if fault in self._reported_faults:
            return
        gpu = _GPU_NAME.match(fault)
        if gpu and _cause_of(fault) in map(_cause_of, self._reported_faults):
            warn(f"{gpu[0]} has the same fault")
        else:
            warn(f"{fault}; {consequence}")
        self._reported_faults.add(fault)

    def _announce_wait(self) -> None:
        names = [job.name for job in self._taken if is_running(job)]
        if names and not self._has_announced_wait:
            inform(f"waiting for the runs that other processes are training: {', '.join(names)}")
            self._has_announced_wait = True
