"""Distributed training: joining the process group, exchanging values, and agreeing on when to stop.

The processes agree on every foreseeable reason to stop. Stop requests, unreadable batches and non-finite
values are exchanged once per step, and `by_all` handles work that fails in only one process. If a process is
killed, the next collective operation fails (`lost_processes_named`), or torchrun terminates the other
processes. A machine that falls silent is detected by TCP keepalive.
"""

import itertools
import os
from collections.abc import Iterator
from contextlib import contextmanager, nullcontext, suppress
from contextvars import ContextVar
from dataclasses import dataclass
from datetime import timedelta
from enum import IntEnum
from pathlib import Path
from typing import Any

import torch
import torch.distributed
from jaxtyping import Float
from torch import Tensor

from semraft.storage.pickles import accepts_old_pickles
from semraft.system.connections import probing_new_connections
from semraft.system.memory import keep_freed_memory as keep_freed_memory
from semraft.system.notices import option
from semraft.system.quoting import shell_command

STEP_WAIT = timedelta(minutes=10)
"""Timeout of the collective operations in a training step. A process that takes longer counts as lost."""
PATIENCE = timedelta(hours=1)
"""Timeout while the processes validate or wait for rank 0 to write files. A process that has exited is
detected immediately."""
LAUNCH = "srun --ntasks-per-node=1 torchrun ..., as shown in docs/clusters.md"
_joins = itertools.count()
_in_lockstep = ContextVar("in_lockstep", default=False)


@accepts_old_pickles
@dataclass(frozen=True, slots=True)
class Processes:
    """The rank of this process and the number of processes that train together."""

    rank: int = 0
    count: int = 1
    patient: torch.distributed.ProcessGroup | None = None
    """A gloo group of all processes for CPU tensors, with the timeout PATIENCE. None for a single process."""

    @property
    def is_main(self) -> bool:
        """Whether this process writes the run's files."""
        return self.rank == 0


def join_processes(device: torch.device) -> Processes:
    """Join the process group that torchrun has started, or run as a single process without torchrun.

    Raises:
        ValueError: If srun has started the command several times, the caller has a group of several
            processes, or the device type does not support distributed training.
    """
    # SLURM_NTASKS describes the allocation: a batch script runs once, whatever that number is.
    tasks = int(os.environ.get("SLURM_STEP_NUM_TASKS", "1"))
    if "RANK" not in os.environ:
        if tasks > 1:
            raise ValueError(
                f"this is a job of {tasks} SLURM tasks, but torchrun must start the processes of a run: use "
                f"{LAUNCH}, or train on one device with srun --nodes=1 --ntasks=1"
            )
        if process_count() > 1:  # Separate runs would share their weights and gradients.
            raise ValueError(
                "this process already belongs to a process group: call "
                "torch.distributed.destroy_process_group() first, or let torchrun start the processes"
            )
        return Processes()
    nodes = int(os.environ.get("GROUP_WORLD_SIZE", "1"))
    if tasks > nodes:
        raise ValueError(f"srun has started torchrun {tasks} times, but the run has {nodes} nodes: {LAUNCH}")
    backend = torch.distributed.Backend.default_device_backend_map.get(device.type, "gloo")
    if device.type != "cpu" and backend == "gloo":
        raise ValueError(
            f"several processes can't train on {device.type}: start only one, or use "
            f"{option('device', 'cpu')}"
        )
    # NCCL may leave data unread for a long time, which would count as silence.
    with probing_new_connections() if backend == "gloo" else nullcontext():
        torch.distributed.init_process_group(
            backend, timeout=STEP_WAIT, device_id=None if device.type == "cpu" else device, **_unused_store()
        )
    with probing_new_connections():
        patient = torch.distributed.new_group(backend="gloo", timeout=PATIENCE)
    assert not isinstance(patient, int)  # A number would mean that this process is not a member.
    return Processes(int(os.environ["RANK"]), int(os.environ["WORLD_SIZE"]), patient)


def _unused_store() -> dict[str, Any]:
    """Return the arguments that give a later run of this process its own keys in torchrun's store.

    The store outlives a process group, and still holds the addresses of its closed connections.
    """
    if not (number := next(_joins)) or os.environ.get("TORCHELASTIC_USE_AGENT_STORE") != "True":
        return {}
    # torch.distributed offers these two names, but does not export them to type checkers.
    store, rank, count = next(torch.distributed.rendezvous("env://", timeout=STEP_WAIT))  # type: ignore[attr-defined]
    run_store = torch.distributed.PrefixStore(f"run-{number}", store)  # type: ignore[attr-defined]
    return {"store": run_store, "rank": rank, "world_size": count}


def leave_processes(processes: Processes) -> None:
    """Wait for all processes and destroy the process group, if the run has joined one.

    A process is aborted if it exits while a gloo thread still holds a tensor of the last collective operation
    (PyTorch pull request 179291). The barrier involves no tensor, and completes after that one was released.
    """
    if processes != Processes() and torch.distributed.is_initialized():
        torch.distributed.barrier(processes.patient)
        torch.distributed.destroy_process_group()


def process_count() -> int:
    """Return the number of processes that train together, or 1 without a process group."""
    return torch.distributed.get_world_size() if torch.distributed.is_initialized() else 1


@contextmanager
def lockstep() -> Iterator[None]:
    """State that all processes compute the same losses inside a `with` block, even without gradients.

    Each loss then divides by the pixels of all processes, as a loss with gradients does. The mean of the
    processes' values is the mean over all pixels. A loss waits until every process has called it.

    Examples:
        >>> flow, valid = torch.ones(1, 2, 8, 8), torch.ones(1, 8, 8, dtype=torch.bool)
        >>> with torch.no_grad(), lockstep():
        ...     float(semraft.losses.sequence_loss([flow], flow, valid))
        0.0
    """
    token = _in_lockstep.set(True)
    try:
        yield
    finally:
        _in_lockstep.reset(token)


def is_computed_by_all(loss: Tensor) -> bool:
    """Return whether other processes compute this loss too. A user's loop may validate in only one."""
    return process_count() > 1 and (loss.requires_grad or _in_lockstep.get())


def mean_over_processes(value: Float[Tensor, "*shape"]) -> Float[Tensor, "*shape"]:
    """Return the mean of a tensor over all processes, detached from the graph."""
    value = value.detach()
    if process_count() == 1:
        return value
    total = value.clone()
    torch.distributed.all_reduce(total)
    return total / process_count()


def largest_over_processes(
    value: Float[Tensor, ""], group: torch.distributed.ProcessGroup | None = None
) -> Float[Tensor, ""]:
    """Return the maximum of a scalar over the processes of `group` (default: all processes)."""
    if process_count() == 1:
        return value
    largest = value.clone()
    torch.distributed.all_reduce(largest, torch.distributed.ReduceOp.MAX, group)
    return largest


def all_gather_objects[Item](own: Item, group: torch.distributed.ProcessGroup | None = None) -> list[Item]:
    """Gather one object from each process of `group` (default: all processes), ordered by rank."""
    if process_count() == 1:
        return [own]
    everyone: list[Any] = [None] * process_count()
    torch.distributed.all_gather_object(everyone, own, group)
    return everyone


class TrainingStopped(RuntimeError):
    """Raised when training ends before its last step. The message gives the reason and how to continue."""


class TrainingFailed(TrainingStopped):
    """Raised when a run has failed. The steps since its last checkpoint are not saved."""


class OutOfTime(TrainingStopped):
    """Raised when the time limit of an invocation is reached. The run can be resumed."""


class StopReason(IntEnum):
    """The reason to stop training at a step. If processes have different reasons, the largest value wins."""

    NONE = 0
    ASKED = 1
    """A signal requested the stop. The step is saved."""
    LATE = 2
    """The time limit of `--max-minutes` is reached. The step is saved."""
    UNREADABLE = 3
    """The next batch cannot be read."""


@contextmanager
def joined_processes(device: torch.device, run: Path) -> Iterator[Processes]:
    """Join the process group for a run, and leave it when training finishes or stops.

    Raises:
        TrainingStopped: If another process fails to join or is lost later.
    """
    try:
        processes = join_processes(device)
    except RuntimeError as error:
        if not _is_of_an_exchange(error):
            raise
        raise TrainingStopped(
            "the processes of this run could not connect "
            f"({str(error).partition(chr(10))[0]}): start them all again"
        ) from error
    with lost_processes_named(processes, run), lockstep():
        try:
            yield processes
        except TrainingStopped:  # Every process raises it, so all reach the barrier.
            leave_processes(processes)
            raise
        leave_processes(processes)


@contextmanager
def by_all(processes: Processes) -> Iterator[None]:
    """Make a block fail in all processes if it fails in any of them.

    The failing process raises its original error, and the others raise TrainingStopped. A process that
    finishes the block waits up to an hour for the others, so the block may do its work only on rank 0. The
    block must not contain collective operations, because a failed process would not take part in them.
    """
    try:
        yield
    except Exception:
        with suppress(RuntimeError):  # Report the local error even if other processes are lost.
            _has_failed(processes, True)
            leave_processes(processes)
        raise
    if _has_failed(processes, False):
        raise TrainingStopped("another process failed, so this one stops too: see that process's error")


def _has_failed(processes: Processes, here: bool) -> bool:
    """Return whether the block of `by_all` has failed in any process. Every process must call this."""
    return bool(largest_over_processes(torch.tensor(float(here)), processes.patient))


@contextmanager
def lost_processes_named(processes: Processes, run: Path) -> Iterator[None]:
    """Convert the error of a collective operation with a lost process to TrainingStopped."""
    try:
        yield
    except RuntimeError as error:
        if processes.count == 1 or not _is_of_an_exchange(error):
            raise
        raise TrainingStopped(
            f"process {processes.rank} of {processes.count} has lost another process, which was killed, has "
            "failed or cannot be reached over the network: resume with "
            f"`{shell_command('semraft', 'train', '--resume', run)}`"
        ) from error


def _is_of_an_exchange(error: RuntimeError) -> bool:
    """Return whether an error is a communication failure. gloo's errors have no specific class."""
    return isinstance(error, torch.distributed.DistError) or "gloo" in str(error).lower()


def local_rank() -> int:
    """Return the number of this process on its machine."""
    return int(os.environ.get("LOCAL_RANK", "0"))
