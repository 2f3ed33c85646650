"""Run tasks on this machine, each with its share of the cores and the GPUs."""

import os
import shutil
import subprocess
import threading
from collections.abc import Iterator, Mapping, Sequence
from concurrent.futures import ThreadPoolExecutor
from contextlib import contextmanager
from itertools import takewhile
from pathlib import Path
from typing import Any

from semraft.system.engine.slot_queue import SlotQueue
from semraft.system.engine.tasks import Slot, SlotFailed, SlotUnsuitable, Submit, Task
from semraft.system.engine.worker import Worker, WorkerLost
from semraft.system.limits import CORES
from semraft.system.notices import inform

RETRIES = 2
"""Number of workers that a task may lose before it counts as failed."""


@contextmanager
def local_engine(
    jobs: int,
    gpus: Sequence[str],
    threads: Mapping[str, str],
    launcher: Sequence[str] = (),
    shared: object = None,
) -> Iterator[Submit]:
    """Run tasks as processes on this machine. On exit, stop the running tasks and wait until they have saved.

    A slot is retired if its task raises `SlotFailed`, or keeps losing its process on one of `gpus`. Otherwise
    it would fail one waiting task after the other. A task that has raised `SlotUnsuitable` gets another GPU
    if it is submitted again. A task for which no slot remains raises `NoSlotLeft`.

    Args:
        jobs: Number of concurrent tasks.
        gpus: The GPUs to distribute over the tasks, as values of CUDA_VISIBLE_DEVICES. Those beyond the
            first `jobs` replace GPUs that fail.
        threads: Environment variables that limit the threads and cores of each task.
        launcher: A command to put in front of each task's command.
        shared: The value of `Slot.shared`.
    """
    stop = threading.Event()
    workers = [Worker() for _ in range(max(jobs, len(gpus)))]
    slots = []
    for number, worker in enumerate(workers):
        gpu = {"CUDA_VISIBLE_DEVICES": gpus[number % len(gpus)]} if gpus else {}
        slots.append(
            Slot(
                environment={**threads, **gpu},
                directory=Path.cwd(),
                launcher=launcher,
                is_stopped=stop.is_set,
                shared=shared,
                worker=worker,
            )
        )
    queue = SlotQueue(slots[:jobs], spares=slots[jobs:])
    with ThreadPoolExecutor(jobs) as pool:
        try:
            for _ in range(jobs):
                pool.submit(_serve, queue)
            yield queue.submit
        finally:
            stop.set()  # Queued tasks return immediately, and running tasks save first.
            queue.close()
            for worker in workers:
                worker.interrupt()
            for worker in workers:
                worker.join()


def _serve(queue: SlotQueue) -> None:
    """Run one task after the other. Its slot is released or retired before its caller gets the result."""
    for task, slot, future in iter(queue.take, None):
        if not future.set_running_or_notify_cancel():
            queue.release(slot)
            continue
        try:
            result = _execute_with_retries(task, slot)
        except BaseException as error:
            if isinstance(error, SlotFailed) or (isinstance(error, WorkerLost) and slot.gpu):
                assert slot.worker is not None
                slot.worker.interrupt()
                slot.worker.join()  # This frees its memory on the GPU for the other slots.
                queue.retire(slot)
            else:
                queue.release(slot, unsuitable_for=task if isinstance(error, SlotUnsuitable) else None)
            future.set_exception(error)
        else:
            queue.release(slot)
            future.set_result(result)


def _execute_with_retries(task: Task, slot: Slot) -> Any:
    for _ in range(RETRIES):
        try:
            return task.execute(slot)
        except WorkerLost as error:
            if slot.is_stopped():
                raise
            inform(f"resuming a task, because {error}")
    return task.execute(slot)


def share_cores(cores: int, jobs: int) -> dict[str, str]:
    """Return the environment variables that give each of several tasks an equal share of the cores."""
    job_cores = max(1, cores // jobs)
    # Respect a lower OMP_NUM_THREADS: on a busy machine, threads that wait for a core slow a task severely.
    limit = os.environ.get("OMP_NUM_THREADS", "")
    threads = min(int(limit) or job_cores, job_cores) if limit.isdecimal() else job_cores
    return {"OMP_NUM_THREADS": str(threads), CORES: str(job_cores)}


def visible_gpus() -> list[str]:
    """Return the usable GPUs of this machine, as values of CUDA_VISIBLE_DEVICES.

    This queries nvidia-smi, because importing torch would take seconds and occupy GPU memory.
    """
    chosen = os.environ.get("CUDA_VISIBLE_DEVICES")
    if chosen is not None:
        # CUDA ignores everything from the first invalid entry on. SLURM may write NoDevFiles for no GPU.
        names = filter(None, map(str.strip, chosen.split(",")))
        return list(takewhile(lambda name: name not in ("-1", "NoDevFiles"), names))
    if shutil.which("nvidia-smi") is None:
        return []
    listed = subprocess.run(["nvidia-smi", "-L"], capture_output=True).stdout.splitlines()
    return [str(number) for number in range(sum(line.startswith(b"GPU ") for line in listed))]
