"""Read the scalars of TensorBoard's event files."""

import logging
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
    from tensorboard.backend.event_processing.event_accumulator import SCALARS, EventAccumulator
    from tensorboard.backend.event_processing.event_file_loader import LegacyEventFileLoader
    from tensorboard.util.tensor_util import make_ndarray

    logging.getLogger("tensorboard").setLevel(logging.ERROR)  # It warns of each restart.
    folder = files[0].parent
    accumulator = EventAccumulator(str(folder), {SCALARS: 0})
    loaders = {file: LegacyEventFileLoader(str(file)).Load() for file in files}
    heads = {file: list(islice(loaders[file], 1)) for file in files}
    # `Reload` would order the files by name, skip a corrupt end silently, and keep tensors after a restart.
    for file in sorted(files, key=lambda file: [event.wall_time for event in heads[file]]):
        size = file.stat().st_size
        for event in chain(heads[file], loaders[file]):
            size -= event.ByteSize() + RECORD_OVERHEAD
            for entry in event.summary.value:
                is_number = entry.HasField("tensor") and not entry.tensor.string_val
                if is_number and (values := make_ndarray(entry.tensor)).size == 1:
                    entry.simple_value = values.item()
            accumulator._ProcessEvent(event)
        if size > 0:
            warn(f"{file} is cut off or corrupt: its last {size} bytes are not read")
    host = re.sub(r".*tfevents\.\d+\.|\.\d+\.\d+(?![.\d]).*", "", files[0].name)
    yield Logged(folder, folder, "", [])  # `add_scalars` writes only into the subfolders of its run.
    for tag in accumulator.Tags()[SCALARS]:
        points = [Point(each.wall_time, each.step, each.value) for each in accumulator.Scalars(tag)]
        yield Logged(folder, folder, tag, points, host)
