"""Read the memory use of a process."""

from pathlib import Path


def memory_mb(field: str, process: int | str = "self") -> float:
    """Resident memory of a process now (VmRSS) or at most (VmHWM); a child inherits getrusage's."""
    lines = Path(f"/proc/{process}/status").read_text().splitlines()
    return int(next(line for line in lines if line.startswith(field)).split()[1]) / 1e3
