"""Read the memory use of a process. The benchmark scripts import this module; it has no command."""

from pathlib import Path


def memory_mb(field: str, process: int | str = "self") -> float:
    """Read the current (VmRSS) or peak (VmHWM) resident memory. getrusage would include the parent's peak."""
    lines = Path(f"/proc/{process}/status").read_text().splitlines()
    return int(next(line for line in lines if line.startswith(field)).split()[1]) / 1e3
