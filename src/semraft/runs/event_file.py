"""The files from which TensorBoard draws a run's curves."""

import re
from pathlib import Path
from time import time

CURVES = "events.out.tfevents.*"


class EventFile:
    """A new file of curves, which replaces the points of earlier files from `first_step` on.

    It is written in the calling thread. The thread of `SummaryWriter` ends on a full disk, after which its
    caller can wait forever, or get the error when the run is already over.
    """

    def __init__(self, run: Path, first_step: int) -> None:
        # These imports would slow down `semraft --help`.
        from tensorboard.compat.proto.event_pb2 import Event, SessionLog
        from tensorboard.summary.writer.record_writer import RecordWriter

        self._event = Event
        self._records = RecordWriter(_next_path(run).open("xb"))
        start = SessionLog(status=SessionLog.START)
        for event in (
            Event(wall_time=time(), file_version="brain.Event:2"),
            Event(wall_time=time(), step=first_step, session_log=start),
        ):
            self._records.write(event.SerializeToString())

    def add_scalar(self, name: str, value: float, step: int, /) -> None:
        """Record one scalar."""
        event = self._event(wall_time=time(), step=step)
        event.summary.value.add(tag=name, simple_value=value)
        self._records.write(event.SerializeToString())

    def flush(self) -> None:
        """Make the recorded scalars visible to TensorBoard."""
        self._records.flush()

    def close(self) -> None:
        """Flush any pending scalars and close the file."""
        self._records.close()


def _next_path(run: Path) -> Path:
    """Return a name that sorts last, even if the clock is behind, because TensorBoard reads in that order."""
    earlier_s = [int(match[0]) for path in run.glob(CURVES) if (match := re.search(r"\d{10}", path.name))]
    time_s = max(int(time()), max(earlier_s, default=0) + 1)
    return run / CURVES.replace("*", f"{time_s:010d}.semraft")
