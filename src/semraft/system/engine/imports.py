"""Faster imports of large packages, for the commands and for the workers."""

import atexit
import gc
import os
import sys
from collections.abc import Iterator
from contextlib import contextmanager

_is_own_process = False


@contextmanager
def fast_imports() -> Iterator[None]:
    """Exclude the modules that are imported in this context from garbage collection.

    The collector would scan torch's objects several times during the import and again at exit, which takes
    about a second. This does nothing if the calling program has imported torch, because its garbage would
    then never be freed.
    """
    global _is_own_process
    _is_own_process |= "torch" not in sys.modules
    if not (_is_own_process and gc.isenabled()):
        yield
        return
    gc.disable()
    try:
        yield
    finally:
        gc.freeze()
        gc.enable()
        if "triton" in sys.modules:
            atexit.unregister(_discard_native_output)
            atexit.register(_discard_native_output)


def _discard_native_output() -> None:
    """Leave the standard error to Python's own messages.

    At the very end, Triton would list its frozen objects as leaks, and collecting them takes seconds.
    """
    sys.stderr.flush()
    sys.stderr = open(os.dup(2), "w", encoding=sys.stderr.encoding, closefd=False)  # noqa: SIM115
    os.dup2(os.open(os.devnull, os.O_WRONLY), 2)
