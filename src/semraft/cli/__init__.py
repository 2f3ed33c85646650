"""The command line: each command's options, help and messages. The work is done by the other packages.

Ctrl-C during an import ends the process at once with one line. An exception at that point would either print
a traceback from another package or be swallowed by it, as happens in torch.
"""

import os
import signal
import threading
from traceback import walk_stack
from types import FrameType

from semraft.engine.imports import fast_imports
from semraft.system.interrupts import raise_interrupt

__all__ = ["fast_imports", "stop"]


def stop(number: int, frame: FrameType | None) -> None:
    """Handle a signal by ending the command as Ctrl-C does."""
    callers = () if frame is None else walk_stack(frame)
    if any(caller.f_code.co_filename.startswith("<frozen importlib") for caller, _ in callers):
        os.write(2, b"semraft: stopped\n")
        os._exit(1)
    raise_interrupt(frame)


if (
    threading.current_thread() is threading.main_thread()
    and signal.getsignal(signal.SIGINT) is signal.default_int_handler
):
    signal.signal(signal.SIGINT, stop)
