"""Changes of the state that all threads of a process share."""

import os
import threading
import warnings
from collections.abc import Callable, Iterator
from contextlib import AbstractContextManager, ExitStack, _GeneratorContextManager, contextmanager
from functools import wraps


def process_lock() -> AbstractContextManager[object]:
    """Create a module's reentrant lock. It is free after a fork, because the child lacks its holder."""
    lock = threading.RLock()
    if hasattr(os, "register_at_fork"):
        # Only this private method frees a lock that another thread holds.
        os.register_at_fork(after_in_child=lock._at_fork_reinit)  # type: ignore[attr-defined]
    return lock


def shared_setting(change: Callable[[], Iterator[None]]) -> Callable[[], _GeneratorContextManager[None]]:
    """Do what `contextmanager` does, for a setting of the process whose blocks may overlap.

    The first block to begin runs the generator up to its `yield`, and the last block to end runs the rest,
    also after an error. Otherwise a later block would save the changed value, and restore it for good.
    """
    lock = process_lock()
    blocks: set[object] = set()
    undo = ExitStack()

    @contextmanager
    @wraps(change)
    def hold() -> Iterator[None]:
        block = object()
        try:
            with lock:
                if not blocks:
                    undo.enter_context(contextmanager(change)())
                blocks.add(block)
            yield
        finally:
            with lock:
                blocks.discard(block)
                if not blocks:
                    undo.close()

    return hold


_WARNINGS_TURN = process_lock()


@contextmanager
def recorded_warnings() -> Iterator[list[warnings.WarningMessage]]:
    """Collect the warnings of a short block instead of showing them.

    Threads take turns, because overlapping blocks of `catch_warnings` would leave the warnings hidden.
    """
    with _WARNINGS_TURN, warnings.catch_warnings(record=True, action="always") as caught:
        yield caught
