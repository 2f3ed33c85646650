"""The lists of class names that labeling tools write beside their masks."""

import re
import unicodedata
from collections.abc import Iterable, Iterator, Sequence
from pathlib import Path
from typing import NamedTuple

from semraft.data.labels.class_table import color_text, read_color, read_id
from semraft.data.objects.class_names import read_class_names
from semraft.ops.classes import Color
from semraft.sample import IGNORE_LABEL
from semraft.storage.table_rows import Row, find_header, read_lines, rows_below
from semraft.system.notices import option

FILE_NAMES = (
    "labelmap.txt",  # CVAT
    "_classes.csv",  # Roboflow
    "label_names.txt",  # Labelme, for one image
    "class_names.txt",  # Labelme, for a dataset
    "class_dict.csv",  # CamVid
    "label_colors.txt",  # CamVid and CVAT
)
"""The names of the lists. If a folder has several, the first one counts."""
_NAME_TITLES = ("name", "class", "class name", "class names")
_ID_TITLES = ("pixel value", "id")


class ListedClass(NamedTuple):
    """An entry of a list. Its id is its position, unless the list states it."""

    id: int
    name: str
    color: Color | None = None


type NameList = tuple[ListedClass, ...]


def find_lists(masks: Iterable[Path], files: Sequence[Path]) -> dict[Path, Path]:
    """Return the list of each mask that has one: the nearest one in or above its folder, or the only one."""
    lists = [path for path in files if path.name.lower() in FILE_NAMES]
    lists.sort(key=lambda path: FILE_NAMES.index(path.name.lower()), reverse=True)
    of_folder = {path.parent: path for path in lists}
    only = lists[0] if len(lists) == 1 else None
    nearest = {mask: next(filter(None, map(of_folder.get, mask.parents)), only) for mask in masks}
    return {mask: path for mask, path in nearest.items() if path}


def read_name_list(path: Path, used: Iterable[int] = ()) -> NameList:
    """Read a table with a header, or a text file with a name and optionally a color on each line.

    `used` are the ids in the masks, which decide how an ambiguous text file is read.

    Raises:
        ValueError: If a line is invalid, or an id has two names. The message names the line.
    """
    rows = list(_table_rows(path) if path.suffix.lower() == ".csv" else _text_rows(path, used))
    if not rows:
        raise ValueError(
            f"{path}: names no class: export the labels again, or leave it out with {option('ignore')}"
        )
    has_ids = any(row.get("id") for row in rows)
    has_colors = any(map(color_text, rows))
    first = -1 if rows[0].values["name"] == "__ignore__" else 0  # Labelme numbers it -1, and stores 255.
    entries: dict[int, ListedClass] = {}
    for position, row in enumerate(rows, first):
        number = read_id(row) if has_ids else IGNORE_LABEL if position < 0 else position
        name = unicodedata.normalize("NFC", row.values["name"])
        entry = ListedClass(number, name, read_color(row) if has_colors else None)
        if entries.setdefault(number, entry) != entry:
            raise row.fault(f"the id {number} already belongs to {entries[number].name!r}: delete one line")
    return tuple(entries[number] for number in sorted(entries))


def _table_rows(path: Path) -> Iterator[Row]:
    lines = read_lines(path)
    title = next((title for title in _NAME_TITLES if find_header(lines, [title])), None)
    if title is None or (header := find_header(lines, [title])) is None:
        raise ValueError(f"{path}: expected a header such as `Pixel Value, Class` or `name,r,g,b`")
    if lines[header.start].strip() == "Pixel Value, Class":  # Roboflow's names may hold unquoted commas.
        lines = [re.sub(r'^(\d+), ([^"\r\n]*,[^"\r\n]+)', r'\1,"\2"', line) for line in lines]
    for row in rows_below(path, lines, header, (title, *_ID_TITLES, "color", "red", "green", "blue")):
        if title not in row.values:
            raise row.fault("has no name, which every class needs")
        number = next(filter(None, map(row.get, _ID_TITLES)), "")
        if not number and not color_text(row):
            raise row.fault("expected an id in the column `Pixel Value`, or a color in `r`, `g` and `b`")
        yield row._replace(values=row.values | {"name": row.values[title], "id": number})


def _text_rows(path: Path, used: Iterable[int]) -> Iterator[Row]:
    entries = read_class_names(path, used)
    has_numbers = any(entry.is_numbered or entry.number != at for at, entry in enumerate(entries))
    for entry in entries:
        values = {"name": entry.name, "color": entry.color, "id": str(entry.number) if has_numbers else ""}
        yield Row(f"{path} line {entry.line}", values)
