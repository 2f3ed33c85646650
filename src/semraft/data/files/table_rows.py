"""Reader for the tables that users write: CSV as spreadsheets save it, or JSON lines with the same keys."""

import csv
import difflib
import functools
import io
import re
import unicodedata
from collections.abc import Collection, Iterator, Mapping, Sequence
from pathlib import Path
from typing import NamedTuple, TypeVar

from semraft.notices import warn
from semraft.storage.records import parse_json
from semraft.storage.spreadsheet import decode_text

Choice = TypeVar("Choice")
DELIMITERS = ",;\t|"
MAX_TITLE_LINES = 100
"""Number of lines at the top of a file that are searched for the header."""
_NO_VALUE = {"na", "n/a", "#n/a", "nan", "null", "none", "<na>", "-"}
"""Placeholders for a missing value, as R, pandas, databases and users write them."""
_TRUE = ("yes", "y", "true", "1", "1.0", "1,0", "x", "ja", "wahr", "vrai", "verdadero")
_FALSE = ("no", "n", "false", "0", "0.0", "0,0", "nein", "falsch", "faux", "falso")
_SYNONYMS = {"colour": "color", "r": "red", "g": "green", "b": "blue"}
"""Other spellings of column names."""


class Row(NamedTuple):
    """A table row, with its location for error messages and the text of its non-empty cells."""

    place: str
    values: dict[str, str]
    delimiter: str = ","

    def fault(self, what: str) -> ValueError:
        """Return an error that names the file and the line of this row."""
        return ValueError(f"{self.place}: {what}")

    def get(self, column: str) -> str:
        """Return the text of a cell, or an empty string if it is empty or a placeholder such as `NA`."""
        text = self.values.get(column, "")
        return "" if text.lower() in _NO_VALUE else text

    def choice(self, column: str, choices: Mapping[str, Choice], expected: str = "") -> Choice | None:
        """Look up a cell in `choices`, whose keys are `keyword`s. An empty cell gives None."""
        if not (text := self.get(column)):
            return None
        if keyword(text) not in choices:
            expected = expected or ", ".join(dict.fromkeys(map(str, choices.values())))
            raise self.fault(f"{column} is {text!r}: expected {expected} or nothing")
        return choices[keyword(text)]

    def flag(self, column: str) -> bool | None:
        """Read a cell such as `yes`, `FALSE` or `1`. An empty cell gives None."""
        text = self.get(column).lower()
        if text and text not in _TRUE + _FALSE:
            raise self.fault(f"{column} is {self.values[column]!r}: expected yes, no or nothing")
        return text in _TRUE if text else None

    def number(self, column: str) -> float | None:
        """Read a number that has a decimal point or a decimal comma. An empty cell gives None."""
        if not (text := self.get(column)):
            return None
        plain = unicodedata.normalize("NFKC", text).removeprefix("'").replace("\u2212", "-")
        # Spreadsheets that separate cells with semicolons may use the point as a thousands separator.
        separators = ",." if self.delimiter == ";" else ","
        if parts := re.fullmatch(rf"([+-]?[1-9]\d{{0,2}})[{separators}](\d{{3}})", plain):
            either = f"{parts[1]}.{parts[2]}0 or {parts[1]}{parts[2]}"
            raise self.fault(f"{column} is {text!r}, which is ambiguous: write {either}")
        if not re.fullmatch(r"[+-]?(\d+[.,]?\d*|[.,]\d+)([eE][+-]?\d{1,2})?", plain):
            raise self.fault(f"{column} is {text!r}: expected a number")
        return float(plain.replace(",", "."))


class Header(NamedTuple):
    """The header of a CSV file."""

    start: int
    """Index of its first line, from 0."""
    delimiter: str
    cells: list[str]


@functools.lru_cache(maxsize=1024)
def keyword(text: str) -> str:
    """Normalize a column name or a keyword, so that `Image 1`, `image_1` and `IMAGE1` are equal."""
    word = re.sub(r"[\s_\-#\u200b]", "", unicodedata.normalize("NFKC", text).casefold())
    return _SYNONYMS.get(word, word)


@functools.cache
def notify_once(message: str) -> None:
    """Issue a notice about a table only once, even though the table is read again for each split."""
    warn(message)


def read_lines(path: Path) -> list[str]:
    """Read the lines of a text file in any common encoding, each with its line ending."""
    try:
        text, encoding = decode_text(path.read_bytes())
    except ValueError as error:
        raise ValueError(f"{path}: {error}") from error
    if encoding == "cp1252":
        notify_once(f"{path} is not UTF-8 and is read as Windows-1252")
    return list(io.StringIO(text, newline=""))  # `splitlines` would also split at characters of file names.


def read_rows(path: Path, columns: Collection[str], needed: Collection[str]) -> list[Row]:
    """Read the rows of a CSV file or a `.jsonl` file.

    The header of a CSV file is the first line that has all `needed` columns. It determines the delimiter, and
    the lines above it are skipped. Unknown columns are ignored, and are reported once on standard error.

    Raises:
        ValueError: If the file is not a table, or a row lacks a needed value. The message names the line.
    """
    lines = read_lines(path)
    if path.suffix == ".jsonl":
        found = _json_rows(path, lines, columns)
    elif header := find_header(lines, needed):
        found = rows_below(path, lines, header, columns)
    elif any(map(str.strip, lines)):
        raise ValueError(_missing_header(path, lines, needed))
    else:
        found = iter(())
    rows = []
    for row in found:
        if missing := [name for name in needed if name not in row.values]:
            raise row.fault(f"has no {missing[0]}, which every row needs")
        rows.append(row)
    if not rows:
        raise ValueError(f"{path}: has no rows")
    return rows


def find_header(lines: Sequence[str], needed: Collection[str]) -> Header | None:
    """Return the first line that has all the needed column names, or None."""
    wanted = set(map(keyword, needed))
    for index in range(min(len(lines), MAX_TITLE_LINES)):
        splits = [
            Header(index, delimiter, _split(lines[index : index + 10], delimiter)) for delimiter in DELIMITERS
        ]
        if matching := [header for header in splits if wanted <= set(map(keyword, header.cells))]:
            # A header of one column matches every delimiter. The last one is least likely to split a name.
            return max(reversed(matching), key=lambda header: len(header.cells))
    return None


def rows_below(path: Path, lines: Sequence[str], header: Header, columns: Collection[str]) -> Iterator[Row]:
    """Yield the rows below a header, with the cells of the given columns. Empty rows are skipped."""
    records = read_records(path, lines, header.delimiter, header.start)
    number, titles = next(records)
    names = _match_columns(f"{path} line {number}", titles, columns)
    for number, cells in records:
        place = f"{path} line {number}"
        if any(cells[len(names) :]):
            raise ValueError(
                f"{place}: has {len(cells)} cells, but the header has {len(names)} columns: put quotation "
                f"marks around a cell that contains {header.delimiter!r}"
            )
        values = {name: cell for name, cell in zip(names, cells, strict=False) if name and cell}
        if values and cells != titles:  # Concatenated tables repeat the header.
            yield Row(place, values, header.delimiter)
    _report_unknown(path, [title for title, name in zip(titles, names, strict=True) if not name], columns)


def read_records(
    path: Path, lines: Sequence[str], delimiter: str, start: int = 0
) -> Iterator[tuple[int, list[str]]]:
    """Yield the line number and the stripped cells of each CSV record from the line with index `start` on.

    Empty records are skipped, and so are comments: lines that begin with `# ` and are not full rows.

    Raises:
        ValueError: If a quotation mark is not closed. The message names the line where the record begins.
    """
    padding = re.compile(rf'(?<!")"[ \xa0]+(?=[{delimiter}\r\n]|$)')
    last, number, width = start, start + 1, 0

    def feed() -> Iterator[str]:
        nonlocal last, number
        for last in range(start + 1, len(lines) + 1):
            line = lines[last - 1]
            is_comment = line.startswith("# ") and not _are_rows([line], delimiter, width)
            if is_comment and width and last == number:
                number += 1
            else:
                yield padding.sub('"', line) if '"' in line else line

    try:
        for cells in csv.reader(feed(), delimiter=delimiter, skipinitialspace=True, strict=True):
            if last > number and _are_rows(lines[number - 1 : last], delimiter, width):
                raise csv.Error("two stray quotation marks join several rows")
            if any(stripped := [cell.strip() for cell in cells]):
                width = width or len(cells)
                yield number, stripped
            number = last + 1
    except csv.Error as error:
        has_quote = '"' in lines[number - 1]
        cause = "a quotation mark is not closed at the end of its cell: close or remove it"
        raise ValueError(f"{path} line {number}: {cause if has_quote else error}") from error


def _are_rows(lines: Sequence[str], delimiter: str, width: int) -> bool:
    """Return whether every line has as many cells as the header. Commas in running text are ignored."""
    return width > 1 and all(len(re.findall(rf"[{delimiter}](?! )", line)) == width - 1 for line in lines)


def _split(lines: Sequence[str], delimiter: str) -> list[str]:
    """Return the cells of the first record of some lines, without checking the quotation marks."""
    try:
        return next(csv.reader(lines, delimiter=delimiter, skipinitialspace=True), [])
    except csv.Error:
        return []


def _missing_header(path: Path, lines: Sequence[str], needed: Collection[str]) -> str:
    top = [line.strip() for line in lines[:MAX_TITLE_LINES] if line.strip()]
    closest = max(top or [""], key=lambda line: sum(keyword(name) in keyword(line) for name in needed))
    return (
        f"{path}: found no header with the column{'s' * (len(needed) > 1)} {' and '.join(needed)}, separated "
        f"by commas, semicolons or tabs; the closest line is {closest[:80]!r}"
    )


def _match_columns(place: str, titles: Sequence[str], columns: Collection[str]) -> list[str]:
    """Return the column name for each title, or an empty string for an unknown title."""
    by_keyword = {keyword(name): name for name in columns}
    names = [by_keyword.get(keyword(title), "") for title in titles]
    if twice := [name for name in names if name and names.count(name) > 1]:
        raise ValueError(f"{place}: the column {twice[0]!r} appears twice")
    return names


def _report_unknown(path: Path, titles: Collection[str], columns: Collection[str]) -> None:
    described = []
    # The row numbers of pandas have no title, or `Unnamed: 0` once the table has been read and written again.
    for title in dict.fromkeys(title for title in titles if title and not title.startswith("Unnamed: ")):
        similar = difflib.get_close_matches(title.lower(), columns, n=1, cutoff=0.75)
        described.append(f"{title!r} (did you mean {similar[0]}?)" if similar else repr(title))
    if described:
        notify_once(f"{path}: these columns are not used: {', '.join(described)}")


def _json_rows(path: Path, lines: Sequence[str], columns: Collection[str]) -> Iterator[Row]:
    unknown: dict[str, None] = {}
    for number, line in enumerate(lines, start=1):
        if not line.strip():
            continue
        place = f"{path} line {number}"
        found = parse_json(Path(place), line.encode())
        if not isinstance(found, dict):
            raise ValueError(f'{place}: expected an object such as {{"image1": "a.png"}}')
        values = {}
        for name, (key, value) in zip(_match_columns(place, [*found], columns), found.items(), strict=True):
            if not name:
                unknown[key] = None
            elif value not in (None, ""):
                values[name] = ("yes" if value else "no") if isinstance(value, bool) else str(value)
        yield Row(place, values)
    _report_unknown(path, unknown, columns)
