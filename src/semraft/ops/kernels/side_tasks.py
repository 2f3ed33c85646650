"""Independent stages of one computation on spare cores, within torch's limit on threads.

NumPy, OpenCV and the kernels release the GIL. A task that no thread has begun when its result is needed runs
in the caller's thread. Tasks can therefore be nested, and a limit of one thread starts no thread.
"""

from collections.abc import Callable, Iterable, Iterator, Sized
from concurrent.futures import Future, wait
from contextlib import contextmanager, suppress
from contextvars import ContextVar, copy_context
from functools import partial
from itertools import pairwise
from typing import Any

import torch

from semraft.system.threads import thread_pool

MAX_BANDS = 4
"""More threads would mostly wait for the GIL, unless they run only a kernel."""
_unread: ContextVar[set[Future[Any]]] = ContextVar("unread")
"""The tasks of the innermost `joining_side_tasks` whose results have not been read."""
_is_serial = ContextVar("is_serial", default=False)


class SideTask[Result]:
    """A call that may run beside the caller. Its arguments must not change until its result is read."""

    def __init__[**Arguments](
        self, function: Callable[Arguments, Result], *arguments: Arguments.args, **options: Arguments.kwargs
    ) -> None:
        self._call = partial(function, *arguments, **options)
        self._future: Future[Result] = Future()
        if spare := count_spare_threads():
            with suppress(RuntimeError):  # A pool takes no work once the main thread has ended.
                self._future = thread_pool(spare).submit(copy_context().run, self._call)
        _unread.get(set()).add(self._future)

    def result(self) -> Result:
        """Return the call's result, or raise its error. Call this once."""
        return_value = self._call() if self._future.cancel() else self._future.result()
        _unread.get(set()).discard(self._future)
        return return_value


@contextmanager
def joining_side_tasks() -> Iterator[None]:
    """Let no task outlive a block or a function, even after an error. Unread tasks are dropped or awaited."""
    unread: set[Future[Any]] = set()
    token = _unread.set(unread)
    try:
        yield
    finally:
        _unread.reset(token)
        while futures := unread.copy():  # A running task may add further tasks.
            wait([future for future in futures if not future.cancel()])
            unread -= futures


@contextmanager
def without_spare_threads() -> Iterator[None]:
    """Run the tasks of a block in the calling thread."""
    token = _is_serial.set(True)
    try:
        yield
    finally:
        _is_serial.reset(token)


def map_side_by_side[Item, Result](function: Callable[[Item], Result], items: Iterable[Item]) -> list[Result]:
    """Apply a function to all items. Spare threads begin at the front, and the caller at the back."""
    if not count_spare_threads() or (isinstance(items, Sized) and len(items) < 2):
        return [function(item) for item in items]
    with joining_side_tasks():
        tasks = [SideTask(function, item) for item in items]
        return [task.result() for task in reversed(tasks)][::-1]


def split_rows(height: int, max_bands: int = MAX_BANDS) -> list[slice]:
    """Return one band of rows for each thread."""
    count = max(min(1 + count_spare_threads(), max_bands, height), 1)
    return [slice(*ends) for ends in pairwise(height * band // count for band in range(count + 1))]


def count_spare_threads() -> int:
    """Return the number of threads that may work beside the calling thread."""
    return 0 if _is_serial.get() else torch.get_num_threads() - 1
