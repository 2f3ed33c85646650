"""Requests to save and stop. On every system, they reach a process as one of `STOP_SIGNALS`.

Windows cannot send SIGTERM to another process. A group of processes shares a named event instead, and each
process raises SIGTERM in itself when that event is set.
"""

import os
import signal
import sys
import threading
from collections.abc import Iterator
from contextlib import contextmanager

if sys.platform == "win32":
    TERMINATING_SIGNALS = (signal.SIGTERM, signal.SIGBREAK)
else:
    TERMINATING_SIGNALS = (signal.SIGTERM,)
"""The requests that end a process at once, unless it has a handler. SIGBREAK is Ctrl-Break."""
STOP_SIGNALS = (signal.SIGINT, *TERMINATING_SIGNALS)
STOP_EVENT = "SEMRAFT_STOP_EVENT"
"""The environment variable that names the event of a process's group."""


def listen_for_stop() -> None:
    """Let this process receive SIGTERM when its group is asked to stop. Only Windows needs this."""
    if sys.platform == "win32" and STOP_EVENT in os.environ:
        from semraft.system.windows import NamedEvent

        event = NamedEvent(os.environ[STOP_EVENT])

        def relay() -> None:
            event.wait()
            signal.raise_signal(signal.SIGTERM)

        threading.Thread(target=relay, daemon=True).start()


def ignore_stop_signals() -> None:
    """Ignore the requests, in a process whose parent saves first and then ends it."""
    for number in STOP_SIGNALS:
        signal.signal(number, signal.SIG_IGN)


@contextmanager
def keeping_child_handler() -> Iterator[None]:
    """Undo a `with` block's change to the handler of SIGCHLD, which Windows does not have."""
    if sys.platform == "win32" or threading.current_thread() is not threading.main_thread():
        yield
        return
    before = signal.getsignal(signal.SIGCHLD)
    yield
    if before is not None:
        signal.signal(signal.SIGCHLD, before)
