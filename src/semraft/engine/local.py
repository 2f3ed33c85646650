"""Run tasks on this machine, each with its share of the cores and the GPUs."""

import os
import shutil
import subprocess
import threading
from collections.abc import Iterator, Mapping, Sequence
from concurrent.futures import ThreadPoolExecutor
from contextlib import contextmanager
from pathlib import Path
from queue import SimpleQueue
from typing import Any

from semraft.config.data import CORES
from semraft.engine.tasks import NoSlotLeft, Slot, SlotFailed, Submit, Task
from semraft.engine.worker import Worker, WorkerLost
from semraft.notices import inform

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
    it would fail one waiting task after the other. Without any slot, the tasks raise `NoSlotLeft`.

    Args:
        jobs: Number of concurrent tasks.
        gpus: The GPUs to distribute over the tasks, as values of CUDA_VISIBLE_DEVICES.
        threads: Environment variables that limit the threads and cores of each task.
        launcher: A command to put in front of each task's command.
        shared: The value of `Slot.shared`.
    """
    stop = threading.Event()
    workers = [Worker() for _ in range(jobs)]
    retired: list[Slot] = []
    free: SimpleQueue[Slot | None] = SimpleQueue()
    for number, worker in enumerate(workers):
        gpu = {"CUDA_VISIBLE_DEVICES": gpus[number % len(gpus)]} if gpus else {}
        free.put(
            Slot(
                environment={**threads, **gpu},
                directory=Path.cwd(),
                launcher=launcher,
                is_stopped=stop.is_set,
                shared=shared,
                worker=worker,
            )
        )

    def retire(slot: Slot) -> None:
        assert slot.worker is not None
        slot.worker.interrupt()
        slot.worker.join()  # This frees its memory on the GPU for the other slots.
        retired.append(slot)
        if len(retired) == jobs:
            free.put(None)

    def run(task: Task) -> Any:
        slot = free.get()
        has_failed = False
        try:
            if slot is None:
                raise NoSlotLeft("the devices of all processes have failed")
            return _execute_with_retries(task, slot)
        except (SlotFailed, WorkerLost) as error:
            has_failed = isinstance(error, SlotFailed) or bool(gpus)
            raise
        finally:
            if has_failed and slot is not None:
                retire(slot)
            else:
                free.put(slot)

    with ThreadPoolExecutor(jobs) as pool:
        try:
            yield lambda task: pool.submit(run, task)
        finally:
            stop.set()  # Queued tasks return immediately, and running tasks save first.
            for worker in workers:
                worker.interrupt()
            for worker in workers:
                worker.join()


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
    own = max(1, cores // jobs)
    # Respect a lower OMP_NUM_THREADS: on a busy machine, threads that wait for a core slow a task severely.
    asked = os.environ.get("OMP_NUM_THREADS", "")
    threads = min(int(asked) or own, own) if asked.isdecimal() else own
    return {"OMP_NUM_THREADS": str(threads), CORES: str(own)}


def visible_gpus() -> list[str]:
    """Return the usable GPUs of this machine, as values of CUDA_VISIBLE_DEVICES.

    This queries nvidia-smi, because importing torch would take seconds and occupy GPU memory.
    """
    chosen = os.environ.get("CUDA_VISIBLE_DEVICES")
    if chosen is not None:
        return [name.strip() for name in chosen.split(",") if name.strip() not in ("", "-1")]
    if shutil.which("nvidia-smi") is None:
        return []
    listed = subprocess.run(["nvidia-smi", "-L"], capture_output=True).stdout.splitlines()
    return [str(number) for number in range(sum(line.startswith(b"GPU ") for line in listed))]
