"""The memory that only Linux lets a process tune or measure."""

import ctypes
import math
import platform
import shutil
from functools import cache
from pathlib import Path

from semraft import system

SHARED_MEMORY = Path("/dev/shm")
_M_TRIM_THRESHOLD, _M_TOP_PAD, _M_MMAP_THRESHOLD = -1, -2, -3
"""Parameters of mallopt(3), as defined in malloc.h."""
_LARGEST_THRESHOLD = 32 << 20
"""The largest threshold in bytes that glibc accepts. Larger blocks should be returned to the system."""


def keep_freed_memory() -> None:
    """Make glibc keep freed blocks of up to 32 MiB for reuse. Other C libraries are left unchanged.

    By default, every large tensor is requested from the system and returned to it. Clearing and mapping its
    pages takes a tenth of a training step on the CPU.
    """
    if system.IS_LINUX and platform.libc_ver()[0] == "glibc":
        library = ctypes.CDLL(None)
        library.mallopt(_M_MMAP_THRESHOLD, _LARGEST_THRESHOLD)
        library.mallopt(_M_TRIM_THRESHOLD, -1)
        library.mallopt(_M_TOP_PAD, 2 * _LARGEST_THRESHOLD)  # Only this keeps the heaps of other threads.


@cache
def raise_trim_threshold() -> None:
    """Let glibc reuse the arrays of one pair for the next, without changing a setting of the process.

    glibc keeps up to twice the largest block that has been freed (mallopt(3)). This block is never touched.
    """
    bytes(_LARGEST_THRESHOLD - (1 << 20))


def free_shared_bytes() -> float:
    """Return the free space of /dev/shm, or infinity if shared memory has no such limit."""
    if not system.IS_LINUX:
        return math.inf
    try:
        usage = shutil.disk_usage(SHARED_MEMORY)
    except OSError:
        return 0.0
    return float(usage.free) if usage.total else math.inf  # An unlimited tmpfs reports a size of 0.
