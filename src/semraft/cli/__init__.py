"""The command-line interface.

Ctrl-C during an import ends the process at once with one line. An exception at that point would either print
a traceback from another package or be swallowed by it, as happens in torch.
"""

import gc
import os
import signal
import sys
import threading
from collections.abc import Iterator
from contextlib import contextmanager
from types import FrameType


def stop(number: int, frame: FrameType | None) -> None:
    """Handle a signal by ending the command as Ctrl-C does."""
    while frame is not None:
        if frame.f_code.co_filename.startswith("<frozen importlib"):
            os.write(2, b"semraft: stopped\n")
            os._exit(1)
        frame = frame.f_back
    raise KeyboardInterrupt


@contextmanager
def fast_imports() -> Iterator[None]:
    """Exclude the modules that are imported in this context from garbage collection.

    The collector would scan torch's objects several times during the import and again at exit, which takes
    about a second. This does nothing if torch is already imported, because the calling program's garbage
    would then never be freed.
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
