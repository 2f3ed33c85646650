"""Detections in text files: YOLO's boxes and segments, MOT, MOTS, KITTI, and tables with a header."""

import csv
import re
from collections import defaultdict
from collections.abc import Callable, Sequence
from itertools import chain, islice, zip_longest
from pathlib import Path
from typing import NamedTuple

import numpy as np

from semraft.data.files.table_rows import keyword
from semraft.notices import option
from semraft.objects.detections import RELATIVE, Detection, box_around, make_box
from semraft.objects.run_lengths import run_length_detection
from semraft.storage.records import DamagedFile
from semraft.storage.spreadsheet import decode_text

MAX_FILE_BYTES = 2**29
"""Maximum size of a file of detections, which is held in memory. It is enough for ten million boxes."""
MAX_LINE_LENGTH = 2**20
MAX_TITLE_LINES = 20
_NUMBER = re.compile(r"[-+]?(\d+[.,]?\d*|[.,]\d+)([eE][-+]?\d+)?")
_COLUMNS = {
    "frame": "frame frameid frameidx frameindex framenumber framenum frameno",
    "track": "id track trackid trackerid objectid identity",
    "left": "left bbleft bboxleft x x1 xmin",
    "top": "top bbtop bboxtop y y1 ymin",
    "width": "width bbwidth bboxwidth w",
    "height": "height bbheight bboxheight h",
    "right": "right bboxright x2 xmax",
    "bottom": "bottom bboxbottom y2 ymax",
    "score": "score conf confidence",
    "name": "classname name label type category class classid cls",
}
"""The titles that each column of a table with a header may have. Earlier titles are preferred."""
_Row = tuple[int | None, Detection]


class DetectionFile(NamedTuple):
    """The content of a file."""

    format: str
    frames: dict[int | str | None, list[Detection]]
    """The detections by frame number or image name. The key of a file that holds one frame is None."""
    first_number: int | None = None
    """The number of the first frame, if the format defines it."""


def read_user_text(path: Path) -> str:
    """Read a text file in any common encoding."""
    if (size := path.stat().st_size) > MAX_FILE_BYTES:
        raise DamagedFile(
            path,
            f"has {size >> 20} MB, but the limit is {MAX_FILE_BYTES >> 20} MB: drop the detections with low "
            "scores, or write one file for each frame",
        )
    try:
        return decode_text(path.read_bytes())[0]
    except ValueError as error:
        raise DamagedFile(path, str(error)) from error


def read_text_file(path: Path, stated: str = "auto", names: Sequence[str] = ()) -> DetectionFile:
    """Read a text file of detections.

    Args:
        stated: Its format, or "auto" to recognize it from the first rows.
        names: The names of YOLO's classes.

    Raises:
        DamagedFile: A line does not fit the format. The message names it.
    """
    lines = (
        (number, line)
        for number, raw in enumerate(re.split(r"\r\n?|\n", read_user_text(path)), 1)
        if (line := raw.strip().replace("\u2212", "-")).strip(',;|"\t ')
    )
    start = list(islice(lines, MAX_TITLE_LINES + 100))
    rows = [at for at, (_, line) in enumerate(start[:MAX_TITLE_LINES]) if _is_row(line)]
    if not rows:
        if wrong := [(number, line) for number, line in start if line[0] != "#" and not _header(line)]:
            raise DamagedFile(
                path, f"line {wrong[0][0]}: expected a box or polygon, got {wrong[0][1][:60]!r}"
            )
        return DetectionFile("", {None: []})
    titles, start = [line for _, line in start[: rows[0]]], start[rows[0] :]
    split, number = _splitter(start[0][1]), start[0][0]
    found: dict[int | str | None, list[Detection]] = defaultdict(list)
    try:
        _require_known_titles(titles, len(split(start[0][1])))
        first = [split(line) for _, line in start if _is_row(line)]
        kind, parse, first_number = _choose_parser(first, titles, stated, names)
        for number, line in chain(start, lines):  # noqa: B007
            if len(line) > MAX_LINE_LENGTH:
                raise ValueError(f"has more than {MAX_LINE_LENGTH:,} characters")
            if line[0] != "#" and line not in titles:
                frame, detection = parse(split(line))
                found[frame].append(detection)
    except IndexError as error:
        raise DamagedFile(path, f"line {number}: has too few values") from error
    except (ValueError, csv.Error) as error:
        reason = str(error).replace("could not convert string to float:", "expected a number, got")
        raise DamagedFile(path, f"line {number}: {reason[:300]}") from error
    return DetectionFile(kind, dict(found), first_number)


def _is_row(line: str) -> bool:
    return line[0] != "#" and sum(bool(_NUMBER.fullmatch(cell)) for cell in _splitter(line)(line[:200])) >= 4


def _splitter(line: str) -> Callable[[str], list[str]]:
    """Return a function that splits lines like this one. Commas within a cell are decimal separators."""
    words = line.split(maxsplit=6)
    is_spaced = len(words) >= 5 and line.count("\t") < 4
    if is_spaced and not re.search(r'[;|"]|, | ,|,\S*,', " ".join(words[:4]) + " "):
        return lambda text: text.replace(",", ".").split()
    delimiter = next((mark for mark in ";|\t" if line.count(mark) >= 4), ",")

    def split(text: str) -> list[str]:
        text = text.rstrip(delimiter + " ")
        cells = (
            next(csv.reader([text], delimiter=delimiter, skipinitialspace=True))
            if '"' in text
            else text.split(delimiter)
        )
        return [cell.strip().replace(",", ".") for cell in cells]

    return split


def _header(line: str) -> dict[str, int]:
    """Return the index of each known column, or an empty dict if the line lacks the columns of a box."""
    titles = [keyword(cell.strip("<>")) for cell in _splitter(line.lstrip("# "))(line.lstrip("# "))]
    present = {
        name: [titles.index(word) for word in words.split() if word in titles]
        for name, words in _COLUMNS.items()
    }
    columns = {name: places[0] for name, places in present.items() if places}
    has_size = columns.keys() >= {"width", "height"} or columns.keys() >= {"right", "bottom"}
    return columns if has_size and columns.keys() >= {"left", "top"} else {}


def _require_known_titles(titles: Sequence[str], width: int) -> None:
    """Reject a header whose columns are unknown, and a first row that is broken and so looks like a title."""
    for line in titles:
        cells = _splitter(line)(line)
        if (
            line[0] != "#"
            and not _header(line)
            and (len(cells) == width or all(map(_NUMBER.fullmatch, cells)))
        ):
            raise ValueError(
                f"follows {line[:60]!r}, which is neither a detection nor a header with the columns frame, "
                "left, top, width and height"
            )


def _choose_parser(
    rows: Sequence[list[str]], titles: Sequence[str], stated: str, names: Sequence[str]
) -> tuple[str, Callable[[list[str]], _Row], int | None]:
    """Return the name of the format, the parser of a row, and the number of the format's first frame."""
    cells, columns = rows[0], next(filter(None, map(_header, titles)), {})
    # One broken cell must not change the format, so a column of words has no number in any row.
    numbers = [
        [float(cell) for cell in column if _NUMBER.fullmatch(cell)]
        for column in islice(zip_longest(*rows, fillvalue=""), 6)
    ]
    is_word = [not column for column in numbers]
    is_relative = not any(is_word) and all(abs(column[0]) <= 2 for column in numbers[1:5])
    is_short_mot = len(cells) == 6 and not any(is_word) and numbers[1][0].is_integer() and numbers[5][0] > 1
    is_yolo = is_relative or (len(cells) <= 6 and not (any(is_word) or columns or is_short_mot))
    if stated == "yolo" or (stated == "auto" and is_yolo and "frame" not in columns):
        has_tracks = all(len(row) > 5 and row[-1].isdigit() and int(row[-1]) for row in rows)
        return "YOLO", lambda row: (None, _yolo(row, has_tracks, names)), None
    if columns:
        return "a table of boxes", lambda row: _table(row, columns), None
    if stated in ("auto", "kitti") and len(cells) >= 8 and (is_word[0] or is_word[2]):
        columns = {"name": 0, "left": 4, "top": 5, "right": 6, "bottom": 7} | (
            {"score": 15} if len(cells) == 16 else {}
        )
        if is_word[2]:
            columns = {name: at + 2 for name, at in columns.items()} | {"frame": 0, "track": 1}
            columns |= {"score": 17} if len(cells) == 18 else {}
        return "KITTI", lambda row: _table(_as_long(row, cells), columns), 0
    if stated != "kitti" and is_word == [False] * 5 + [True]:
        return "MOTS", _mots, None
    if stated == "kitti" or any(is_word) or len(cells) < 6:
        raise ValueError(
            f"is not a row of {'YOLO, MOT or KITTI' if stated == 'auto' else stated}: for other tables, add "
            "a header such as frame,id,left,top,width,height,score,class"
        )
    columns = dict(
        zip(
            ("frame", "track", "left", "top", "width", "height", "score", "name"),
            range(len(cells)),
            strict=False,
        )
    )
    if len(cells) > 9 and not all(row[7].isdigit() for row in rows if len(row) > 7):
        del columns["name"]  # It is -1 there, or in MOT15 a position in the world.
    return "MOT", lambda row: _table(_as_long(row, cells), columns), 1


def _as_long(row: list[str], first: list[str]) -> list[str]:
    if len(row) != len(first):
        raise ValueError(f"has {len(row)} values, but the first row has {len(first)}")
    return row


def _whole(text: str, what: str, least: int) -> int:
    number = float(text)
    if not (least <= number < 2**53 and number.is_integer()):
        raise ValueError(f"the {what} is {text}: expected an integer of at least {least}")
    return int(number)


def _score(text: str) -> float | None:
    score = float(text or -1)
    if not abs(score) < 1e9:
        raise ValueError(f"the score is {text}: expected a number")
    return None if score == -1 else score


def _table(row: list[str], at: dict[str, int]) -> _Row:
    left, top = float(row[at["left"]]), float(row[at["top"]])
    if "right" in at and "bottom" in at:
        box = make_box(left, top, float(row[at["right"]]), float(row[at["bottom"]]))
    else:
        box = make_box(left, top, left + float(row[at["width"]]), top + float(row[at["height"]]))
    name, score, track = (
        row[at[key]] if at.get(key, len(row)) < len(row) else "" for key in ("name", "score", "track")
    )
    name = re.sub(r"\.0+$", "", name) if "." in name else name
    detection = Detection(
        box, "" if name == "-1" else name, _score(score), _whole(track or "-1", "track id", -1)
    )
    return _whole(row[at["frame"]], "frame", 0) if "frame" in at else None, detection


def _mots(row: list[str]) -> _Row:
    name = {"1": "car", "2": "pedestrian", "10": "ignore"}.get(row[2], row[2])
    found = run_length_detection(_whole(row[3], "height", 1), _whole(row[4], "width", 1), row[5])
    return _whole(row[0], "frame", 0), found._replace(name=name, track=_whole(row[1], "track id", -1))


def _yolo(row: list[str], has_tracks: bool, names: Sequence[str]) -> Detection:
    """Parse a class, a box or polygon, and optionally a score and a track id, as Ultralytics writes them."""
    number, values = _whole(row[0], "class", 0), [float(cell) for cell in row[1:]]
    track = _whole(str(values.pop()), "track id", 0) if has_tracks and len(values) > 4 else -1
    score = _score(str(values.pop())) if len(values) % 2 and len(values) > 4 else None
    if len(values) < 4:
        raise ValueError(
            f"has {len(row)} values, but YOLO needs a class, the center, the width and the height"
        )
    if not all(-1 <= value <= 2 for value in values):
        raise ValueError(
            "YOLO's coordinates are fractions of the frame, from 0 to 1: divide them by its width and "
            f"height, or name another format with {option('objects_format')}"
        )
    name = names[number] if number < len(names) else str(number)
    if len(values) > 4:
        points = np.reshape(values, (-1, 2))
        return Detection(box_around(points), name, score, track, [points], RELATIVE)
    x, y, width, height = values
    box = make_box(x - width / 2, y - height / 2, x + width / 2, y + height / 2)
    return Detection(box, name, score, track, None, RELATIVE)
