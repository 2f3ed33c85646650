"""Boxes in named columns: the rows of a table with a header, and the objects of a JSON list."""

import ast
from collections.abc import Iterable, Iterator, Sequence
from functools import lru_cache
from itertools import chain, islice
from pathlib import Path
from typing import Any

import numpy as np

from semraft.config.formats import IMAGES
from semraft.data.objects.boxes.box_columns import KNOWN_TITLES, NUMBER, find_columns, find_points
from semraft.data.objects.boxes.box_rows import has_box, located, parse_row, parse_whole, with_point
from semraft.data.objects.boxes.column_choice import ROUNDING_PX, Columns
from semraft.data.objects.boxes.mixed_sequences import SourcedRow, check_one_sequence
from semraft.data.objects.detections import Detection, DetectionFile, FrameDetections, box_around
from semraft.storage.table_rows import (
    DELIMITERS,
    SPACES,
    Header,
    as_damaged,
    cells_below,
    keyword,
    possible_headers,
    readings_of,
    without_placeholder,
)

TABLE = "a table of boxes"
LIST = "a list of boxes"
SAMPLED_ROWS = 1000
MOT_ENDING = ["-1"] * 3
_NESTED = ("box", "segments")
"""The columns of Ultralytics that hold dictionaries."""

type NamedRow = tuple[str, dict[str, Any]]
"""The place of a row in its file, and its values by their titles."""


def find_box_header(lines: Sequence[str]) -> Header | None:
    """Return the first line that has the columns of a box. NumPy writes that line as a comment."""
    lines = [line.lstrip("# ") for line in lines]
    for delimiters in (DELIMITERS, SPACES):
        for header in possible_headers(lines, delimiters):
            if find_columns(header.cells) or {"name", "box"} <= set(map(keyword, header.cells)):
                return header
    return None


def read_box_table(path: Path, lines: Sequence[str], header: Header) -> DetectionFile:
    """Read the rows below the header that `find_box_header` has found."""
    return read_named_rows(path, _named_rows(path, lines, header), TABLE, header.cells)


def read_named_rows(path: Path, rows: Iterator[NamedRow], kind: str, header: list[str]) -> DetectionFile:
    """Group the boxes of some rows by their frame number, or else by the name of their image.

    Raises:
        DamagedFile: A row is invalid, or the rows belong to several sequences.
    """
    frames: FrameDetections = {}
    sourced: list[SourcedRow] = []
    columns: dict[str, int] = {}
    names = {}
    with as_damaged(path):
        rows = ((place, _flatten(place, row)) for place, row in rows)
        sample = list(islice(rows, SAMPLED_ROWS))
        titles = list(dict.fromkeys(title for _, row in sample for title in row)) or header
        choice = Columns({key: [_cell(row.get(key)) for _, row in sample] for key in titles})
        find = lru_cache(choice.find)
        for place, row in chain(sample, rows):
            with located(place, (ValueError, TypeError, KeyError)):
                cells = list(map(_cell, row.values()))
                named = next((at for at, cell in enumerate(cells) if cell.lower().endswith(IMAGES)), None)
                columns = find(tuple(row), named)
                frame = _frame_of(cells, columns)
                source = " ".join(cells[columns[name]] for name in ("video", "image") if name in columns)
                detections = frames.setdefault(frame, [])
                if has_box(cells, columns):
                    box = parse_row(cells, columns)[1]._replace(is_tight=choice.is_own)
                    detections.append(_with_outline(box, row, choice.of_box))
                if choice.is_own:
                    names[frame] = str(row["name"])
                if source:
                    sourced.append(SourcedRow(place, source, frame))
        check_one_sequence(sourced)
    if not frames and not choice.is_own:
        return DetectionFile("", {None: []})
    is_mot = "bbleft" in map(keyword, titles) or (bool(sample) and [*sample[0][1].values()][7:] == MOT_ENDING)
    unknown = (title.strip() for title in titles if keyword(title) not in (*KNOWN_TITLES, *_NESTED))
    unused = tuple(unknown) if None in frames and "box" not in titles else ()
    return DetectionFile(
        kind,
        frames,
        first_number=0 if choice.is_own else 1 if is_mot else None,
        has_plain_xy=columns.keys() >= {"x", "width"} and not choice.has_proven_corner,
        unused=unused,
        warning="; ".join(choice.notices),
        frame_names=names if choice.is_own else None,
    )


def _named_rows(path: Path, lines: Sequence[str], header: Header) -> Iterator[NamedRow]:
    """Yield the rows of a table."""
    titles = [keyword(title) if keyword(title) in _NESTED else title for title in header.cells]
    # Blanks distinguish the columns that repeat a title.
    places = {title + " " * titles[:at].count(title): at for at, title in enumerate(titles)}
    numeric = [at for name, at in find_columns(titles).items() if name != "score"]
    for number, cells in unambiguous_rows(cells_below(path, lines, header), numeric, header.delimiter):
        yield f"line {number}", {title: cells[at] for title, at in places.items()}


def unambiguous_rows(
    rows: Iterable[tuple[int, list[str]]], columns: Sequence[int], delimiter: str
) -> Iterator[tuple[int, list[str]]]:
    """Yield numbered rows. Raise a ValueError if a comma or a point in `columns` may separate thousands."""
    ambiguous: dict[str, str] = {}
    decimal_marks = set()
    for number, cells in rows:
        for cell in (cells[at] for at in columns if at < len(cells) and not cells[at].isdigit()):
            mark = "," if "," in cell else "."
            if mark in decimal_marks or mark not in cell or not NUMBER.fullmatch(cell):
                continue
            # No frame is ten thousand pixels wide.
            if len(cell) == len("1,280") and (either := readings_of(cell, delimiter)):
                ambiguous.setdefault(mark, f"line {number}: {cell!r} is ambiguous: write {either}")
            else:
                decimal_marks.add(mark)
        yield number, cells
    if doubtful := ambiguous.keys() - decimal_marks:
        raise ValueError(ambiguous[min(doubtful)])


def _cell(value: object) -> str:
    return with_point(without_placeholder(str(value)))


def _flatten(place: str, row: dict[str, Any]) -> dict[str, Any]:
    """Add the values of a nested box to its row. In a CSV file, nested values are Python literals."""
    for title in _NESTED:
        if isinstance(row.get(title), str) and row[title].startswith("{"):
            try:
                row = row | {title: ast.literal_eval(row[title])}
            except (SyntaxError, ValueError, MemoryError, RecursionError) as error:
                raise ValueError(f"{place}: expected a box such as {{'x1': 10, ...}}") from error
    box = row["box"] if isinstance(row.get("box"), dict) else {}
    return row | {str(title): value for title, value in box.items()}


def _frame_of(cells: Sequence[str], columns: dict[str, int]) -> int | str | None:
    if "frame" in columns:
        return parse_whole(cells[columns["frame"]], "frame", 0)
    if "image" not in columns:
        return None
    if not (name := cells[columns["image"]]):
        raise ValueError("names no image: fill in the name in every row")
    return name


def _with_outline(detection: Detection, row: dict[str, Any], box_titles: Sequence[str]) -> Detection:
    """Add the polygon of a segment, or the corners of an oriented box. Keypoints leave the box as it is."""
    numbered = find_points(tuple(row))
    are_corners = 1 in numbered and numbered[1][0] in box_titles
    if isinstance(outline := row.get("segments"), dict) and outline:
        xs, ys = outline["x"], outline["y"]
    elif list(numbered)[: 4 if are_corners else None] == [1, 2, 3, 4]:
        xs, ys = ([_cell(row[numbered[number][axis]]) for number in (1, 2, 3, 4)] for axis in (0, 1))
    else:
        return detection
    if len(xs) < 3 or None in xs or "" in xs:
        return detection
    points = np.array([xs, ys], float).T.reshape(-1, 2)
    box = box_around(points)
    before, after = np.subtract(box, detection.box).reshape(2, 2)
    is_turned_box = np.abs(before + after).max() <= ROUNDING_PX and (before - after).sum() <= 2 * ROUNDING_PX
    return (
        detection._replace(box=box, outline=[points])
        if outline or are_corners or is_turned_box
        else detection
    )
