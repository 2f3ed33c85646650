"""A curve as a file of other training code holds it."""

import math
from pathlib import Path
from typing import NamedTuple


class Point(NamedTuple):
    """One logged value. Its time is 0 if it is unknown."""

    time_s: float
    step: int
    value: float


class Logged(NamedTuple):
    """The values of one tag in one folder of events or in one export."""

    source: Path
    place: Path
    """The folder that logged it. For an export, this is the run's name in the file's folder."""
    tag: str
    points: list[Point]
    host: str = ""
    task: str = ""
    """The id of its task in ClearML."""
    purge_step: float = math.inf
    """The step from which its folder has purged all earlier values."""
