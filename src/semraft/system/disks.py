"""The free space of a disk."""

import math
import shutil
from pathlib import Path


def existing_parent(path: Path) -> Path:
    """Return a path if it exists, and otherwise its nearest parent that does."""
    return next(place for place in (path, *path.absolute().parents) if place.exists())


def free_disk_bytes(path: Path) -> float:
    """Return the free bytes on the disk of a path, which need not exist yet."""
    disk = shutil.disk_usage(existing_parent(path))
    return disk.free if disk.total else math.inf  # Some network file systems report no size.


def format_bytes(size: float) -> str:
    """Write a size with a decimal unit."""
    for power, unit in enumerate(("kB", "MB", "GB"), 1):
        if size < 999.5 * 1000**power:
            return f"{size / 1000**power:.3g} {unit}"
    return f"{size / 1e12:.3g} TB"
