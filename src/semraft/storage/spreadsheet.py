"""Support for spreadsheets: decoding of text files, and escaping of cells that look like formulas."""

import codecs
import csv
import io
import re
from collections.abc import Iterable
from decimal import Decimal

Cell = str | int | float | Decimal
_FORMULA = re.compile(r"'*[=+\-@\t\r]")
"""Matches text that a spreadsheet would interpret as a formula, even if it is already escaped."""
_BYTE_ORDER_MARKS = {
    codecs.BOM_UTF32_LE: "utf-32",  # It begins with the mark of UTF-16, so it has to come first.
    codecs.BOM_UTF32_BE: "utf-32",
    codecs.BOM_UTF16_LE: "utf-16",
    codecs.BOM_UTF16_BE: "utf-16",
    codecs.BOM_UTF8: "utf-8-sig",
}
_WORKBOOKS = (b"PK\x03\x04", b"\xd0\xcf\x11\xe0")
"""Signatures of .xlsx and .ods files, and of .xls files."""


def decode_text(content: bytes) -> tuple[str, str]:
    """Decode UTF-8, UTF-16, UTF-32 or Windows-1252, and return the text and the name of the codec.

    Raises:
        ValueError: If the content is not text in any of these encodings.
    """
    if content.startswith(_WORKBOOKS):
        raise ValueError("is a workbook, not a text file: save it as CSV")
    encodings = [name for mark, name in _BYTE_ORDER_MARKS.items() if content.startswith(mark)][:1]
    # In UTF-16, every other byte of ASCII text is zero.
    if not encodings and content.count(0) > len(content) / 8:
        encodings = ["utf-16-le" if content[1::2].count(0) > content[::2].count(0) else "utf-16-be"]
    for encoding in encodings or ("utf-8", "cp1252"):
        try:
            text = content.decode(encoding)
        except UnicodeDecodeError:
            continue
        if "\0" not in text:
            return text.replace("\ufeff", "").removesuffix("\x1a"), encoding
    cause = "contains NUL bytes, so it " if b"\0" in content and not encodings else ""
    raise ValueError(f"{cause}is not text in UTF-8, UTF-16 or Windows-1252: save it as CSV in UTF-8")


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
