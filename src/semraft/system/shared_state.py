"""Changes of the state that all threads of a process share."""

import os
import threading
from contextlib import AbstractContextManager


def process_lock() -> AbstractContextManager[object]:
    """Create a module's reentrant lock. It is free after a fork, because the child lacks its holder."""
    lock = threading.RLock()
    if hasattr(os, "register_at_fork"):
        os.register_at_fork(after_in_child=lock._at_fork_reinit)  # type: ignore[attr-defined]
    return lock
