"""The command line. Ctrl-C while its modules load ends the process at once, with a line.

An exception there would be a traceback of somebody's module, or be swallowed by one: torch's are.
"""

import gc
import os
import signal
import sys
import threading
from collections.abc import Iterator
from contextlib import contextmanager
from types import FrameType

from semraft.compat.entry_point import cli_attribute

__getattr__ = cli_attribute


def stop(number: int, frame: FrameType | None) -> None:
    """Ends the command as Ctrl-C does: the handler of a signal."""
    while frame is not None:
        if frame.f_code.co_filename.startswith("<frozen importlib"):
            os.write(2, b"semraft: stopped\n")
            os._exit(1)
        frame = frame.f_back
    raise KeyboardInterrupt


@contextmanager
def fast_imports() -> Iterator[None]:
    """Keeps the garbage collector away from the modules that are imported inside, now and later.

    It would search torch's objects several times while they are made and again at the exit, for a second in
    all. Nothing changes in a program that has torch already: its own garbage would never be freed.
    """
    if "torch" in sys.modules or not gc.isenabled():
        yield
        return
    gc.disable()
    try:
        yield
    finally:
        gc.freeze()
        gc.enable()


if (
    threading.current_thread() is threading.main_thread()
    and signal.getsignal(signal.SIGINT) is signal.default_int_handler
):
    signal.signal(signal.SIGINT, stop)
