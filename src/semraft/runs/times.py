"""The file times.json, which records where the time of a run went."""

import json
from collections.abc import Mapping
from pathlib import Path
from typing import Literal, TypedDict

from semraft.runs.directory import TIMES
from semraft.storage.atomic import write_text
from semraft.storage.records import DamagedFile, read_json

Activity = Literal["data", "step", "statistics", "validation", "checkpoints"]
ACTIVITIES: dict[Activity, str] = {
    "data": "waiting for data",
    "step": "steps",
    "statistics": "statistics",
    "validation": "validation",
    "checkpoints": "checkpoints",
}
"""What the training thread can spend its time on, and the words for it."""


class TimesFile(TypedDict):
    """The content of times.json."""

    seconds: dict[str, float]
    """The wall time of each activity in the main process, summed over the first start and all resumes."""
    notice: str
    """The warning that the run waits for its data, or empty if it has given none since its latest start."""


def read_times(run: Path) -> TimesFile | None:
    """Read a run's times, or return None if the file is missing or corrupt. No result depends on it."""
    try:
        return read_json(run / TIMES, TimesFile)
    except OSError, DamagedFile:
        return None


def write_times(run: Path, times: TimesFile) -> None:
    """Write a run's times atomically."""
    write_text(run / TIMES, json.dumps(times, indent=2) + "\n")


def shares_pct(seconds: Mapping[str, float]) -> dict[str, float]:
    """Return the percentage of each measured activity. The result is empty if no time has passed."""
    total_s = sum(seconds.values())
    return {name: 100 * seconds[name] / total_s for name in ACTIVITIES if name in seconds and total_s > 0}
