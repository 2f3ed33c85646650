"""The viewer's list of the drives of a folder, which it reads from the start of their pages."""

import html
import math
import re
from collections.abc import Iterable, Sequence
from pathlib import Path
from typing import NamedTuple

import msgspec

from semraft.config.formats import FORMATS
from semraft.storage.pages.charts import format_clock
from semraft.storage.pages.drives import DriveSummary
from semraft.storage.pages.page import address_of, printable, read_head, render_html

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
    is_truncated: bool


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


def _find_tables(page: Path) -> dict[Path, str]:
    """Return the format of each table that lies beside the page of a drive."""
    name = page.name.removesuffix(PAGE_ENDING)
    tables = {page.with_name(name + ending): kind for ending, kind in TABLES.items()}
    return {table: kind for table, kind in tables.items() if table.is_file()}


def _name_drive(page: Path, summary: DriveSummary) -> str:
    """Return the path of a page without its ending, or with the title if that adds the frames' folders."""
    name = page.as_posix().removesuffix(PAGE_ENDING)
    adds_folders = summary.name.endswith(f"/{Path(name).name}") and not name.endswith(summary.name)
    return (page.parent / summary.name).as_posix() if adds_folders else name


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
        cut_files: The names of the files that are truncated.
    """
    summaries = drives.values()
    top_km_h = max((speed or 0 for summary in summaries for speed in summary.speeds_km_h), default=0)
    entries = [
        _Entry(
            address_of(page),
            _name_drive(page, drives[page]),
            drives[page],
            _spark(drives[page].speeds_km_h, top_km_h),
            [
                (address_of(table.relative_to(folder)), kind)
                for table, kind in _find_tables(folder / page).items()
            ],
            page.as_posix() in cut_files,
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
