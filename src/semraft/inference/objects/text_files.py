"""Text files of detections: their delimiters and titles, and the recognition of their format."""

import csv
import re
from collections import defaultdict
from collections.abc import Callable, Sequence
from contextlib import suppress
from itertools import islice, zip_longest
from pathlib import Path
from statistics import median_low
from typing import NamedTuple

from semraft.inference.objects.box_rows import NUMBER, Row, find_columns, mot_columns, parse_mots, parse_row
from semraft.inference.objects.detections import Detection
from semraft.inference.objects.yolo_rows import YoloLayout, infer_layout
from semraft.sample import spread
from semraft.storage.records import DamagedFile
from semraft.storage.spreadsheet import decode_text

MAX_FILE_BYTES = 2**29
"""Maximum size of a file of detections, which is held in memory. It is enough for ten million boxes."""
MAX_LINE_LENGTH = 2**20
MAX_TITLE_LINES = 20
SAMPLED_FILES, SAMPLED_ROWS = 50, 1000
NOT_XML = "semraft reads no XML or ZIP files: export from CVAT as COCO, YOLO or MOT, and unpack the archive"

FrameDetections = dict[int | str | None, list[Detection]]
"""The detections by frame number or image name. The key of a file that holds one frame is None."""


class DetectionFile(NamedTuple):
    """The content of a file."""

    format: str
    frames: FrameDetections
    first_number: int | None = None
    """The number of the first frame, if the format defines it."""
    has_plain_xy: bool = False
    """Whether the boxes come from the columns x and y, which may be their corners or their centers."""
    classes: tuple[str, ...] = ()
    """The names of COCO's categories, without those that only group other categories."""
    images: tuple[str, ...] = ()
    """The paths of the images that the file names."""
    embedded: str = ""
    """The image file that a file of Labelme holds, in base64."""


def read_user_text(path: Path) -> str:
    """Read a text file in any common encoding."""
    if (size := path.stat().st_size) > MAX_FILE_BYTES:
        raise DamagedFile(
            path,
            f"has {size >> 20} MB, but the limit is {MAX_FILE_BYTES >> 20} MB: drop the detections with low "
            "scores, or write one file for each frame",
        )
    try:
        if path.suffix.lower() in (".xml", ".zip"):
            raise ValueError(NOT_XML)
        return decode_text(path.read_bytes())[0]
    except ValueError as error:
        raise DamagedFile(path, str(error)) from error


def read_text_file(path: Path, stated: str = "auto", yolo: YoloLayout | None = None) -> DetectionFile:
    """Read a text file of detections.

    Args:
        stated: Its format, or "auto" to recognize it from a sample of the rows.
        yolo: The layout of the rows, if the file belongs to a set of YOLO files.
    """
    titles, lines = _read_lines(path, is_yolo=yolo is not None)
    if not lines:
        return DetectionFile("", {None: []})
    split = next((_splitter(line) for _, line in lines if _is_row(line)), str.split)
    number = lines[0][0]
    found: FrameDetections = defaultdict(list)
    columns = next(filter(None, map(_header, titles)), {})
    try:
        _require_known_titles(titles, len(split(lines[0][1])))
        kind, parse, first_number = _choose_parser(_sample_rows(lines, SAMPLED_ROWS), columns, stated, yolo)
        for number, line in lines:  # noqa: B007
            frame, detection = parse(split(line))
            found[frame].append(detection)
    except IndexError as error:
        raise DamagedFile(path, f"line {number}: has too few values") from error
    except (ValueError, csv.Error) as error:
        raise DamagedFile(path, f"line {number}: {explain(error)}") from error
    has_plain_xy = "x" in columns and "width" in columns and not kind.startswith("YOLO")
    return DetectionFile(kind, dict(found), first_number, has_plain_xy)


def explain(error: Exception) -> str:
    """Return the reason why a row cannot be parsed, in the user's terms."""
    return str(error).replace("could not convert string to float:", "expected a number, got")[:300]


def find_yolo_layout(files: Sequence[Path], stated: str) -> YoloLayout | None:
    """Return the layout that a set of text files shares, or None if most of them are not YOLO's."""
    rows, others = list[list[str]](), 0
    for file in spread(files, SAMPLED_FILES):
        if file.suffix.lower() == ".json" or file.stat().st_size > MAX_LINE_LENGTH:
            continue
        with suppress(DamagedFile, csv.Error):  # It is reported when the file is read.
            titles, lines = _read_lines(file, is_yolo=True)
            if own := _sample_rows(lines, SAMPLED_ROWS // min(len(files), SAMPLED_FILES)):
                is_yolo = _is_yolo(own, next(filter(None, map(_header, titles)), {}), stated)
                rows, others = rows + own * is_yolo, others + len(own) * (not is_yolo)
    return infer_layout(rows, stated) if len(rows) > others else None


def _read_lines(path: Path, is_yolo: bool) -> tuple[list[str], list[tuple[int, str]]]:
    """Return the lines above the first row, and the number and the text of each row."""
    lines = [
        (number, line)
        for number, raw in enumerate(re.split(r"\r\n?|\n", read_user_text(path)), 1)
        if (line := raw.strip().replace("\u2212", "-")).strip(',;|"\t ')
    ]
    if long := [number for number, line in lines if len(line) > MAX_LINE_LENGTH]:
        raise DamagedFile(path, f"line {long[0]}: has more than {MAX_LINE_LENGTH:,} characters")
    # In a set of YOLO files, a row of a mask without points may have fewer than four numbers.
    is_row = (lambda line: _is_row(line) or all(map(NUMBER.fullmatch, line.split()))) if is_yolo else _is_row
    starts = (at for at, (_, line) in enumerate(lines[:MAX_TITLE_LINES]) if is_row(line))
    if (start := next(starts, None)) is None:
        for number, line in lines:
            if line[0] != "#" and not _header(line):
                raise DamagedFile(path, f"line {number}: expected a box or polygon, got {line[:60]!r}")
        return [], []
    titles = [line for _, line in lines[:start]]
    return titles, [(number, line) for number, line in lines[start:] if line[0] != "#" and line not in titles]


def _sample_rows(lines: Sequence[tuple[int, str]], count: int) -> list[list[str]]:
    rows = [line for _, line in spread(lines, count) if _is_row(line)]
    return list(map(_splitter(rows[0]), rows)) if rows else []


def _is_row(line: str) -> bool:
    return line[0] != "#" and sum(bool(NUMBER.fullmatch(cell)) for cell in _splitter(line)(line[:200])) >= 4


def _splitter(line: str) -> Callable[[str], list[str]]:
    """Return a function that splits lines like this one. Commas within a number are decimal separators."""
    words = line.split(maxsplit=6)
    is_spaced = len(words) >= 5 and line.count("\t") < 4
    if is_spaced and not re.search(r'[;|"]|, | ,|,\S*,', " ".join(words[:4]) + " "):
        return lambda text: text.replace(",", ".").split()
    delimiter = next((mark for mark in ";|\t" if line.count(mark) >= 4), ",")

    def split(text: str) -> list[str]:
        text = text.rstrip(delimiter + " ")
        quoted = csv.reader([text], delimiter=delimiter, skipinitialspace=True) if '"' in text else None
        cells = [cell.strip() for cell in (next(quoted) if quoted else text.split(delimiter))]
        return [cell.replace(",", ".") if "," in cell and NUMBER.fullmatch(cell) else cell for cell in cells]

    return split


def _header(line: str) -> dict[str, int]:
    """Return the index of each known column, or an empty dict if the line lacks the columns of a box."""
    return find_columns(_splitter(line.lstrip("# "))(line.lstrip("# ")))


def _require_known_titles(titles: Sequence[str], width: int) -> None:
    """Reject a header whose columns are unknown, and a first row that is broken and so looks like a title."""
    for line in titles:
        cells = _splitter(line)(line)
        is_like_a_row = len(cells) == width or all(map(NUMBER.fullmatch, cells))
        if line[0] != "#" and not _header(line) and is_like_a_row:
            raise ValueError(
                f"follows {line[:60]!r}, which is neither a detection nor a header with the columns frame, "
                "left, top, width and height"
            )


def _medians(rows: Sequence[list[str]]) -> list[float | None]:
    """Return the median of each of the first six columns, or None for a column of words.

    One broken cell must not change the format, so a column of words has no number in any row.
    """
    columns = islice(zip_longest(*rows, fillvalue=""), 6)
    numbers = ([float(cell) for cell in column if NUMBER.fullmatch(cell)] for column in columns)
    return [median_low(column) if column else None for column in numbers]


def _is_yolo(rows: Sequence[list[str]], columns: dict[str, int], stated: str) -> bool:
    if stated != "auto":
        return stated.startswith("yolo")
    numbers = _medians(rows)
    known = [number for number in numbers if number is not None]
    is_centered = "frame" not in columns and columns.get("x", columns.get("center_x")) == 1
    if len(known) < len(numbers) or (columns and not is_centered):
        return False
    is_short_mot = len(rows[0]) == 6 and known[1].is_integer() and known[5] > 1
    is_relative = all(abs(number) <= 2 for number in known[1:5])
    return is_relative or (len(rows[0]) <= 6 and not (columns or is_short_mot))


def _choose_parser(
    rows: Sequence[list[str]], columns: dict[str, int], stated: str, yolo: YoloLayout | None
) -> tuple[str, Callable[[list[str]], Row], int | None]:
    """Return the name of the format, the parser of a row, and the number of the format's first frame."""
    if not rows or _is_yolo(rows, columns, stated):
        layout = yolo or infer_layout(rows, stated)
        return "YOLO poses" if layout.keypoint_values else "YOLO", lambda row: (None, layout.parse(row)), None
    if columns:
        return "a table of boxes", lambda row: parse_row(row, columns), None
    cells, is_word = rows[0], [number is None for number in _medians(rows)]
    if stated in ("auto", "kitti") and len(cells) >= 8 and (is_word[0] or is_word[2]):
        columns = {"name": 0, "left": 4, "top": 5, "right": 6, "bottom": 7}
        columns |= {"score": 15} if len(cells) == 16 + 2 * is_word[2] else {}
        if is_word[2]:
            columns = {name: at + 2 for name, at in columns.items()} | {"frame": 0, "track": 1}
        return "KITTI", lambda row: parse_row(_as_long(row, cells), columns), 0
    if stated != "kitti" and is_word == [False] * 5 + [True]:
        return "MOTS", parse_mots, None
    if stated == "kitti" or any(is_word) or len(cells) < 6:
        raise ValueError(
            f"is not a row of {'YOLO, MOT or KITTI' if stated == 'auto' else stated}: for other tables, add "
            "a header such as frame,id,left,top,width,height,score,class"
        )
    kind, columns = mot_columns(rows)
    if stated == "centers":
        columns |= {"center_x": columns.pop("left"), "center_y": columns.pop("top")}
    return kind, lambda row: parse_row(_as_long(row, cells), columns), 1


def _as_long(row: list[str], first: list[str]) -> list[str]:
    if len(row) != len(first):
        raise ValueError(f"has {len(row)} values, but the first row has {len(first)}")
    return row
