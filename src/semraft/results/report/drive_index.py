"""The viewer's list of the drives of a folder, which it reads from the start of their pages."""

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
from semraft.storage.pages.charts import format_clock
from semraft.storage.pages.drives import DriveSummary
from semraft.storage.pages.page import printable, read_head, render_html

TEMPLATE = Path(__file__).with_name("drive_index.html.jinja")
PAGE_ENDING = FORMATS["report"].ending
TABLES = {kind.ending: name for name, kind in FORMATS.items() if kind.is_table and name != "report"}
"""The format of a drive's table, by the ending of its file."""
SPARK_WIDTH = 120
SPARK_HEIGHT = 24


class _Entry(NamedTuple):
    link: str
    name: str
    summary: DriveSummary
    spark: str
    tables: list[tuple[str, str]]


def read_summary(page: Path) -> DriveSummary | None:
    """Return the summary in the page of a drive, or None for any other file."""
    if not page.name.endswith(PAGE_ENDING):
        return None
    try:
        match = re.search(r'<meta name="semraft-drive" content="([^"]*)">', read_head(page))
        return None if match is None else msgspec.json.decode(html.unescape(match[1]), type=DriveSummary)
    except OSError, ValueError:
        return None


def find_drives(folder: Path, files: Iterable[Path]) -> dict[Path, DriveSummary]:
    """Return the summary of each of these files that is the page of a drive, by its path in the folder."""
    return {file.relative_to(folder): summary for file in files if (summary := read_summary(file))}


def find_tables(page: Path) -> dict[Path, str]:
    """Return the format of each table that lies beside the page of a drive."""
    name = page.name.removesuffix(PAGE_ENDING)
    tables = {page.with_name(name + ending): kind for ending, kind in TABLES.items()}
    return {table: kind for table, kind in tables.items() if name != page.name and table.is_file()}


def address_of(path: Path) -> str:
    """Return the relative address of a relative path."""
    return quote(os.fsencode(path.as_posix()))


def render_index(
    folder: Path,
    drives: dict[Path, DriveSummary],
    problems: Sequence[str] = (),
    links: Sequence[tuple[str, str]] = (),
    videos: Sequence[object] = (),
    cut_files: Sequence[str] = (),
) -> str:
    """Return the index page of a folder.

    Args:
        drives: The result of `find_drives`.
        problems: The lines about videos that failed.
        links: The address and the text of further links.
        videos: The videos to show, as `list_gallery` returns them.
        cut_files: The names of the files that are cut off.
    """
    summaries = drives.values()
    top_km_h = max((speed or 0 for summary in summaries for speed in summary.speeds_km_h), default=0)
    entries = [
        _Entry(
            address_of(page),
            page.as_posix().removesuffix(PAGE_ENDING),
            drives[page],
            _spark(drives[page].speeds_km_h, top_km_h),
            [
                (address_of(table.relative_to(folder)), kind)
                for table, kind in find_tables(folder / page).items()
            ],
        )
        for page in sorted(sorted(drives), key=natural_order)
    ]
    values = {
        "title": f"{len(entries)} drive" + ("" if len(entries) == 1 else "s"),
        "entries": entries,
        "duration_s": round(math.fsum(summary.duration_s or 0 for summary in summaries), 2),
        "distance_m": round(math.fsum(summary.distance_m or 0 for summary in summaries), 1),
        "problems": problems,
        "videos": videos,
        "cut_files": cut_files,
        "page_ending": PAGE_ENDING,
        "links": links,
        "clock": format_clock,
        "spark_size": (SPARK_WIDTH, SPARK_HEIGHT),
    }
    return printable(render_html(TEMPLATE, values, ["drive.css", "gallery.css"]))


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
