"""Support for spreadsheets: decoding of text files, and escaping of cells that look like formulas."""

import codecs
import csv
import io
import re
from collections.abc import Iterable
from decimal import Decimal

from charset_normalizer import from_bytes

type Cell = str | int | float | Decimal
_FORMULA = re.compile(r"'*[=+\-@\t\r]")
"""Matches text that a spreadsheet would interpret as a formula, even if it is already escaped."""
_ENCODINGS = ["utf_8", "utf_16", "cp1252"]
_MARKS = codecs.BOM_UTF8, codecs.BOM_UTF16_LE, codecs.BOM_UTF16_BE
_BYTES_AFTER_UTF_16 = re.compile(rb"(\xff\xfe|\xfe\xff)(.*[^\0]\n|[\t\r -~]*\n[\t\n\r -~]*)", re.DOTALL)
"""Matches the mark of UTF-16 before lines of single bytes, which would decode to arbitrary characters."""
_WORKBOOKS = (b"PK\x03\x04", b"\xd0\xcf\x11\xe0")
"""Signatures of .xlsx and .ods files, and of .xls files."""


def decode_text(content: bytes) -> str:
    """Decode UTF-8, Windows-1252, or UTF-16 with its byte-order mark.

    Raises:
        ValueError: If the content is not text in any of these encodings, or contradicts its mark.
    """
    if content.startswith(_WORKBOOKS):
        raise ValueError("is a workbook, not a text file: save it as CSV")
    # No chunk is rated as prose, because that takes some tables in valid UTF-8 for Windows-1252.
    match = from_bytes(
        content, steps=1, chunk_size=0, cp_isolation=_ENCODINGS, preemptive_behaviour=False
    ).best()
    has_mark = content.startswith(_MARKS) or codecs.BOM_UTF8 in content
    if (has_mark and (match is None or match.encoding == "cp1252")) or _BYTES_AFTER_UTF_16.fullmatch(content):
        raise ValueError("has a byte-order mark that contradicts its content: save all of it in UTF-8")
    if match is None or "\0" in str(match):
        cause = "contains NUL bytes, so it " if b"\0" in content else ""
        raise ValueError(
            f"{cause}is not text in UTF-8, Windows-1252 or UTF-16 with a byte-order mark: save it in UTF-8"
        )
    return str(match).replace("\ufeff", "").removesuffix("\x1a")


def format_csv(rows: Iterable[Iterable[Cell]], line_end: str = "\n") -> str:
    """Format rows as CSV in which no text becomes a formula when a spreadsheet opens the file.

    Text that begins with `=`, `+`, `-` or `@` gets a leading apostrophe, which `unescape_formula` removes.
    Numbers are left as they are. If any cell is escaped, all cells are quoted. This tells `read_table` that
    leading apostrophes are escapes, which they are not in the files of release 0.1.0.
    """
    cells = [list(row) for row in rows]
    escaped = [[f"'{cell}" if looks_like_formula(cell) else cell for cell in row] for row in cells]
    text = io.StringIO()
    writer = csv.writer(
        text, lineterminator=line_end, quoting=csv.QUOTE_MINIMAL if escaped == cells else csv.QUOTE_ALL
    )
    writer.writerows(escaped)
    return text.getvalue()


def looks_like_formula(cell: Cell) -> bool:
    """Return whether a cell holds text that `format_csv` escapes."""
    return isinstance(cell, str) and _FORMULA.match(cell) is not None


def unescape_formula(cell: str) -> str:
    """Remove the apostrophe that `format_csv` puts before text that looks like a formula."""
    return cell.removeprefix("'") if looks_like_formula(cell) else cell
