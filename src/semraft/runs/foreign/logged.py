"""A curve as a file of other training code holds it."""

import math
from pathlib import Path
from typing import NamedTuple

ROUNDING = 1e-2
"""The relative difference between two copies of a value, one of which a spreadsheet may have rounded."""


class Point(NamedTuple):
    """One logged value. Its time is 0 if it is unknown."""

    time_s: float
    step: int
    value: float
    file: int = 0
    """The number of its event file in the folder."""

    def differs_from(self, other: Point) -> bool:
        """Return whether two values are not copies of each other."""
        is_far = abs(self.value - other.value) > ROUNDING * abs(self.value)
        return is_far or math.isfinite(self.value) != math.isfinite(other.value)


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
