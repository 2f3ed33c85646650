"""Validating readers for JSON, JSON Lines and text files.

The caller passes the expected schema as a type, such as a dataclass or a TypedDict. Content that does not
match raises `DamagedFile`, with the path and the location of the mismatch. This module does not import NumPy.
"""

import dataclasses
import json
import re
import typing
from collections.abc import Iterator
from pathlib import Path
from typing import Annotated, Any, NamedTuple

import msgspec

Count = Annotated[int, msgspec.Meta(ge=0, lt=2**53)]
"""A non-negative integer that a float can represent exactly."""
_LONE_SURROGATE = re.compile(rb"\\u[dD][89a-fA-F]")
"""Matches an escaped UTF-16 surrogate, paired or not. An unpaired surrogate cannot be encoded as text."""


class DamagedFile(ValueError):
    """A file that is corrupt (truncated, or of the wrong type or size) or cannot be read."""

    def __init__(self, path: Path | str, reason: str) -> None:
        super().__init__(f"{path}: {reason}")
        self.path = Path(path)
        self.reason = reason

    def __reduce__(self) -> tuple[Any, ...]:
        return type(self), (self.path, self.reason)  # Loader workers pickle this exception.


class Lines(NamedTuple):
    """The records of a .jsonl file."""

    records: list[Any]
    torn: tuple[int, ...]
    """The 1-based numbers of the lines that are not valid JSON. A killed process can leave such a line."""


def read_bytes(path: Path) -> bytes:
    """Return the bytes of a file. Raise `DamagedFile` if it is empty."""
    content = path.read_bytes()
    if not content:
        raise DamagedFile(path, "is empty (0 bytes)")
    return content


def read_text(path: Path, newline: str | None = None) -> str:
    """Read a UTF-8 text file, with `newline` as in `open`. Raise `DamagedFile` for another encoding."""
    try:
        with path.open(encoding="utf-8", newline=newline) as file:
            return file.read()
    except UnicodeDecodeError as error:
        raise DamagedFile(path, f"is not UTF-8 text: {error.reason} at byte {error.start}") from error


def read_json[T](path: Path, shape: type[T]) -> T:
    """Read a JSON file and validate it against the type `shape`."""
    return validate_schema(path, parse_json(path, path.read_bytes()), shape)


def read_lines(path: Path, shape: type) -> Lines:
    """Read a .jsonl file and validate each record against `shape`. A missing file has no records."""
    return lines_of(path, path.read_bytes() if path.exists() else b"", shape)


def lines_of(path: Path, content: bytes, shape: type) -> Lines:
    """Parse and validate the whole lines of a part of a .jsonl file. See `read_lines`."""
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


def parse_json(path: Path, content: bytes) -> Any:
    """Parse JSON text, and reject integers that exceed 64 bits and strings with unpaired surrogates."""
    try:
        value = json.loads(content, parse_int=_whole_number)
        if _LONE_SURROGATE.search(content):
            json.dumps(value, ensure_ascii=False).encode()
    except (ValueError, RecursionError) as error:
        raise DamagedFile(path, f"is not valid JSON: {error}") from error
    return value


def validate_schema[T](path: Path, value: Any, shape: type[T], where: str = "") -> T:
    """Convert a value to the type `shape`. A TypedDict is only validated, and it keeps any extra keys."""
    try:
        made = msgspec.convert(value, shape)
    except (msgspec.ValidationError, RecursionError) as error:
        raise DamagedFile(path, f"{where}{error}") from error
    if dataclasses.is_dataclass(made):
        # msgspec silently ignores keys that a dataclass does not define.
        for name in _unknown(value, dataclasses.asdict(made)):  # type: ignore[arg-type]
            raise DamagedFile(path, f"{where}{name.lstrip('.')} is unknown to this version of semraft")
    return typing.cast(T, value) if typing.is_typeddict(shape) else made


def _whole_number(text: str) -> int:
    if not -(2**63) <= (number := int(text)) < 2**63:
        raise ValueError(f"the integer {text[:30]} needs more than 64 bits")
    return number


def _unknown(record: Any, known: Any, path: str = "") -> Iterator[str]:
    """Yield the paths of the keys that `record` has and `known` does not."""
    if isinstance(record, dict) and isinstance(known, dict):
        for name, part in record.items():
            if name not in known:
                yield f"{path}.{name}"
            else:
                yield from _unknown(part, known[name], f"{path}.{name}")
    elif isinstance(record, list) and isinstance(known, list | tuple):
        for part, other in zip(record, known, strict=False):
            yield from _unknown(part, other, path)
