"""Read the scalars of TensorBoard's event files."""

import math
import re
from collections.abc import Iterator, Sequence
from itertools import chain, islice
from pathlib import Path

from semraft.runs.foreign.logged import Logged, Point
from semraft.system.notices import warn

RECORD_OVERHEAD = 16
"""The bytes of an event file that hold the length and the checksums of one record."""


def read_events(files: Sequence[Path]) -> Iterator[Logged]:
    """Yield the curves of the event files of one folder, with a warning if a file is cut off or corrupt."""
    from tensorboard.backend.event_processing.event_file_loader import LegacyEventFileLoader
    from tensorboard.util.tensor_util import make_ndarray

    curves: dict[str, list[Point]] = {"": []}  # `add_scalars` writes only into the subfolders of its run.
    purge_step = math.inf
    loaders = {file: LegacyEventFileLoader(str(file)).Load() for file in files}
    heads = {file: list(islice(loaders[file], 1)) for file in files}
    for file in sorted(files, key=lambda file: [event.wall_time for event in heads[file]]):
        size = file.stat().st_size
        for event in chain(heads[file], loaders[file]):
            size -= event.ByteSize() + RECORD_OVERHEAD
            if event.session_log.status == event.session_log.START:
                purge_step = min(purge_step, event.step)
                for points in curves.values():
                    points[:] = [point for point in points if point.step < event.step]
            for entry in event.summary.value:
                is_number = entry.HasField("tensor") and not entry.tensor.string_val
                if is_number and (values := make_ndarray(entry.tensor)).size == 1:
                    entry.simple_value = values.item()
                if entry.HasField("simple_value"):
                    point = Point(event.wall_time, event.step, entry.simple_value)
                    curves.setdefault(entry.tag, []).append(point)
        if size > 0:
            warn(f"{file} is cut off or corrupt: its last {size} bytes are not read")
    folder = files[0].parent
    host = re.sub(r".*tfevents\.\d+\.|\.\d+\.\d+(?![.\d]).*", "", files[0].name)
    yield from (Logged(folder, folder, tag, points, host, "", purge_step) for tag, points in curves.items())
