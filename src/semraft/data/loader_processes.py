"""The worker processes of the training loader: their start, their end, and a wait that is never endless."""

import gc
from collections.abc import Generator, Iterable, Iterator, Sequence
from typing import Any

import cv2
import torch
from torch.utils.data import DataLoader, Dataset

from semraft.data import shared_memory
from semraft.system.notices import option
from semraft.system.signals import ignore_stop_signals, keeping_child_handler
from semraft.system.workers import SendingFailed, use_short_socket_folder, worker_context

POLL_S = 1.0
MAX_WAIT_S = 480
"""A worker that delivers nothing for this long hangs. Other ranks give up later, after `STEP_WAIT`."""


def make_loader[Item](
    items: Dataset[Item], numbers: Sequence[int], workers: int, pins: bool
) -> DataLoader[Item]:
    """Return a loader of the items with these numbers, for `load_items`."""
    return DataLoader(
        items,
        batch_size=None,
        sampler=numbers,
        num_workers=workers,
        multiprocessing_context=worker_context() if workers else None,
        worker_init_fn=_start_worker,
        pin_memory=pins,
        timeout=POLL_S if workers else 0,
        # Keeps DataLoader from drawing its workers' seed from the global generator.
        generator=torch.Generator(),
    )


def load_items[Item](loader: Iterable[Item]) -> Generator[Item]:
    """Yield the items of a loader. Closing the generator stops its workers.

    Raises:
        ChildProcessError: A worker was killed, hangs, or cannot send its item.
    """
    # DataLoader's handler would raise an exception in the middle of a step when a worker dies.
    with keeping_child_handler():
        items: Any = _start_loader(loader)
    workers = getattr(items, "_workers", ())
    try:
        while (item := _next_item(items)) is not None:
            yield item
    except ChildProcessError, KeyboardInterrupt:
        _kill(workers)  # DataLoader would wait ten seconds for each one that hangs, before the run can save.
        raise
    finally:
        if workers:
            # Shut down explicitly. A traceback can keep the iterator alive, and Python would then wait
            # forever at exit for workers that ignore SIGTERM.
            items._shutdown_workers()
            _kill(workers)


def _kill(workers: Iterable[Any]) -> None:
    for worker in workers:
        worker.kill()
    for worker in workers:
        worker.join(POLL_S)  # A process that waits for a lost file server may outlive even this.


def _start_loader[Item](loader: Iterable[Item]) -> Iterator[Item]:
    """Start the workers with the garbage collector off, until each has frozen the objects it inherits."""
    was_enabled = gc.isenabled()
    gc.disable()
    try:
        return iter(loader)
    finally:
        if was_enabled:
            gc.enable()


def _next_item[Item](items: Iterator[Item]) -> Item | None:
    """Return the next item, or None after the last one."""
    remedy = f"use {option('data.workers', 0)}"
    for _ in range(round(MAX_WAIT_S / POLL_S)):  # A clock would also count the time of a suspended job.
        try:
            item = next(items, None)
        except (RuntimeError, OSError, EOFError) as error:
            # This error comes from DataLoader or from its socket, because read errors are returned as values.
            if str(error).startswith("DataLoader timed out"):
                continue
            workers = getattr(items, "_workers", ())
            if isinstance(error, RuntimeError) and all(worker.is_alive() for worker in workers):
                raise
            raise ChildProcessError(
                f"a loader process was killed ({error}), perhaps for lack of memory or of shared memory "
                f"({shared_memory.REMEDY})"
            ) from error
        if isinstance(item, SendingFailed):
            raise ChildProcessError(f"a loader process cannot send its batch ({item}); {remedy}")
        return item
    raise ChildProcessError(
        f"a loader process has delivered no batch for {MAX_WAIT_S / 60:g} minutes; check that the files of "
        f"{option('data.root')} can be read, or {remedy}"
    )


def _start_worker(worker: int) -> None:
    # Ctrl-C, torchrun and SLURM also signal the workers. The training process saves first and then stops
    # them.
    ignore_stop_signals()
    # The parent's garbage may hold a video decoder, whose destructor would wait for its threads forever.
    gc.freeze()
    gc.enable()
    # Use one core per worker. With the value 1, a forked OpenCV would wait forever for its parent's threads.
    cv2.setNumThreads(0)
    use_short_socket_folder()
