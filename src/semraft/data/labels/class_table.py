"""The file `classes.csv`, which lists the classes of custom label files and the common class of each.

Columns:
    name: The name of the class. Rows with the same name are one class.
    id, color: The number or the color (`#804080` or `128 64 128`) in the label files. The columns `red`,
        `green` and `blue` can replace `color`.
    channel: The color channel that holds the id, if the label files are RGB images.
    common: One of the common classes, `ignored` for void pixels, or empty for a class that has no common
        class, such as the background.
    thing, moves: `yes` or `no`; by default as for the common class. Only things have instances.
"""

import re
from collections.abc import Iterable, Iterator, Sequence
from itertools import chain, combinations, islice
from pathlib import Path

from semraft.config.data import IdTable
from semraft.data.files.channels import CHANNELS
from semraft.data.labels.label_images import needs_colors
from semraft.data.labels.taxonomy import classes_of, stuff_ids
from semraft.ops.class_lists import BLACK, require_capacity
from semraft.ops.classes import CLASSES, THINGS, Color
from semraft.sample import IGNORE_LABEL, AnyTable, OwnTable, SourceClass
from semraft.storage.atomic import write_text
from semraft.storage.spreadsheet import format_csv, unescape_formula
from semraft.storage.table_rows import Row, keyword, read_rows

_RGB = CHANNELS[:3]
COLUMNS = ("id", "color", "name", "common", "thing", "moves", "channel", *_RGB)
COMMON = {entry.name: entry.id for entry in CLASSES} | {"ignored": IGNORE_LABEL}
IDS = (*range(254), 255)
"""The ids that a class can have. Ids have 8 bits, and 254 is reserved for unknown values."""
COMMON_NAMES: dict[int | None, str] = {None: "", **{number: name for name, number in COMMON.items()}}
"""The content of the column `common` for each value of `SourceClass.common`."""
MAX_EARLIER_TABLES = 5000
_BY_KEYWORD = {keyword(name): number for name, number in COMMON.items()}
_READ_BY_NAME: tuple[IdTable, ...] = ("label-ids", "train-ids", "viper-ids")
"""Public tables that replace a `classes.csv` with the same content. The result is part of a dataset's
fingerprint, so adding a table here would keep existing runs from resuming."""


def as_public(table: AnyTable) -> AnyTable:
    """Return the name of the public table that gives the same common labels, or else the table itself."""
    if not isinstance(table, OwnTable) or table.by_color or table.channel:
        return table
    return next((public for public in _READ_BY_NAME if _mapping(public) == _mapping(table)), table)


def _mapping(table: AnyTable) -> tuple[dict[int, int | None], set[int]]:
    return {entry.id: entry.common for entry in classes_of(table)}, set(stuff_of(table))


def read_own_table(path: Path, label_files: Sequence[Path] = ()) -> OwnTable:
    """Read a `classes.csv`.

    Args:
        label_files: A sample of the label files. If the table has both ids and colors, they decide which of
            the two is used. By default the ids are used.

    Raises:
        ValueError: If a row is invalid. The message names the line and the expected content.
    """
    rows = read_rows(path, COLUMNS, ("name",))
    channel = _read_channel(rows)
    has_ids = any(row.get("id") for row in rows)
    by_color = not has_ids or (not channel and all(map(color_text, rows)) and needs_colors(label_files))
    require_capacity(len(rows), str(path))
    classes = []
    stuff = []
    places: dict[object, str] = {}
    commons: dict[str, int | None] = {}
    for number, row in enumerate(rows):
        common = _read_common(row)
        color = read_color(row) if by_color or color_text(row) else (0, 0, 0)
        name = unescape_formula(row.values["name"])
        entry = SourceClass(read_id(row) if has_ids else IDS[number], name, color, common)
        key = entry.id if has_ids else color
        if key in places:
            raise row.fault(f"{key} already appears in {places[key]}: each id or color must have one row")
        places[key] = row.place
        if commons.setdefault(name, common) != common:
            raise row.fault(
                f"{name!r} has another common class in a row above: rows with one name are one class, so "
                "change the name or the common class"
            )
        classes.append(entry)
        is_thing = row.flag("thing")
        if not (common in THINGS if is_thing is None else is_thing):
            stuff.append(entry.id)
    return OwnTable(str(path), tuple(classes), by_color, tuple(stuff), channel)


def earlier_tables(table: OwnTable) -> Iterator[OwnTable]:
    """Yield the tables from which this one arises by adding rows: any number at the end, or a few elsewhere.

    A run stores only a digest of its table, so these candidates are compared with it.
    """
    rows = range(len(table.classes))
    at_the_end = (tuple(rows[start:]) for start in reversed(rows))
    elsewhere = (added for count in rows[1:] for added in combinations(rows, count))
    for added in map(set, islice(chain(at_the_end, elsewhere), MAX_EARLIER_TABLES)):
        kept = [table.classes[row] for row in rows if row not in added]
        ids = [entry.id for entry in kept]
        # Without a column of ids, the rows of colors are numbered by their position.
        for numbers in (ids, IDS) if table.by_color else (ids,):
            new = dict(zip(ids, numbers, strict=False))
            yield table._replace(
                classes=tuple(entry._replace(id=new[entry.id]) for entry in kept),
                stuff=tuple(new[number] for number in table.stuff if number in new),
            )


def stuff_of(table: AnyTable) -> tuple[int, ...]:
    """Return the ids of the classes whose pixels belong to no instance."""
    return table.stuff if isinstance(table, OwnTable) else stuff_ids(classes_of(table))


def _read_channel(rows: Sequence[Row]) -> str:
    table_channel = ""
    for row in rows:
        channel = row.choice("channel", {name: name for name in CHANNELS})
        if channel and table_channel and channel != table_channel:
            raise row.fault(
                f"channel is {channel}, but {table_channel} in the rows above: all ids must be in one channel"
            )
        table_channel = channel or table_channel
    return table_channel


def _read_common(row: Row) -> int | None:
    name = row.get("common")
    if keyword(name) not in _BY_KEYWORD:
        # Any other word is more likely a misspelled common class.
        if keyword(name) in ("", "background", keyword(row.values["name"])):
            return None
        raise row.fault(
            f"{row.values['name']!r} has the unknown common class {name!r}: leave the cell empty for a class "
            f"of your own, or write one of {', '.join(COMMON)}"
        )
    common, moves = _BY_KEYWORD[keyword(name)], row.flag("moves")
    if common != IGNORE_LABEL and moves not in (None, common in THINGS):
        raise row.fault(
            f"{row.values['name']!r} can{'' if moves else 'not'} move, but is {name}: the losses treat only "
            f"{', '.join(COMMON_NAMES[entry] for entry in THINGS)} as moving, so change common or moves"
        )
    return common


def read_id(row: Row) -> int:
    """Read the id of a class, or raise a ValueError that names the line."""
    number = row.number("id")
    if number is None or number not in IDS:
        raise row.fault(f"id is {row.values.get('id', '')!r}: expected a number from 0 to 253, or 255")
    return int(number)


def color_text(row: Row) -> str:
    """Return the text of a row's color, which is empty if it has none."""
    return row.get("color") or " ".join(filter(None, map(row.get, _RGB)))


def read_color(row: Row) -> Color:
    """Read the color of a class, or raise a ValueError that names the line."""
    text = color_text(row)
    values = []
    if digits := re.fullmatch(r"(?:#|0x)?([0-9a-f]{6})", text.lower()):
        values = list(bytes.fromhex(digits[1]))
    elif numbers := re.fullmatch(
        r"(?:rgb)?[(\[]?\s*(\d{1,3})[\s,;]+(\d{1,3})[\s,;]+(\d{1,3})\s*[)\]]?", text.lower()
    ):
        values = [int(number) for number in numbers.groups()]
    if not values or max(values) > 255:
        raise row.fault(f"color is {text!r}: expected red, green and blue, such as #804080 or 128 64 128")
    red, green, blue = values
    return red, green, blue


def write_classes(
    path: Path, classes: Iterable[SourceClass], by_color: bool, unsure: Iterable[int] = (), channel: str = ""
) -> None:
    """Write a `classes.csv`. The ids in `unsure` get no common class."""
    unsure = set(unsure)
    classes = [entry._replace(common=None) if entry.id in unsure else entry for entry in classes]
    # Without a common class, only the table can give a class the color that the user knows it by.
    adds_colors = not by_color and any(entry.common is None for entry in classes)
    adds_colors &= any(entry.color != BLACK for entry in classes)
    rows: list[list[str | int]] = [["color" if by_color else "id", "name", "common", "thing", "moves"]]
    colors = ["#" + bytes(entry.color).hex() for entry in classes]
    for entry, color in zip(classes, colors, strict=True):
        thing = "" if entry.common is None else "yes" if entry.common in THINGS else "no"
        rows.append([color if by_color else entry.id, entry.name, COMMON_NAMES[entry.common], thing, thing])
    if channel:
        rows = [[*rows[0], "channel"], *([*row, channel] for row in rows[1:])]
    if adds_colors:
        rows = [[*row, color] for row, color in zip(rows, ["color", *colors], strict=True)]
    write_text(path, format_csv(rows))
