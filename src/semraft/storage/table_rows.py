"""The reader of all tables with a header: CSV as spreadsheets and pandas save it, or JSON lines.

This module does not import NumPy.
"""

import csv
import difflib
import functools
import io
import re
import unicodedata
from collections.abc import Collection, Iterator, Mapping, Sequence
from contextlib import contextmanager
from pathlib import Path
from typing import NamedTuple

from semraft.storage.records import DamagedFile, parse_json
from semraft.storage.spreadsheet import decode_text, unescape_formula
from semraft.system.notices import warn

DELIMITERS = ",;\t|"
SPACES = " "
"""The delimiter of a table whose cells are separated by any number of blanks."""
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
        return without_placeholder(self.values.get(column, ""))

    def choice[Choice](self, column: str, choices: Mapping[str, Choice]) -> Choice | None:
        """Look up a cell in `choices`, whose keys are `keyword`s. An empty cell gives None."""
        if not (text := self.get(column)):
            return None
        if keyword(text) not in choices:
            expected = ", ".join(dict.fromkeys(map(str, choices.values())))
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
        if either := readings_of(plain, self.delimiter):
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


class ListEntry(NamedTuple):
    """The number and the value of a line in a list."""

    line: int
    text: str


@functools.lru_cache(maxsize=1024)
def keyword(text: str) -> str:
    """Normalize a column name or a keyword, so that `Image 1`, `image_1` and `IMAGE1` are equal."""
    word = re.sub(r"[\s_\-#\u200b]", "", unicodedata.normalize("NFKC", text).casefold())
    return _SYNONYMS.get(word, word)


def without_placeholder(cell: str) -> str:
    """Return the text of a cell, or an empty string if it is a placeholder such as `NA`."""
    return "" if cell.lower() in _NO_VALUE else cell


def readings_of(number: str, delimiter: str) -> str:
    """Spell both readings of a number such as `1,280`, or return an empty string if it has only one."""
    # Spreadsheets that separate cells with semicolons may use the point as a thousands separator.
    separators = ",." if delimiter == ";" else ","
    parts = re.fullmatch(rf"([+-]?[1-9]\d{{0,2}})[{separators}](\d{{3}})", number)
    return f"{parts[1]}.{parts[2]}0 or {parts[1]}{parts[2]}" if parts else ""


@contextmanager
def as_damaged(path: Path) -> Iterator[None]:
    """Convert a ValueError about a table to `DamagedFile`, for a table that a program has written."""
    try:
        yield
    except ValueError as error:
        raise DamagedFile(path, str(error).removeprefix(str(path)).lstrip(": ")) from error


@functools.cache
def notify_once(message: str) -> None:
    """Issue a notice about a table only once, even though the table is read again for each split."""
    warn(message)


def read_lines(path: Path) -> list[str]:
    """Read the lines of a text file in any common encoding, each with its line ending."""
    try:
        return split_lines(decode_text(path.read_bytes()))
    except ValueError as error:
        raise ValueError(f"{path}: {error}") from error


def split_lines(text: str) -> list[str]:
    """Split a text into its lines, each with its line ending."""
    return list(io.StringIO(text, newline=""))  # `splitlines` would also split at characters of file names.


def read_list(path: Path) -> list[ListEntry]:
    """Read a file with one value in each line, without the quotes and empty cells that a spreadsheet adds.

    Comments and the blank lines at the end are left out. Other blank lines have an empty text.
    """
    # On Windows, a CSV writer doubles the carriage return unless its file was opened with `newline=""`.
    lines = split_lines("".join(read_lines(path)).replace("\r\r\n", "\n"))
    entries = []
    for number, line in enumerate(lines, 1):
        text = line.replace("\u200b", "").replace("\xa0", " ").strip().rstrip(DELIMITERS).strip()
        if quoted := re.fullmatch(r'"((?:[^"]|"")*)"', text):
            text = quoted[1].replace('""', '"').strip()
        if not text.startswith(("# ", "sep=", "```")) and text != "#":
            entries.append(ListEntry(number, text))
    while entries and not entries[-1].text:
        entries.pop()
    return entries


def read_rows(path: Path, columns: Collection[str], needed: Collection[str]) -> list[Row]:
    """Read the rows of a CSV file or a `.jsonl` file.

    The header of a CSV file is the first line that has all `needed` columns. It determines the delimiter, and
    the lines above it are skipped. Unknown columns are ignored, and are reported once on standard error.

    Raises:
        ValueError: If the file is not a table, or a row lacks a needed value. The message names the line.
    """
    lines = read_lines(path)
    if path.suffix == ".jsonl":
        parsed_rows = _json_rows(path, lines, columns)
    elif header := find_header(lines, needed):
        parsed_rows = rows_below(path, lines, header, columns)
    elif any(map(str.strip, lines)):
        raise ValueError(_missing_header(path, lines, needed))
    else:
        parsed_rows = iter(())
    rows = []
    for row in parsed_rows:
        if missing := [name for name in needed if name not in row.values]:
            raise row.fault(f"has no {missing[0]}, which every row needs")
        rows.append(row)
    if not rows:
        raise ValueError(f"{path}: has no rows")
    return rows


def read_table(path: Path) -> list[dict[str, str]]:
    """Read a table that semraft wrote, as one dictionary per row with the exact text of all its cells.

    Raises:
        DamagedFile: If a column appears twice, or a row is wider or narrower than the header.
    """
    with as_damaged(path):
        lines = read_lines(path)
        if (header := next(possible_headers(lines), None)) is None:
            return []
        names = header.cells
        if len(set(names)) < len(names):
            raise ValueError("is not a valid table: its header has a duplicate column name")
        rows = [cells for _, cells in cells_below(path, lines, header, is_exact=True)]
    if lines[0].startswith('"'):  # `format_csv` quotes every cell of a table that has escaped cells.
        names, *rows = ([unescape_formula(cell) for cell in row] for row in (names, *rows))
    return [dict(zip(names, row, strict=True)) for row in rows]


def possible_headers(lines: Sequence[str], delimiters: str = DELIMITERS) -> Iterator[Header]:
    """Yield each of the first lines as each delimiter splits it, the split with the most cells first."""
    for index, line in enumerate(lines[:MAX_TITLE_LINES]):
        text = "".join(lines[index : index + 10]) if '"' in line else line  # A title may have line breaks.
        # A header of one column matches every delimiter. The last one is least likely to split a name.
        splits = [Header(index, mark, split_cells(text, mark)) for mark in reversed(delimiters)]
        if line.strip():
            yield from sorted(splits, key=lambda header: -len(header.cells))


def find_header(lines: Sequence[str], needed: Collection[str], delimiters: str = DELIMITERS) -> Header | None:
    """Return the first line that has all the needed column names, or None."""
    wanted = set(map(keyword, needed))
    headers = possible_headers(lines, delimiters)
    return next((header for header in headers if wanted <= set(map(keyword, header.cells))), None)


def rows_below(path: Path, lines: Sequence[str], header: Header, columns: Collection[str]) -> Iterator[Row]:
    """Yield the rows below a header, with the cells of the given columns. Empty rows are skipped."""
    names = _match_columns(f"{path} line {header.start + 1}", header.cells, columns)
    for number, cells in cells_below(path, lines, header):
        if values := {name: cell for name, cell in zip(names, cells, strict=True) if name and cell}:
            yield Row(f"{path} line {number}", values, header.delimiter)
    report_unknown(
        path, [title for title, name in zip(header.cells, names, strict=True) if not name], columns
    )


def cells_below(
    path: Path, lines: Sequence[str], header: Header, is_exact: bool = False
) -> Iterator[tuple[int, list[str]]]:
    """Yield the line number of each row below a header, and one cell for each column.

    Args:
        is_exact: Whether semraft wrote the table, so that blanks count and no row omits its last cells.

    Raises:
        ValueError: If the cells of a row cannot be assigned to the columns.
    """
    records = read_records(path, lines, header.delimiter, header.start, is_exact)
    next(records, None)
    width = len(header.cells)
    for number, cells in records:
        if any(cells[width:]):
            raise ValueError(
                f"{path} line {number}: has {len(cells)} cells, but the header has {width} columns: give "
                f"each column a title, and put quotation marks around a cell with {header.delimiter!r}"
            )
        # Between blanks, an empty cell would move all later cells to the left.
        has_gap = header.delimiter == SPACES and "  " in f" {lines[number - 1].rstrip()}"
        if len(cells) < width and (is_exact or has_gap):
            raise ValueError(f"{path} line {number}: has only {len(cells)} cells for {width} columns")
        if cells != header.cells:  # Concatenated tables repeat the header.
            yield number, cells[:width] + [""] * (width - len(cells))


def read_records(
    path: Path, lines: Sequence[str], delimiter: str, start: int = 0, is_exact: bool = False
) -> Iterator[tuple[int, list[str]]]:
    """Yield the line number and the stripped cells of each CSV record from the line with index `start` on.

    Empty records are skipped, and so are comments: lines that begin with `# ` and are not full rows.
    With `is_exact`, no line is a comment, and the cells keep their blanks.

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
            if is_exact:
                yield line
            elif is_comment and width and last == number:
                number += 1
            elif delimiter == SPACES:
                yield SPACES.join(line.split())
            else:
                yield padding.sub('"', line) if '"' in line else line

    try:
        for cells in csv.reader(feed(), delimiter=delimiter, skipinitialspace=not is_exact, strict=True):
            if last > number and not is_exact and _are_rows(lines[number - 1 : last], delimiter, width):
                raise csv.Error("two stray quotation marks join several rows")
            if any(stripped := cells if is_exact else [cell.strip() for cell in cells]):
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


def split_cells(text: str, delimiter: str) -> list[str]:
    """Return the stripped cells of the first record of a text, without checking the quotation marks."""
    if '"' not in text:
        return text.split() if delimiter == SPACES else [cell.strip() for cell in text.split(delimiter)]
    try:
        cells = next(csv.reader(split_lines(text), delimiter=delimiter, skipinitialspace=True))
    except csv.Error:
        return []
    return [cell.strip() for cell in cells]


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


def report_unknown(path: Path, titles: Collection[str], columns: Collection[str]) -> None:
    """Issue one notice about the titles that are none of the known `columns`."""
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
        record = parse_json(Path(place), line.encode())
        if not isinstance(record, dict):
            raise ValueError(f'{place}: expected an object such as {{"image1": "a.png"}}')
        values = {}
        for name, (key, value) in zip(_match_columns(place, [*record], columns), record.items(), strict=True):
            if not name:
                unknown[key] = None
            elif value not in (None, ""):
                values[name] = ("yes" if value else "no") if isinstance(value, bool) else str(value)
        yield Row(place, values)
    report_unknown(path, unknown, columns)
