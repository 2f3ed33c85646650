"""Requests to save and stop. On every system, they reach a process as one of `STOP_SIGNALS`.

Windows cannot send SIGTERM to another process. A group of processes shares a named event instead, and each
process raises SIGTERM in itself when that event is set.
"""

import ctypes
import os
import signal
import sys
import threading
from collections.abc import Iterable, Iterator
from contextlib import contextmanager

if sys.platform == "win32":
    TERMINATING_SIGNALS = (signal.SIGTERM, signal.SIGBREAK)
else:
    TERMINATING_SIGNALS = (signal.SIGTERM, signal.SIGHUP, signal.SIGUSR1, signal.SIGUSR2, signal.SIGXCPU)
"""The requests that end a process at once, unless it has a handler. SIGBREAK is Ctrl-Break, SIGHUP is a lost
connection, and the others are the warnings of schedulers."""
STOP_SIGNALS = (signal.SIGINT, *TERMINATING_SIGNALS)
STOP_EVENT = "SEMRAFT_STOP_EVENT"
"""The environment variable that names the event of a process's group."""
REPLACEABLE_HANDLERS = ("semraft.", "clearml.")
"""The packages whose handlers are not the caller's choice. ClearML's would exit before a run has saved."""
_get_system_handler = ctypes.PYFUNCTYPE(ctypes.c_void_p, ctypes.c_int)(("PyOS_getsig", ctypes.pythonapi))


def free_signals(numbers: Iterable[signal.Signals]) -> list[signal.Signals]:
    """Return the signals that semraft may catch, because its caller neither ignores nor handles them.

    `nohup` ignores SIGHUP, for example, and submitit handles SIGUSR2. Only the main thread may catch any.
    """
    if threading.current_thread() is not threading.main_thread():
        return []
    return [number for number in numbers if _is_replaceable(number)]


def _is_replaceable(number: signal.Signals) -> bool:
    handler = signal.getsignal(number)
    if handler == signal.SIG_DFL:
        # Python also reports the default after C code, such as `faulthandler`, has installed a handler.
        return not _get_system_handler(number)
    is_own = str(getattr(handler, "__module__", "")).startswith(REPLACEABLE_HANDLERS)
    return is_own or handler == signal.default_int_handler


def absorb_repeated_requests() -> None:
    """Keep further requests other than Ctrl-C from interrupting a process that saves its work.

    A hangup comes from both the terminal and the shell, and SIGXCPU comes every second.
    """
    for number in free_signals(TERMINATING_SIGNALS):
        if signal.getsignal(number) != signal.SIG_DFL:  # A program that calls a command may run on.
            signal.signal(number, _absorb)


def _absorb(number: int, frame: object) -> None:
    """Do nothing. Unlike SIG_IGN, a handler is not inherited by the programs that this process starts."""


def signal_main_thread(number: int) -> None:
    """Send a signal to the main thread. Except on Windows, this interrupts its blocked system call."""
    if sys.platform == "win32":
        signal.raise_signal(number)
    else:
        signal.pthread_kill(threading.main_thread().ident or 0, number)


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
