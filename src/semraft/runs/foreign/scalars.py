"""Read the scalars of TensorBoard's event files, and of its CSV exports."""

import math
import re
from collections.abc import Iterator
from contextlib import suppress
from pathlib import Path
from typing import NamedTuple

from semraft.runs.foreign.names import GENERIC_FOLDER
from semraft.runs.foreign.tags import TAG_IN_NAME, VALIDATION, parse_tag
from semraft.storage.table_rows import cells_below, find_header, keyword, read_lines
from semraft.system.notices import warn

RECORD_OVERHEAD = 16
"""The bytes of an event file that hold the length and the checksums of one record."""
_DOWNLOAD = re.compile(r"run[-_](?P<run>.*)-tag-(?P<tag>.+)")


class Scalar(NamedTuple):
    """One logged value."""

    time_s: float
    step: int
    value: float
    tag: str
    place: Path
    """The folder of its run. For a CSV file, this is the run's name in the file's folder."""


def read_events(file: Path) -> Iterator[Scalar]:
    """Yield the scalars of an event file, with a warning if it is cut off or corrupt."""
    from tensorboard.backend.event_processing.event_file_loader import RawEventFileLoader
    from tensorboard.compat.proto.event_pb2 import Event
    from tensorboard.util.tensor_util import make_ndarray

    place, prefix = _place_of(file.parent)
    size = file.stat().st_size
    for record in RawEventFileLoader(str(file)).Load():
        size -= len(record) + RECORD_OVERHEAD
        event = Event.FromString(record)
        for entry in event.summary.value:
            values = [entry.simple_value] if entry.HasField("simple_value") else []
            if entry.HasField("tensor") and not entry.tensor.string_val:  # TensorFlow writes these.
                values = make_ndarray(entry.tensor).ravel()
            if len(values) == 1:
                yield Scalar(event.wall_time, event.step, float(values[0]), prefix + entry.tag, place)
    if size > 0:
        warn(f"{file} is cut off or corrupt: its last {size} bytes are not read")


def _place_of(folder: Path) -> tuple[Path, str]:
    """Return the run of a folder, and the prefix of its tags if it holds only the validations."""
    is_validation = re.fullmatch(VALIDATION, folder.name, re.I)
    if is_validation or GENERIC_FOLDER.fullmatch(folder.name):
        return _place_of(folder.parent)[0], "val/" if is_validation else ""
    return folder, ""


def is_export(file: Path) -> bool:
    """Return whether a file is a table of scalars by step. The tables that semraft writes are not."""
    if file.suffix.lower() not in (".csv", ".tsv"):
        return False
    with suppress(ValueError):
        if header := find_header(read_lines(file), ["step"]):
            return not {"variant", "checkpoint"} & set(header.cells)
    return bool(_DOWNLOAD.fullmatch(file.stem))


def read_export(file: Path) -> Iterator[Scalar]:
    """Yield the scalars of a table with the column Step, and either Value or one column for each tag.

    Raises:
        ValueError: The file is no such table, or nothing names the tag of its values.
    """
    lines = read_lines(file)
    header = find_header(lines, ["step"])
    if header is None:
        raise ValueError(
            f"{file} has no column Step: pass TensorBoard's folder or a CSV file that it exported"
        )
    columns = list(map(keyword, header.cells))
    run, tag = _split_file_name(file)
    if "value" in columns and not tag and "tag" not in columns:
        raise ValueError(f"{file} does not name its curve: rename it as in run-{file.stem}-tag-kitti-epe.csv")
    for number, cells in cells_below(file, lines, header):
        row = dict(zip(columns, cells, strict=True))
        named = (
            {row.get("tag") or tag: row["value"]}
            if "value" in row
            else dict(zip(header.cells, cells, strict=True))
        )
        place, prefix = _place_of(file.parent / row["run"] if row.get("run") else run)
        time_s = 0.0
        with suppress(ValueError):  # A spreadsheet may have turned the time into a date.
            time_s = _parse_number(row.get("walltime", ""))
        for name, cell in named.items():
            if cell and row["step"] and keyword(name) not in ("step", "walltime", "run"):
                try:
                    value = _parse_number(cell) if parse_tag(prefix + name) else math.nan
                    yield Scalar(time_s, _parse_step(row["step"]), value, prefix + name, place)
                except ValueError, OverflowError:
                    fault = f"the step {row['step']!r} or the value {cell!r} is not a number"
                    raise ValueError(f"{file} line {number}: {fault}; export the curve again") from None


def _split_file_name(file: Path) -> tuple[Path, str]:
    """Return the run and the tag that a file's path names. A browser numbers a repeated name."""
    stem = re.sub(r" ?\(\d+\)$", "", file.stem)
    if match := _DOWNLOAD.fullmatch(stem):
        return file.parent / match["run"], match["tag"]
    if matches := list(TAG_IN_NAME.finditer(stem)):
        match = matches[-1]
        return file.parent / (stem[: match.start()] + stem[match.end() :]).strip("-_ ."), match[0]
    if parse_tag(file.parent.name):
        return file.parent.parent / stem, file.parent.name
    return file.parent / stem, ""


def _parse_number(text: str) -> float:
    return float(text.replace(",", ".").replace("\N{MINUS SIGN}", "-"))


def _parse_step(text: str) -> int:
    has_separators = re.fullmatch(r"\d{1,3}([.,'\s]\d{3})+", text)
    return round(_parse_number(re.sub(r"\D", "", text) if has_separators else text))
