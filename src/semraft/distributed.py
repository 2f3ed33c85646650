"""Training in several processes: joining them, exchanging values, and agreeing on the step to stop at.

Endings that can be foreseen are agreed on: a request to stop, a batch that can't be read, numbers that are
not finite (`training.step.agreed_ending`, one exchange in every step), and work that fails in one process
(`by_all`). A process that is killed agrees on nothing: the next exchange with it fails
(`lost_processes_named`), or torchrun ends the others.
"""

import os
from collections.abc import Iterator
from contextlib import contextmanager, suppress
from dataclasses import dataclass
from datetime import timedelta
from enum import IntEnum
from pathlib import Path
from typing import Any, TypeVar

import torch
import torch.distributed
from jaxtyping import Float
from torch import Tensor

Item = TypeVar("Item")

STEP_WAIT = timedelta(minutes=10)
"""Time limit of an exchange in a step: a process that comes later than that is taken for lost."""
PATIENCE = timedelta(hours=1)
"""The same where processes validate, or wait while the first one writes. One that has ended is noticed at
once."""
LAUNCH = "srun --ntasks-per-node=1 torchrun ..., as docs/slurm.md has it"


@dataclass(frozen=True, slots=True)
class Processes:
    """The place of this process among those that train together."""

    rank: int = 0
    count: int = 1
    patient: torch.distributed.ProcessGroup | None = None
    """All of them, exchanging tensors of the CPU, with PATIENCE. None: alone."""

    @property
    def is_main(self) -> bool:
        """Whether this process writes the run's files."""
        return self.rank == 0

    leads = is_main  # Name of release 0.1.0.


def join_processes(device: torch.device) -> Processes:
    """Joins the processes that torchrun has started, each on its own `device`; alone without torchrun.

    Refuses a command that SLURM has started several times, and a type of device that processes can't share.
    """
    # SLURM_NTASKS describes the allocation: a batch script runs once, whatever that number is.
    tasks = int(os.environ.get("SLURM_STEP_NUM_TASKS", "1"))
    if "RANK" not in os.environ:
        if tasks > 1:
            raise ValueError(
                f"this is a job of {tasks} SLURM tasks, and torchrun is to start the processes of a run: "
                f"{LAUNCH}; or train on one device with srun --nodes=1 --ntasks=1"
            )
        return Processes()
    nodes = int(os.environ.get("GROUP_WORLD_SIZE", "1"))
    if tasks > nodes:
        raise ValueError(
            f"srun has started torchrun {tasks} times, which is to train on {nodes} nodes: {LAUNCH}"
        )
    backend = torch.distributed.get_default_backend_for_device(device.type)
    if device.type != "cpu" and backend == "gloo":
        raise ValueError(f"several processes can't train on {device.type}: start one, or take --device cpu")
    torch.distributed.init_process_group(
        backend, timeout=STEP_WAIT, device_id=None if device.type == "cpu" else device
    )
    patient = torch.distributed.new_group(backend="gloo", timeout=PATIENCE)
    return Processes(int(os.environ["RANK"]), int(os.environ["WORLD_SIZE"]), patient)


def leave_processes(processes: Processes) -> None:
    """Leaves the process group, if there still is one, when all do.

    A process that ends while a thread of gloo's still holds a tensor of the last exchange is aborted (pytorch
    pull request 179291); the others' arrival, with no tensor in it, comes after that.
    """
    if torch.distributed.is_initialized():
        torch.distributed.barrier(processes.patient)
        torch.distributed.destroy_process_group()


def process_count() -> int:
    """Number of processes that train together; 1 without a process group."""
    return torch.distributed.get_world_size() if torch.distributed.is_initialized() else 1


def mean_over_processes(value: Float[Tensor, "*shape"]) -> Float[Tensor, "*shape"]:
    """The mean of a tensor over all processes, without gradient."""
    value = value.detach()
    if process_count() == 1:
        return value
    total = value.clone()
    torch.distributed.all_reduce(total)
    return total / process_count()


def largest_over_processes(
    value: Float[Tensor, ""], group: torch.distributed.ProcessGroup | None = None
) -> Float[Tensor, ""]:
    """The largest value over the processes of `group`, or over all."""
    if process_count() == 1:
        return value
    largest = value.clone()
    torch.distributed.all_reduce(largest, torch.distributed.ReduceOp.MAX, group)
    return largest


def all_gather_objects(own: Item, group: torch.distributed.ProcessGroup | None = None) -> list[Item]:
    """The items of all processes in the order of their ranks, exchanged by `group` or by all."""
    if process_count() == 1:
        return [own]
    everyone: list[Any] = [None] * process_count()
    torch.distributed.all_gather_object(everyone, own, group)
    return everyone


class TrainingStopped(RuntimeError):
    """The end of a training before its last step; the message has the reason and the way on."""


class TrainingFailed(TrainingStopped):
    """The end of a run that went wrong: what it has learnt since its last checkpoint is not kept."""


class OutOfTime(TrainingStopped):
    """The end of a session because its time is up; the training is to be resumed."""


class StopReason(IntEnum):
    """The reason to end a training at a step; of several processes the gravest, the largest, counts."""

    NONE = 0
    ASKED = 1
    """By a signal: the step is saved."""
    LATE = 2
    """The minutes of the session are over: the step is saved."""
    UNREADABLE = 3
    """The next batch can't be read."""
    NOT_FINITE = 4
    """Loss or gradient: the weights are not moved."""


@contextmanager
def joined_processes(device: torch.device, run: Path) -> Iterator[Processes]:
    """The processes that train a run together, on `device` here; left when the work is done or stopped.

    Another process that was lost, or never came, is a TrainingStopped.
    """
    try:
        processes = join_processes(device)
    except RuntimeError as error:
        if not _is_of_an_exchange(error):
            raise
        raise TrainingStopped(
            "the processes of this run did not come together "
            f"({str(error).partition(chr(10))[0]}): start them all again"
        ) from error
    with lost_processes_named(processes, run):
        try:
            yield processes
        except TrainingStopped:  # In every process.
            leave_processes(processes)
            raise
        leave_processes(processes)


@contextmanager
def by_all(processes: Processes) -> Iterator[None]:
    """Work that has failed for all processes when it has failed in one of them.

    That one raises its own error, the others TrainingStopped. Those that are done wait for the others, for an
    hour at most: the first process alone may work. Inside, processes must not exchange anything: who failed
    would not take part in it.
    """
    try:
        yield
    except Exception:
        with suppress(RuntimeError):  # Others are lost: what happened here is told all the same.
            _has_failed(processes, True)
            leave_processes(processes)
        raise
    if _has_failed(processes, False):
        raise TrainingStopped("another process can't go on and says why: this one ends with it")


def _has_failed(processes: Processes, here: bool) -> bool:
    """Whether work has failed in any process. All come here, in their own time."""
    return bool(largest_over_processes(torch.tensor(float(here)), processes.patient))


@contextmanager
def lost_processes_named(processes: Processes, run: Path) -> Iterator[None]:
    """Turns the failure of an exchange, with a process that was killed or failed, into a TrainingStopped."""
    try:
        yield
    except RuntimeError as error:
        if processes.count == 1 or not _is_of_an_exchange(error):
            raise
        raise TrainingStopped(
            f"process {processes.rank} of {processes.count} has lost another, which was killed or failed: "
            f"go on with `semraft train --resume {run}`"
        ) from error


def _is_of_an_exchange(error: RuntimeError) -> bool:
    """Whether processes could not reach each other; gloo's errors have no class of their own."""
    return isinstance(error, torch.distributed.DistError) or "gloo" in str(error).lower()


# Names of release 0.1.0.
Ending = StopReason
WentWrong = TrainingFailed
gathered = all_gather_objects
