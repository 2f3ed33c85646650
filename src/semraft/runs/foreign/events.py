"""Read the scalars of TensorBoard's event files."""

import re
from collections.abc import Iterator, Sequence
from pathlib import Path

from semraft.runs.foreign.logged import Logged, Point
from semraft.system.notices import warn

RECORD_OVERHEAD = 16
"""The bytes of an event file that hold the length and the checksums of one record."""


def read_events(files: Sequence[Path]) -> Iterator[Logged]:
    """Yield the curves of the event files of one folder, with a warning if a file is truncated or corrupt."""
    from tensorboard.backend.event_processing.event_file_loader import LegacyEventFileLoader
    from tensorboard.util.tensor_util import make_ndarray

    curves: dict[str, list[Point]] = {"": []}  # `add_scalars` writes only into the subfolders of its run.
    for number, file in enumerate(files):
        size = file.stat().st_size
        for event in LegacyEventFileLoader(str(file)).Load():
            size -= event.ByteSize() + RECORD_OVERHEAD
            for entry in event.summary.value:
                is_number = entry.HasField("tensor") and not entry.tensor.string_val
                if is_number and (values := make_ndarray(entry.tensor)).size == 1:
                    entry.simple_value = values.item()
                if entry.HasField("simple_value"):
                    point = Point(event.wall_time, event.step, entry.simple_value, number)
                    curves.setdefault(entry.tag, []).append(point)
        if size > 0:
            warn(f"{file} is truncated or corrupt: its last {size} bytes are not read")
    folder = files[0].parent
    host = re.sub(r".*tfevents\.\d+\.|\.\d+\.\d+(?![.\d]).*", "", files[0].name)
    yield from (Logged(folder, folder, tag, points, host) for tag, points in curves.items())
