"""The command line: each command's options, help and messages. The work is done by the other packages.

Ctrl-C during an import ends the process at once with one line. An exception at that point would either print
a traceback from another package or be swallowed by it, as happens in torch.
"""

import os
import signal
from contextlib import suppress
from traceback import walk_stack
from types import FrameType

from semraft.system.engine.imports import fast_imports
from semraft.system.interrupts import raise_interrupt
from semraft.system.signals import absorb_repeated_requests, free_signals

__all__ = ["fast_imports", "stop"]


def stop(number: int, frame: FrameType | None) -> None:
    """Handle a signal by ending the command as Ctrl-C does."""
    callers = () if frame is None else walk_stack(frame)
    if any(caller.f_code.co_filename.startswith("<frozen importlib") for caller, _ in callers):
        with suppress(OSError):  # The terminal may be lost.
            os.write(2, b"semraft: stopped\n")
        os._exit(1)
    absorb_repeated_requests()
    raise_interrupt(frame)


if free_signals([signal.SIGINT]):
    signal.signal(signal.SIGINT, stop)
