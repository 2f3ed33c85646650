"""The thread that computes and writes the statistics of a step while the next steps run."""

from collections import deque
from collections.abc import Callable
from concurrent.futures import Future, ThreadPoolExecutor

import torch

from semraft.distributed import process_count
from semraft.runtime import own_cores

MAX_STEPS_ON_GPU = 4
"""The number of steps by which the statistics may lag. Each keeps its batch in the device's memory."""
MAX_STEPS_ON_CPU = 16
"""On a CPU the thread also does the arithmetic, so it needs longer for a line of health.jsonl."""


class Backlog:
    """Runs tasks in the order in which they were added. Their arguments must not change meanwhile.

    Without a device, or if a thread would not help on it, each task runs at once. If a task fails in the
    thread, the later ones are dropped, and every further call raises its error.
    """

    def __init__(self, device: torch.device | None = None) -> None:
        self._pending: deque[tuple[int, Future[None]]] = deque()
        self._thread: ThreadPoolExecutor | None = None
        self._max_steps = 0
        if device is not None and has_spare_thread(device):
            stream = torch.cuda.current_stream(device) if device.type == "cuda" else None
            self._thread = ThreadPoolExecutor(1, "semraft-statistics", _start_thread, (stream,))
            self._max_steps = MAX_STEPS_ON_CPU if device.type == "cpu" else MAX_STEPS_ON_GPU

    def add(self, step: int, task: Callable[[], None]) -> None:
        """Add a task of a step. This waits only if the thread has fallen too far behind."""
        if self._thread is None:
            task()
            return
        while self._pending:
            oldest_step, oldest = self._pending[0]
            if oldest_step > step - self._max_steps and not oldest.done():
                break
            self._finish_oldest()
        previous = self._pending[-1][1] if self._pending else None
        self._pending.append((step, self._thread.submit(_run_after, previous, task)))

    def wait(self) -> None:
        """Wait for all tasks."""
        while self._pending:
            self._finish_oldest()

    def close(self) -> None:
        """End the thread after its tasks, without raising their errors."""
        if self._thread is not None:
            self._thread.shutdown()

    def _finish_oldest(self) -> None:
        self._pending[0][1].result()  # After an error or Ctrl-C, the task must stay in the queue.
        self._pending.popleft()


def postponed[Result](compute: Callable[[], Result], may_wait: bool = True) -> Callable[[], Result]:
    """Return a function that gives a task the result of `compute`, which may exchange values between ranks.

    Several processes compute it at once, because all of them must exchange their values in the same order.
    """
    if may_wait and process_count() == 1:
        return compute
    result = compute()
    return lambda: result


def has_spare_thread(device: torch.device) -> bool:
    """Return whether a second thread can work beside the steps on a device."""
    if device.type == "cpu":
        return torch.get_num_threads() < own_cores()
    return device.type != "mps"  # torch's backend for Apple's GPUs is not thread-safe.


def _start_thread(stream: torch.cuda.Stream | None) -> None:
    # In the training's stream, the thread's kernels run after those that compute their inputs.
    if stream is not None:
        torch.cuda.set_device(stream.device)
        torch.cuda.set_stream(stream)


def _run_after(previous: Future[None] | None, task: Callable[[], None]) -> None:
    if previous is not None:
        previous.result()
    task()
