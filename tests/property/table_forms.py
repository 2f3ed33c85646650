"""The ways in which spreadsheets save a table."""

import csv
import io
import random
from pathlib import Path

from hypothesis import strategies as st

ONE_LINE = st.text("abcß é€ 7,;\"'=+-@.", min_size=1, max_size=8).map(str.strip).filter(bool)
# Lines that each look like a whole row are rejected as joined by stray quotation marks, so these are prose.
TEXT = ONE_LINE | st.sampled_from(["two\nlines", 'rain, "fog"; snow\n\nand hail, too', "=a\r\n# b"])
CASES = st.sampled_from([str, str.upper, str.title])
FORMS = st.fixed_dictionaries(
    {
        "delimiter": st.sampled_from(",;\t"),
        "encoding": st.sampled_from(["utf-8", "utf-8-sig", "utf-16", "cp1252"]),
        "line_end": st.sampled_from(["\n", "\r\n", "\r"]),
        "quoting": st.sampled_from([csv.QUOTE_MINIMAL, csv.QUOTE_ALL]),
        "header_case": CASES,
        "value_case": CASES,
        "titles": st.lists(st.sampled_from(["", "My drives", 'Drives; "north", 7" screen']), max_size=2),
        "booleans": st.sampled_from([("no", "yes"), ("FALSE", "TRUE"), ("0", "1")]),
        "remark": st.none() | TEXT,
        "order": st.integers(0, 99),
        **dict.fromkeys(
            ["sep_line", "row_numbers", "empty_rows", "backslashes", "decimal_comma"], st.booleans()
        ),
    }
)


class Keyword(str):
    """A cell whose letter case does not matter."""


def save(path, rows, form):
    """Write dicts as a spreadsheet with the settings in `form` would."""

    def cell(value):
        if isinstance(value, bool):
            return form["booleans"][value]
        if isinstance(value, float):
            return str(value).replace(".", "," if form["decimal_comma"] else ".")
        if isinstance(value, Path):
            return value.as_posix().replace("/", "\\" if form["backslashes"] else "/")
        return form["value_case"](value) if isinstance(value, Keyword) else value

    rows = [row | ({"remarks": form["remark"]} if form["remark"] else {}) for row in rows]
    columns = random.Random(form["order"]).sample(list(rows[0]), len(rows[0]))
    table = [
        list(map(form["header_case"], columns)),
        *([cell(row[name]) for name in columns] for row in rows),
    ]
    if form["row_numbers"]:
        table = [[number - 1 if number else "", *cells] for number, cells in enumerate(table)]
    if form["empty_rows"]:
        table = [*table[:2], [], *table[2:], [""] * len(table[0])]
    text = io.StringIO()
    text.write(f"sep={form['delimiter']}{form['line_end']}" * form["sep_line"])
    for cells in (*([title] for title in form["titles"]), *table):
        line = io.StringIO()
        csv.writer(line, delimiter=form["delimiter"], quoting=form["quoting"]).writerow(cells)
        text.write(line.getvalue().removesuffix("\r\n") + form["line_end"])
    path.write_bytes(text.getvalue().encode(form["encoding"]))
    return path
