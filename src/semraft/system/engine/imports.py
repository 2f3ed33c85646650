"""Faster imports of large packages, for the commands and for the workers."""

import atexit
import gc
import sys
from collections.abc import Iterator
from contextlib import contextmanager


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
        if "triton" in sys.modules:  # At exit, it would list its frozen objects as leaks.
            atexit.register(gc.unfreeze)
