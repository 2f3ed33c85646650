"""The index of the drives of a folder, which it reads from the start of their pages."""

import html
import math
import os
import re
from collections.abc import Iterable, Sequence
from pathlib import Path
from typing import NamedTuple
from urllib.parse import quote

import msgspec

from semraft.config.formats import FORMATS
from semraft.results.report.drive_log import printable
from semraft.results.report.figures import format_clock
from semraft.results.report.page import read_head, render_html

INDEX = "index.html"
SPARK_WIDTH = 120
SPARK_HEIGHT = 24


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


class _Entry(NamedTuple):
    link: str
    summary: DriveSummary
    spark: str


def read_summary(page: Path) -> DriveSummary | None:
    """Return the summary in the page of a drive, or None for any other file."""
    if not page.name.endswith(FORMATS["report"].ending):
        return None
    try:
        match = re.search(r'<meta name="semraft-drive" content="([^"]*)">', read_head(page))
        return None if match is None else msgspec.json.decode(html.unescape(match[1]), type=DriveSummary)
    except (OSError, ValueError):
        return None


def find_drives(folder: Path, files: Iterable[Path]) -> dict[Path, DriveSummary]:
    """Return the summary of each of these files that is the page of a drive, by its path in the folder."""
    return {file.relative_to(folder): summary for file in files if (summary := read_summary(file))}


def render_index(
    drives: dict[Path, DriveSummary], problems: Sequence[str] = (), links: Sequence[tuple[str, str]] = ()
) -> str:
    """Return the index page.

    Args:
        drives: The result of `find_drives`.
        problems: The lines about videos that failed.
        links: The address and the text of further links.
    """
    summaries = drives.values()
    top_km_h = max((speed or 0 for summary in summaries for speed in summary.speeds_km_h), default=0)
    entries = [
        _Entry(quote(os.fsencode(page.as_posix())), drives[page], _spark(drives[page].speeds_km_h, top_km_h))
        for page in sorted(sorted(drives), key=natural_order)
    ]
    values = {
        "title": f"{len(entries)} drive" + ("" if len(entries) == 1 else "s"),
        "entries": entries,
        "duration_s": round(math.fsum(summary.duration_s or 0 for summary in summaries), 2),
        "distance_m": round(math.fsum(summary.distance_m or 0 for summary in summaries), 1),
        "problems": [printable(line) for line in problems],
        "links": links,
        "clock": format_clock,
        "spark_size": (SPARK_WIDTH, SPARK_HEIGHT),
    }
    return render_html("drive_index.html.jinja", values, ["drive.css"])


def natural_order(path: Path) -> list[str | int]:
    """Return a sort key that puts `f_10` after `f_2`."""
    return [int(part) if at % 2 else part for at, part in enumerate(re.split(r"(\d+)", path.as_posix()))]


def _spark(speeds: Sequence[int | None], top_km_h: int) -> str:
    """Return the data of an SVG path of a drive's speeds. All drives share the scale."""
    parts = []
    command = "M"
    for at, speed in enumerate(speeds):
        if speed is not None:
            x = SPARK_WIDTH * at / max(len(speeds) - 1, 1)
            parts.append(f"{command}{x:.0f} {SPARK_HEIGHT * (1 - speed / max(top_km_h, 1)):.1f}")
        command = "M" if speed is None else "L"
    return "".join(parts)
