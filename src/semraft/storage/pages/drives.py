"""What a job leaves for the viewer: the summary in a drive's page, or the reason why it has no page."""

from pathlib import Path

import msgspec

from semraft.storage.output_folder import OutputFolder
from semraft.storage.pages.page import printable

FAILURE = "failure"
"""The kind of the lines in a folder's record that hold why a video has no page."""


class DriveSummary(msgspec.Struct, frozen=True):
    """The figures of a drive. None means that a value is not known. Later fields need a default."""

    name: str
    pairs: int
    duration_s: float | None
    distance_m: float | None
    """The length of the steps that were measured."""
    mean_km_h: float | None
    top_km_h: float | None
    no_speed_frac: float
    closest_m: float | None
    speeds_km_h: list[int | None]
    """A few speeds from the start to the end."""
    lacks_road: bool = False
    """Whether most pairs show neither a road nor a stop."""
    motion_fracs: dict[str, float] = {}
    """The fractions of the time that are "driving", "standing" and "unknown". Early pages lack them."""


def record_failure(out: Path, name: str, problem: str) -> None:
    """Record why a video has failed. An empty `problem` withdraws an earlier one."""
    file = f"{name}.{FAILURE}"
    folder = OutputFolder(out, wanted=[file])
    if problem or file in folder.lines:
        out.mkdir(parents=True, exist_ok=True)
        folder.add({"file": file, "kind": FAILURE, "problem": printable(problem)})


def read_failures(out: Path) -> list[str]:
    """Return the reason for each video whose latest job in a folder has failed."""
    lines = OutputFolder(out, wanted=[], text=f'"kind": "{FAILURE}"').lines.values()
    return sorted(problem for line in lines if (problem := line.get("problem")))
