"""How many videos and pairs are predicted at once, and the threads for the pairs.

NumPy, OpenCV, torch and the kernels release the GIL.
"""

from collections import deque
from collections.abc import Callable, Generator, Iterable, Sequence
from concurrent.futures import Future, ThreadPoolExecutor
from contextlib import ExitStack
from contextvars import copy_context
from threading import Thread

import torch

from semraft.models.network import FlowNetwork, evaluation_mode, reference_tensor
from semraft.models.running.network import is_reentrant
from semraft.ops.kernels.switch import has_observing_mode
from semraft.runtime import own_cores
from semraft.system.limits import usable_memory
from semraft.system.notices import option, warn
from semraft.system.shared_state import process_lock
from semraft.system.thread_limits import one_blas_thread, one_opencv_thread

BYTES_PER_PIXEL = 1000
"""The memory that a worker needs for each pixel of a frame, with a margin."""
FRAME_FRAC = 0.1
"""With `max_side`, the frames and the outputs keep their full size, and need this fraction of that memory."""
BASE_BYTES = 500_000_000
"""The memory of the libraries and the network."""
MAX_WORKERS = 16
"""More workers would wait for the thread that decodes the frames."""
DETECTOR_BYTES = 1_500_000_000
"""The memory of the models that find objects."""
CORES_PER_JOB = 4
"""One job cannot use more cores well, because about a quarter of its work is done pair by pair."""
MAX_JOBS_PER_GPU = 4
"""Each job holds a context and its correlation volumes in the GPU's memory."""
MIN_PAIRS_PER_JOB = 30
"""Fewer pairs take less time than the start of a process."""
WAITING_TASKS = 2
WAITING_CARRIED_TASKS = 6
"""Carried pairs wait for the solved pair before them. Meanwhile, the next solved pair must be prepared."""
WAITING_DETECTED_TASKS = 18
"""The pairs from one key frame to the next keep the other threads busy while the models see a key frame."""
_DEFAULT_THREADS_LOCK = process_lock()


def count_planned_pixels(pixels: int, max_side: int | None) -> int:
    """Return the size of a frame that needs as much memory as these pixels need with `max_side`."""
    return pixels if max_side is None else min(max_side**2 + round(FRAME_FRAC * pixels), pixels)


def choose_jobs(pairs: Sequence[int], pixels: int, gpus: int, detects: bool) -> int:
    """Return the number of videos to predict at once: one per core, or a few per GPU, as the memory allows.

    Args:
        pairs: The number of pairs of each video.
        pixels: The `count_planned_pixels` of the largest frames.
        detects: Whether each job loads the models that find objects.
    """
    by_cores = own_cores()
    if gpus:
        by_cores = gpus * min(max(own_cores() // (CORES_PER_JOB * gpus), 1), MAX_JOBS_PER_GPU)
    memory = usable_memory()
    worker_bytes = BYTES_PER_PIXEL * max(pixels, 1)
    job_bytes = estimate_job_bytes(pixels, detects)
    by_memory = min(memory / 2 / worker_bytes, (memory - BASE_BYTES) / job_bytes)
    by_work = sum(pairs) / MIN_PAIRS_PER_JOB
    return int(max(min(len(pairs), by_cores, by_memory, by_work), 1))


def estimate_job_bytes(pixels: int, detects: bool, workers: int = 1) -> int:
    """Return the memory to plan for the job of one video."""
    return BASE_BYTES + workers * BYTES_PER_PIXEL * pixels + (DETECTOR_BYTES if detects else 0)


def choose_workers(
    network: FlowNetwork, pixels: int, asked: int | None = None, jobs: int = 1, max_side: int | None = None
) -> int:
    """Return one worker per core, and another that feeds a GPU, as far as half of the memory allows.

    Args:
        jobs: The number of jobs that share the memory. A job among several gets two workers
            per core, which take over a neighbor's cores when it has no more videos.
    """
    memory = usable_memory() / jobs
    each = BYTES_PER_PIXEL * count_planned_pixels(pixels, max_side)
    cores = own_cores()
    if jobs > 1:
        cores *= 2
    elif reference_tensor(network).device.type != "cpu":
        cores += 1
    workers = asked or int(max(min(cores, MAX_WORKERS, min(memory / 2, memory - BASE_BYTES) / each), 1))
    if (needed := BASE_BYTES + workers * each / 4) > memory:  # Without the margin.
        remedy = f"allow more, or {'pass' if max_side is None else 'lower'} {option('max_side')}"
        if jobs > 1 or workers > 1:
            remedy = f"lower {option('jobs' if jobs > 1 else 'workers')}"
        warn(f"the job may need {needed / 1e6:.0f} MB of memory, but has {memory / 1e6:.0f} MB: {remedy}")
    return workers


def map_in_order[Given, Result](
    function: Callable[[Given], Result],
    tasks: Iterable[Given],
    workers: int,
    network: FlowNetwork,
    waiting: int = WAITING_TASKS,
    torch_frac: float = 0.0,
) -> Generator[Result]:
    """Yield the result of each task in order, and take only a few tasks ahead. Close the generator after use.

    The libraries use one thread each, because their rounding can depend on the number of threads. Only a
    custom network on the CPU keeps torch's threads, because it runs for one worker at a time.

    With 0 workers, the tasks run one by one in the calling thread, and the libraries keep their threads.
    The same holds under a mode such as a FLOP counter, which sees only its own thread.

    `waiting` is the number of tasks that are ready for the next free worker. `torch_frac` gives a worker
    this fraction of torch's threads.
    """
    if not workers or has_observing_mode():
        yield from map(function, tasks)
        return
    device = reference_tensor(network).device

    def start_thread() -> None:
        if device.type != "cpu":
            torch.accelerator.set_device_index(device.index or 0)
        if device.type != "cpu" or is_reentrant(network):
            _limit_torch_threads(torch_frac)

    with ExitStack() as stack:
        stack.enter_context(one_opencv_thread())
        stack.enter_context(one_blas_thread())
        stack.enter_context(evaluation_mode(network))  # This saves a switch for each pair.
        pool = ThreadPoolExecutor(workers, "semraft-pair", start_thread)
        stack.callback(pool.shutdown, cancel_futures=True)
        running: deque[Future[Result]] = deque()
        for task in tasks:
            running.append(pool.submit(copy_context().run, function, task))
            while running and (running[0].done() or len(running) >= workers + waiting):
                yield running.popleft().result()
        while running:
            yield running.popleft().result()


def _limit_torch_threads(fraction: float) -> None:
    """Limit torch in a new thread, and in no other.

    `set_num_threads` also sets the default, which each thread adopts for good in its first call of torch. A
    short-lived thread therefore restores that default at once.
    """
    with _DEFAULT_THREADS_LOCK:
        default = torch.get_num_threads()
        if default > 1:
            torch.set_num_threads(max(int(fraction * default), 1))
            restorer = Thread(target=torch.set_num_threads, args=(default,))
            restorer.start()
            restorer.join()
