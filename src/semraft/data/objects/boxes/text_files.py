"""Text files of detections: the recognition of their format, and the formats without a header."""

import re
from collections.abc import Callable, Sequence
from contextlib import suppress
from itertools import islice, takewhile, zip_longest
from math import isnan, nan
from pathlib import Path
from statistics import median_low

from semraft.data.objects.boxes.box_columns import NUMBER, find_columns
from semraft.data.objects.boxes.box_rows import located, mot_columns, parse_mots, parse_row, with_point
from semraft.data.objects.boxes.box_tables import (
    MOT_ENDING,
    find_box_header,
    read_box_table,
    unambiguous_rows,
)
from semraft.data.objects.boxes.yolo_rows import YoloLayout, infer_layout
from semraft.data.objects.detections import Detection, DetectionFile, FrameDetections
from semraft.sample import DamagedFile, spread
from semraft.storage.spreadsheet import decode_text
from semraft.storage.table_rows import MAX_TITLE_LINES, SPACES, Header, as_damaged, split_cells, split_lines

MAX_FILE_BYTES = 2**29
"""Maximum size of a file of detections, which is held in memory. It is enough for ten million boxes."""
MAX_LINE_LENGTH = 2**20
SAMPLED_FILES, SAMPLED_ROWS = 50, 1000
NOT_XML = "semraft reads no XML or ZIP files: export from CVAT as COCO, YOLO or MOT, and unpack the archive"

_MOT_WIDTH = 10
_MOT_BOX = range(2, 6)
_YOLO_COLUMNS = ("x", "y", "width", "height"), ("center_x", "center_y", "width", "height")

type Line = tuple[int, str]
"""The number and the text of a line."""


def read_user_text(path: Path) -> str:
    """Read a text file in any common encoding."""
    if (size := path.stat().st_size) > MAX_FILE_BYTES:
        raise DamagedFile(
            path,
            f"has {size >> 20} MB, but the limit is {MAX_FILE_BYTES >> 20} MB: drop the detections with low "
            "scores, or write one file for each frame",
        )
    with as_damaged(path):
        if path.suffix.lower() in (".xml", ".zip"):
            raise ValueError(NOT_XML)
        return decode_text(path.read_bytes())


def read_text_file(path: Path, stated: str = "auto", yolo: YoloLayout | None = None) -> DetectionFile:
    """Read a text file of detections.

    Args:
        stated: Its format, or "auto" to recognize it from a sample of the rows.
        yolo: The layout of the rows, if the file belongs to a set of YOLO files.
    """
    lines = _read_lines(path)
    if header := _table_header(lines, stated):
        return read_box_table(path, *_as_plain_table(lines, header))
    titles, rows = _find_rows(path, lines, is_yolo=yolo is not None)
    if not rows:
        return DetectionFile("", {None: []})
    delimiter = next((_delimiter(line) for _, line in rows if _is_row(line)), SPACES)
    sample = _sample_rows(rows, SAMPLED_ROWS)
    detections_by_frame: FrameDetections = {}
    with as_damaged(path):
        with located(f"line {rows[0][0]}", (ValueError, IndexError)):
            _require_known_titles(titles, len(_cells(rows[0][1], delimiter)))
            kind, parse, first_number = _choose_parser(sample, stated, yolo)
        split = ((number, _split(line, delimiter)) for number, line in rows)
        for number, cells in unambiguous_rows(split, _MOT_BOX if "MOT" in kind else (), delimiter):
            with located(f"line {number}", (ValueError, IndexError)):
                if kind != "MOTS" and "YOLO" not in kind and len(cells) != len(sample[0]):
                    raise ValueError(f"has {len(cells)} values, but the first row has {len(sample[0])}")
                frame, detection = parse(list(map(with_point, cells)))
            detections_by_frame.setdefault(frame, []).append(detection)
    return DetectionFile(kind, detections_by_frame, first_number)


def find_yolo_layout(files: Sequence[Path], stated: str) -> YoloLayout | None:
    """Return the layout that a set of text files shares, or None if most of them are not YOLO's."""
    rows, other_count = list[list[str]](), 0
    for file in spread(files, SAMPLED_FILES):
        if file.suffix.lower() == ".json" or file.stat().st_size > MAX_LINE_LENGTH:
            continue
        with suppress(DamagedFile):  # It is reported when the file is read.
            lines = _read_lines(file)
            _, file_rows = _find_rows(file, lines, is_yolo=True)
            if sample := _sample_rows(file_rows, SAMPLED_ROWS // min(len(files), SAMPLED_FILES)):
                is_yolo = _is_yolo(sample, stated) and not _table_header(lines, stated)
                rows, other_count = rows + sample * is_yolo, other_count + len(sample) * (not is_yolo)
    return infer_layout(rows, stated) if len(rows) > other_count else None


def _read_lines(path: Path) -> list[str]:
    lines = split_lines(read_user_text(path).replace("\u2212", "-"))
    if long := [number for number, line in enumerate(lines, 1) if len(line) > MAX_LINE_LENGTH]:
        raise DamagedFile(path, f"line {long[0]}: has more than {MAX_LINE_LENGTH:,} characters")
    return lines


def _table_header(lines: Sequence[str], stated: str) -> Header | None:
    """Return the header above the first row, unless it only names the columns of YOLO's rows."""
    header = find_box_header(list(takewhile(lambda line: not _is_row(line), lines[:MAX_TITLE_LINES])))
    if header is None or stated.startswith("yolo"):
        return None
    columns = find_columns(header.cells)
    is_in_order = any([*map(columns.get, names)] == [1, 2, 3, 4] for names in _YOLO_COLUMNS)
    if stated != "auto" or not is_in_order or columns.keys() & {"frame", "image"}:
        return header
    numbers = _medians(_sample_rows(list(enumerate(lines)), SAMPLED_ROWS))
    return None if numbers and _are_fractions(numbers) else header


def _as_plain_table(lines: Sequence[str], header: Header) -> tuple[list[str], Header]:
    """Undo what a script adds to a table: comments, units, repeated titles, and a separate header.

    Such a header may have another delimiter than the rows, and may name only the first columns of MOT.
    """
    units = takewhile(lambda line: re.fullmatch(r"[^\d.]*", line), lines[header.start + 1 : MAX_TITLE_LINES])
    above = {line.strip() for line in (*lines[: header.start + 1], *units) if line.count('"') % 2 == 0}
    above.update(map(str.strip, lines[: header.start]))
    plain = []
    is_quoted = False
    for line in lines:
        is_skipped = not is_quoted and (_is_comment(line) or line.strip() in above)
        plain.append("\n" if is_skipped else line)
        is_quoted ^= plain[-1].count('"') % 2 == 1
    first = next(filter(str.strip, plain), "")
    fits = not _is_row(first) or _has_four_numbers(split_cells(first, header.delimiter))
    delimiter = header.delimiter if fits else _delimiter(first)
    cells = split_cells(first, delimiter)
    titles = header.cells
    if len(cells) == _MOT_WIDTH and cells[-3:] == MOT_ENDING:
        titles = titles + [""] * (_MOT_WIDTH - len(titles))
    plain[header.start] = lines[header.start].lstrip("# ")
    return plain, Header(header.start, delimiter, titles)


def _find_rows(path: Path, texts: Sequence[str], is_yolo: bool) -> tuple[list[str], list[Line]]:
    """Return the lines above the first row, and the rows."""
    stripped = enumerate(map(str.strip, texts), 1)
    lines = [(number, line) for number, line in stripped if line.strip(',;|"\t ')]
    # If the header starts with an empty cell, the rows start with their own numbers and need named columns.
    if lines and _numbers_columns(lines[0][1]) and not texts[lines[0][0] - 1][0].isspace():
        del lines[0]
    # In a set of YOLO files, a row of a mask without points may have fewer than four numbers.
    is_row = (lambda line: _is_row(line) or all(map(NUMBER.fullmatch, line.split()))) if is_yolo else _is_row
    starts = (at for at, (_, line) in enumerate(lines[:MAX_TITLE_LINES]) if is_row(line))
    if (start := next(starts, None)) is None:
        for number, line in lines:
            if line[0] != "#" and not find_box_header([line]):
                raise DamagedFile(path, f"line {number}: expected a box or polygon, got {line[:60]!r}")
        return [], []
    titles = [line for _, line in lines[:start]]
    return titles, [(number, line) for number, line in lines[start:] if line[0] != "#" and line not in titles]


def _numbers_columns(line: str) -> bool:
    """Return whether a line is the header 0, 1, 2, ... that pandas writes for columns without names."""
    cells = _cells(line, _delimiter(line))
    return len(cells) > 4 and cells == list(map(str, range(len(cells))))


def _sample_rows(lines: Sequence[Line], count: int) -> list[list[str]]:
    rows = [line for _, line in spread(lines, count) if _is_row(line)]
    return [_cells(row, _delimiter(rows[0])) for row in rows]


def _is_comment(line: str) -> bool:
    return line.lstrip().startswith("#")


def _is_row(line: str) -> bool:
    return not _is_comment(line) and _has_four_numbers(_cells(line[:200], _delimiter(line)))


def _has_four_numbers(cells: Sequence[str]) -> bool:
    return sum(bool(NUMBER.fullmatch(cell)) for cell in cells) >= 4


def _delimiter(line: str) -> str:
    """Return the delimiter of a row that has no header. Commas within a number are decimal separators."""
    words = line.split(maxsplit=6)
    is_spaced = len(words) >= 5 and line.count("\t") < 4
    if is_spaced and not re.search(r'[;|"]|, | ,|,\S*,', " ".join(words[:4]) + " "):
        return SPACES
    return next((mark for mark in ";|\t" if line.count(mark) >= 4), ",")


def _cells(line: str, delimiter: str) -> list[str]:
    return list(map(with_point, _split(line, delimiter)))


def _split(line: str, delimiter: str) -> list[str]:
    return split_cells(line.strip().rstrip(delimiter + " "), delimiter)


def _require_known_titles(titles: Sequence[str], width: int) -> None:
    """Reject a header whose columns are unknown, and a first row that is broken and so looks like a title."""
    for line in titles:
        cells = _cells(line, _delimiter(line))
        is_like_a_row = len(cells) == width or all(map(NUMBER.fullmatch, cells))
        if line[0] != "#" and not find_box_header([line]) and is_like_a_row:
            raise ValueError(
                f"follows {line[:60]!r}, which is neither a detection nor a header with the columns frame, "
                "left, top, width and height"
            )


def _medians(rows: Sequence[list[str]]) -> list[float]:
    """Return the median of each of the first six columns, or NaN for a column of words.

    One broken cell must not change the format, so a column of words has no number in any row.
    """
    columns = islice(zip_longest(*rows, fillvalue=""), 6)
    numbers = ([float(cell) for cell in column if NUMBER.fullmatch(cell)] for column in columns)
    return [median_low(column) if column else nan for column in numbers]


def _are_fractions(medians: Sequence[float]) -> bool:
    return not isnan(sum(medians)) and all(abs(number) <= 2 for number in medians[1:5])


def _is_yolo(rows: Sequence[list[str]], stated: str) -> bool:
    if stated != "auto":
        return stated.startswith("yolo")
    numbers = _medians(rows)
    is_short_mot = len(rows[0]) == 6 and numbers[1].is_integer() and numbers[5] > 1
    return _are_fractions(numbers) or (len(rows[0]) <= 6 and not is_short_mot and not isnan(sum(numbers)))


def _choose_parser(
    rows: Sequence[list[str]], stated: str, yolo: YoloLayout | None
) -> tuple[str, Callable[[list[str]], tuple[int | None, Detection]], int | None]:
    """Return the name of the format, the parser of a row, and the number of the format's first frame."""
    if not rows or _is_yolo(rows, stated):
        layout = yolo or infer_layout(rows, stated)
        return "YOLO poses" if layout.keypoint_values else "YOLO", lambda row: (None, layout.parse(row)), None
    is_word = list(map(isnan, _medians(rows)))
    if stated in ("auto", "kitti") and len(rows[0]) >= 8 and (is_word[0] or is_word[2]):
        columns = {"name": 0, "left": 4, "top": 5, "right": 6, "bottom": 7}
        columns |= {"score": 15} if len(rows[0]) == 16 + 2 * is_word[2] else {}
        if is_word[2]:
            columns = {name: at + 2 for name, at in columns.items()} | {"frame": 0, "track": 1}
        return "KITTI", lambda row: parse_row(row, columns), 0
    if stated != "kitti" and is_word == [False] * 5 + [True]:
        return "MOTS", parse_mots, None
    if stated == "kitti" or any(is_word) or len(rows[0]) < 6:
        raise ValueError(
            f"is not a row of {'YOLO, MOT or KITTI' if stated == 'auto' else stated}: for other tables, add "
            "a header such as frame,id,left,top,width,height,score,class"
        )
    kind, columns = mot_columns(rows)
    if stated == "centers":
        columns |= {"center_x": columns.pop("left"), "center_y": columns.pop("top")}
    return kind, lambda row: parse_row(row, columns), 1
