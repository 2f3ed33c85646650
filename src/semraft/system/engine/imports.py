"""Faster imports of large packages, for the commands and for the workers."""

import atexit
import gc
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
        # At exit, Triton 3.9 would list its frozen objects as leaks. Collecting them takes seconds.
        version = getattr(sys.modules.get("triton"), "__version__", "0")
        if [int(number) for number in version.split(".")[:2]] >= [3, 9]:
            atexit.register(gc.unfreeze)
