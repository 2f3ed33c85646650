"""Records that outlive a process: JSON, lines of JSON, tables and text, each read and checked here alone.

Whoever reads a file gives the shape that its content must have, as a type: a dataclass, a TypedDict. Content
of another shape is a DamagedFile, whose message has the file and the place in it. Imports no numpy.
"""

import csv
import dataclasses
import io
import json
import re
import typing
from collections.abc import Iterator
from pathlib import Path
from typing import Annotated, Any, NamedTuple, TypeVar

import msgspec

from semraft.storage.spreadsheet import unescape_formula

T = TypeVar("T")
Count = Annotated[int, msgspec.Meta(ge=0, lt=2**53)]
"""A whole number that is not negative; larger ones have no float of their own."""
_LONE_SURROGATE = re.compile(rb"\\u[dD][89a-fA-F]")
"""Half of a character, which no text can be written with; a whole pair of them matches too."""


class DamagedFile(ValueError):
    """A file that does not hold what it should (truncated, wrong type, wrong size) or can't be read."""

    def __init__(self, path: Path | str, reason: str) -> None:
        super().__init__(f"{path}: {reason}")
        self.path = Path(path)
        self.reason = reason

    def __reduce__(self) -> tuple[Any, ...]:
        return type(self), (self.path, self.reason)  # Raised in loader workers: must survive pickling.


class Lines(NamedTuple):
    """The records of a .jsonl file."""

    records: list[Any]
    torn: tuple[int, ...]
    """Numbers, from 1, of lines that are no JSON: a killed process leaves one."""


def read_bytes(path: Path) -> bytes:
    """A file's bytes; an empty file is a DamagedFile."""
    content = path.read_bytes()
    if not content:
        raise DamagedFile(path, "is empty (0 bytes)")
    return content


def read_text(path: Path) -> str:
    """A text in UTF-8."""
    try:
        return path.read_text(encoding="utf-8")
    except UnicodeDecodeError as error:
        raise DamagedFile(path, f"is no text in UTF-8: {error.reason} at byte {error.start}") from error


def read_json(path: Path, shape: type[T]) -> T:
    """The content of a JSON file, of this shape."""
    return validate_schema(path, parse_json(path, path.read_bytes()), shape)


def read_lines(path: Path, shape: type) -> Lines:
    """The records of a .jsonl file, each of this shape; none without a file."""
    return lines_of(path, path.read_bytes() if path.exists() else b"", shape)


def lines_of(path: Path, content: bytes, shape: type) -> Lines:
    """The records in a part of a .jsonl file that begins and ends with whole lines; as `read_lines`."""
    records: list[Any] = []
    torn: list[int] = []
    for number, line in enumerate(content.splitlines(), start=1):
        if not line.strip():
            continue
        try:
            value = parse_json(path, line)
        except DamagedFile:
            torn.append(number)
        else:
            records.append(validate_schema(path, value, shape, f"line {number}: "))
    return Lines(records, tuple(torn))


def read_table(path: Path) -> list[dict[str, str]]:
    """The rows of a .csv file by the names in its first row, which differ. All rows have one length."""
    text = read_text(path)
    rows = csv.reader(io.StringIO(text, newline=""), strict=True)
    try:
        names, *values = [row for row in rows if row] or [[]]
    except csv.Error as error:
        raise DamagedFile(path, f"is no table: {error} in line {rows.line_num}") from error
    if len(set(names)) != len(names):
        raise DamagedFile(path, "is no table: a column's name stands twice in its first row")
    for number, row in enumerate(values, start=1):
        if len(row) != len(names):
            raise DamagedFile(path, f"row {number} has {len(row)} values, the first row {len(names)} names")
    if text.startswith('"'):  # `format_csv` quotes every cell of a table that has escaped cells.
        names, *values = ([unescape_formula(cell) for cell in row] for row in (names, *values))
    return [dict(zip(names, row, strict=True)) for row in values]


def parse_json(path: Path, content: bytes) -> Any:
    """The value of a JSON text without numbers of more than 64 bits and halves of characters."""
    try:
        value = json.loads(content, parse_int=_whole_number)
        if _LONE_SURROGATE.search(content):
            json.dumps(value, ensure_ascii=False).encode()
    except (ValueError, RecursionError) as error:
        raise DamagedFile(path, f"is no JSON: {error}") from error
    return value


def validate_schema(path: Path, value: Any, shape: type[T], where: str = "") -> T:
    """A value as this type; of a TypedDict the value itself, which may have more keys than the type names."""
    try:
        made = msgspec.convert(value, shape)
    except (msgspec.ValidationError, RecursionError) as error:
        raise DamagedFile(path, f"{where}{error}") from error
    if dataclasses.is_dataclass(made):
        # msgspec passes over names that a dataclass lacks.
        for name in _unknown(value, dataclasses.asdict(made)):  # type: ignore[arg-type]
            raise DamagedFile(path, f"{where}{name.lstrip('.')} is unknown to this semraft")
    return typing.cast(T, value) if typing.is_typeddict(shape) else made


def _whole_number(text: str) -> int:
    if not -(2**63) <= (number := int(text)) < 2**63:
        raise ValueError(f"a number of more than 64 bits: {text[:30]}")
    return number


def _unknown(given: Any, known: Any, path: str = "") -> Iterator[str]:
    """Paths of names that only the first of two trees has."""
    if isinstance(given, dict) and isinstance(known, dict):
        for name, part in given.items():
            if name not in known:
                yield f"{path}.{name}"
            else:
                yield from _unknown(part, known[name], f"{path}.{name}")
    elif isinstance(given, list) and isinstance(known, list | tuple):
        for part, other in zip(given, known, strict=False):
            yield from _unknown(part, other, path)


# Names of release 0.1.0.
parsed = parse_json
shaped = validate_schema
