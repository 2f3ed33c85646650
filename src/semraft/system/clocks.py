"""Clocks that distinguish computing from waiting for a disk."""

import math
import time
from pathlib import Path
from typing import NamedTuple

_SCHEDULER = Path("/proc/thread-self/schedstat")
"""On Linux, its second number is the time that the calling thread has waited for a core, in nanoseconds."""


class Cost(NamedTuple):
    """The seconds that some work took, or the readings of the clocks."""

    wall_s: float
    cpu_s: float
    blocked_s: float
    """The time spent neither computing nor waiting for a core. It is NaN if the system does not report it."""

    def since(self, start: "Cost") -> "Cost":
        """Subtract an earlier reading of the same thread."""
        return Cost._make(now - before for now, before in zip(self, start, strict=True))


def read_clocks() -> Cost:
    """Read the clocks. Only the difference between two readings has a meaning."""
    try:
        queued_s = int(_SCHEDULER.read_bytes().split()[1]) / 1e9
    except (OSError, ValueError, IndexError):
        queued_s = math.nan
    wall_s = time.monotonic()
    cpu_s = time.process_time()
    return Cost(wall_s, cpu_s, wall_s - cpu_s - queued_s)
