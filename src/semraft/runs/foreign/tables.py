"""Read tables of scalars by step, such as the CSV files that TensorBoard exports."""

import math
import re
from collections.abc import Iterator
from contextlib import suppress
from pathlib import Path

from semraft.runs.foreign.logged import Logged, Point
from semraft.runs.foreign.tags import TAG_IN_NAME, parse_tag
from semraft.storage.table_rows import cells_below, find_header, keyword, read_lines

_DOWNLOAD = re.compile(r"run[-_](?P<run>.*)-tag-(?P<tag>.+)")


def is_table(file: Path) -> bool:
    """Return whether a CSV file is a table of scalars by step. The tables that semraft writes are not."""
    with suppress(ValueError):
        if header := find_header(read_lines(file), ["step"]):
            return not {"variant", "checkpoint"} & set(header.cells)
    return bool(_DOWNLOAD.fullmatch(file.stem))


def read_table(file: Path) -> Iterator[Logged]:
    """Yield the curves of a table with the column Step, and either Value or one column for each tag.

    Raises:
        ValueError: The file is no such table, or nothing names the tag of its values.
    """
    lines = read_lines(file)
    header = find_header(lines, ["step"])
    if header is None:
        raise ValueError(f"{file} has no column Step: pass TensorBoard's folder or one of its exports")
    columns = list(map(keyword, header.cells))
    run, tag = _split_file_name(file)
    if "value" in columns and not tag and "tag" not in columns:
        raise ValueError(f"{file} does not name its curve: rename it as in run-{file.stem}-tag-kitti-epe.csv")
    curves: dict[tuple[Path, str], list[Point]] = {}
    for number, cells in cells_below(file, lines, header):
        row = dict(zip(columns, cells, strict=True))
        named = zip(header.cells, cells, strict=True)
        place = file.parent / row["run"] if row.get("run") else run
        time_s = 0.0
        with suppress(ValueError):  # A spreadsheet may have turned the time into a date.
            time_s = _parse_number(row.get("walltime", ""))
        for name, cell in [(row.get("tag") or tag, row["value"])] if "value" in row else named:
            if cell and row["step"] and keyword(name) not in ("step", "walltime", "run"):
                try:
                    point = Point(time_s, _parse_step(row["step"]), _parse_number(cell))
                    curves.setdefault((place, name), []).append(point)
                except ValueError, OverflowError:
                    if "value" in row or parse_tag(name):  # Another column may hold remarks.
                        fault = f"the step {row['step']!r} or the value {cell!r} is not a number"
                        raise ValueError(f"{file} line {number}: {fault}; export the curve again") from None
    for (place, name), points in curves.items():
        *earlier, last = points
        is_sum = len(earlier) > 2 and last.step == sum(point.step for point in earlier)
        is_sum &= math.isclose(last.value, sum(point.value for point in earlier), rel_tol=1e-2)
        yield Logged(file, place, name, earlier if is_sum else points)


def _split_file_name(file: Path) -> tuple[Path, str]:
    """Return the run and the tag that a file's path names. A browser numbers a repeated name."""
    stem = re.sub(r" ?\(\d+\)$", "", file.stem)
    if match := _DOWNLOAD.fullmatch(stem):
        return file.parent / match["run"], match["tag"]
    if match := TAG_IN_NAME.search(stem) or re.fullmatch("clean|final|chairs", stem):
        return file.parent / stem[: match.start()].strip("-_ ."), match[0]
    if parse_tag(file.parent.name):
        return file.parent.parent / stem, file.parent.name
    return file.parent / stem, ""


def _parse_number(text: str) -> float:
    return float(text.replace(",", ".").replace("\N{MINUS SIGN}", "-"))


def _parse_step(text: str) -> int:
    has_separators = re.fullmatch(r"\d{1,3}([.,'\s]\d{3})+", text)
    return round(_parse_number(re.sub(r"\D", "", text) if has_separators else text))
