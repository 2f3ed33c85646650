"""Estimate what a call will write, so that it does not fill the disk after hours of work."""

import math
import os
from collections import Counter
from collections.abc import Iterable, Sequence
from itertools import chain
from pathlib import Path
from typing import NamedTuple

from semraft.config.formats import FORMATS
from semraft.inference.job_options import JobOptions
from semraft.inference.jobs.page import copies_overlay
from semraft.storage.output_folder import RECORD, name_starts, written_before
from semraft.system.disks import existing_parent, format_bytes, free_disk_bytes
from semraft.system.notices import inform, option, warn

OVERLAY_BYTES_PER_PIXEL = {".mp4": 0.05, ".webm": 0.05, ".avi": 0.2}
OVERLAY_COPIES = 3
"""While an overlay's parts are joined, it is on the disk this many times."""
TABLE_BYTES_PER_PAIR = 200
DISK_CHECK = "SEMRAFT_DISK_CHECK"
"""With the value 0, this variable lets a job start on a file system that compresses or grows."""


class Extent(NamedTuple):
    """How much of an input is to be predicted."""

    name: str
    pairs: int
    pixels: int
    pair_names: Iterable[str]
    overlay: Path | None


def has_space(extents: Sequence[Extent], options: JobOptions) -> bool:
    """Return whether the estimated files fit on their disks."""
    needs = _estimate_needs(extents, options)
    return all(sizes.total() <= free_disk_bytes(place) for place, sizes in needs.items())


def require_space(extents: Sequence[Extent], options: JobOptions) -> None:
    """Report how much will be written. Files that a job resumes from or replaces need no further space.

    Compressed files can be arbitrarily small, so they cause at most a warning.

    Raises:
        OSError: The uncompressed files cannot fit.
    """
    for place, sizes in _estimate_needs(extents, options).items():
        if sizes.total():
            _check(place, sizes)


def _estimate_needs(extents: Sequence[Extent], options: JobOptions) -> dict[Path, Counter[str]]:
    """Return the bytes of each format, for one existing folder on each disk."""
    overlays = [_estimate_overlay(extent) for extent in extents]
    needs: dict[Path, Counter[str]] = {}
    if options.out is not None:
        needs[existing_parent(options.out)] = _estimate_files(extents, options.out, options)
        if copies_overlay(options):
            needs[existing_parent(options.out)]["copy of the overlay"] = sum(overlays)
    if options.overlay is not None and any(overlays):
        place = existing_parent(options.overlay.parent)
        place = next((other for other in needs if other.stat().st_dev == place.stat().st_dev), place)
        needs.setdefault(place, Counter())["overlay"] = sum(overlays) + (OVERLAY_COPIES - 1) * max(overlays)
    return needs


def _estimate_files(extents: Sequence[Extent], out: Path, options: JobOptions) -> Counter[str]:
    """Return the bytes that each format will add to the output folder."""
    sizes: Counter[str] = Counter()
    names = [list(extent.pair_names) if (out / RECORD).exists() else [] for extent in extents]
    written = written_before(
        out, {start for name in chain(*names, (it.name for it in extents)) for start in name_starts(name)}
    )
    for extent, pair_names in zip(extents, names, strict=True):
        for name in options.choose_formats(extent.pairs):
            kind = FORMATS[name]
            if kind.is_table:
                has_table = f"{extent.name}{kind.ending}" in written
                sizes[name] += 0 if has_table else extent.pairs * TABLE_BYTES_PER_PAIR
                continue
            known = written.intersection(f"{pair}{kind.ending}" for pair in pair_names)
            present = sum((out / file).exists() for file in known)
            sizes[name] += round(max(extent.pairs - present, 0) * extent.pixels * kind.bytes_per_pixel)
    return sizes


def _estimate_overlay(extent: Extent) -> int:
    if extent.overlay is None or extent.overlay.exists():
        return 0
    return round(extent.pairs * extent.pixels * OVERLAY_BYTES_PER_PIXEL[extent.overlay.suffix.lower()])


def _check(place: Path, sizes: Counter[str]) -> None:
    free = free_disk_bytes(place)
    total = sizes.total()
    if math.isinf(free):
        inform(f"writing about {format_bytes(total)}")
        return
    amounts = f"about {format_bytes(total)}, and the disk of {place} has {format_bytes(free)} free"
    if total <= free:
        inform(f"writing {amounts}")
        return
    large = (f"{name} {format_bytes(size)}" for name, size in sizes.most_common(3) if size)
    advice = (
        f"({', '.join(large)}): choose smaller {option('formats')}, such as pairs and report, or fewer "
        "frames, or another disk"
    )
    exact = sum(size for name, size in sizes.items() if name in FORMATS and not FORMATS[name].is_compressed)
    if exact > free and os.environ.get(DISK_CHECK) != "0":
        raise OSError(f"the job would write {amounts} {advice}; {DISK_CHECK}=0 starts it anyway")
    warn(f"the disk may become full: the job writes {amounts} {advice}")
