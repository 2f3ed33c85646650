"""Threads that work on several pairs at once. NumPy, OpenCV, torch and the kernels release the GIL."""

from collections import deque
from collections.abc import Callable, Generator, Iterable
from concurrent.futures import Future, ThreadPoolExecutor
from contextlib import ExitStack
from typing import TypeVar

import cv2
import torch
from threadpoolctl import threadpool_limits  # type: ignore[import-untyped]

from semraft.inference.finishing import is_reentrant
from semraft.limits import usable_memory
from semraft.models.network import FlowNetwork, evaluation_mode, reference_tensor
from semraft.notices import option, warn
from semraft.runtime import own_cores

Given = TypeVar("Given")
Result = TypeVar("Result")

BYTES_PER_PIXEL = 1000
"""The memory that a worker needs for each pixel of a frame, with a margin."""
BASE_BYTES = 500_000_000
"""The memory of the libraries and the network."""
MAX_WORKERS = 16
"""More workers would wait for the thread that decodes the frames."""
WAITING_TASKS = 2
"""The number of tasks that are ready for the next free worker."""


def choose_workers(network: FlowNetwork, pixels: int, asked: int | None = None) -> int:
    """Return one worker per core, and another that feeds a GPU, as far as half of the memory allows."""
    memory = usable_memory()
    each = BYTES_PER_PIXEL * pixels
    cores = own_cores()
    if reference_tensor(network).device.type != "cpu":
        cores += 1
    workers = asked or int(max(min(cores, MAX_WORKERS, min(memory / 2, memory - BASE_BYTES) / each), 1))
    if (needed := BASE_BYTES + workers * each / 4) > memory:  # Without the margin.
        remedy = f"lower {option('workers')}" if workers > 1 else f"allow more, or pass {option('max_side')}"
        warn(f"the job may need {needed / 1e6:.0f} MB of memory, but has {memory / 1e6:.0f} MB: {remedy}")
    return workers


def map_in_order(
    function: Callable[[Given], Result], tasks: Iterable[Given], workers: int, network: FlowNetwork
) -> Generator[Result, None, None]:
    """Yield the result of each task in order, and take only a few tasks ahead. Close the generator after use.

    The libraries use one thread each, because their rounding can depend on the number of threads. Only a
    custom network on the CPU keeps torch's threads, because it runs for one worker at a time.

    With 0 workers, the tasks run one by one in the calling thread, and the libraries keep their threads.
    """
    if not workers:
        yield from map(function, tasks)
        return
    device = reference_tensor(network).device
    torch_threads = torch.get_num_threads()

    def start_thread() -> None:
        if device.type != "cpu":
            torch.accelerator.set_device_index(device.index or 0)
        if device.type != "cpu" or is_reentrant(network):
            torch.get_num_threads()  # The first call in a thread would undo the next line.
            torch.set_num_threads(1)

    with ExitStack() as stack:
        stack.callback(torch.set_num_threads, torch_threads)
        stack.callback(cv2.setNumThreads, cv2.getNumThreads())
        cv2.setNumThreads(1)
        stack.enter_context(threadpool_limits(1, "blas"))
        stack.enter_context(evaluation_mode(network))  # The workers must not switch the mode for each other.
        pool = ThreadPoolExecutor(workers, "semraft-pair", start_thread)
        stack.callback(pool.shutdown, cancel_futures=True)
        running: deque[Future[Result]] = deque()
        for task in tasks:
            running.append(pool.submit(function, task))
            while running and (running[0].done() or len(running) >= workers + WAITING_TASKS):
                yield running.popleft().result()
        while running:
            yield running.popleft().result()
