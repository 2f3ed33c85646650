"""The one table behind every text form of a report, and its layout in the terminal and Markdown."""

from collections.abc import Sequence
from itertools import zip_longest
from typing import NamedTuple

from semraft.results.report.text_layout import WIDTH, align, wrap

BEST = "*"
"""Begins the cell of a best mean."""
MARK = "\N{DAGGER}"
"""Ends a row that rests on broken or missing runs."""
SIGNIFICANT = "\N{DOUBLE DAGGER}"
"""Ends the cell of a mean that differs significantly from its reference."""
GAP = 2
"""The number of characters between two columns."""
MARKDOWN_SYMBOLS = {
    **{symbol: f"\\{symbol}" for symbol in "\\`*_[]|~$#"},
    "&": "&amp;",
    "<": "&lt;",
    ">": "&gt;",
}


class Grid(NamedTuple):
    """A table of plain text. Its first `key_columns` identify a row."""

    title: str
    heading: list[str]
    rows: list[list[str]]
    key_columns: int
    name_columns: int = 1
    """The number of leading columns that hold words, and are aligned to the left."""
    remarks: Sequence[str] = ()
    """For each row, the runs behind it that broke or are missing."""
    groups: Sequence[str] = ()
    """For each column, the title of its group of columns."""
    label: str = ""
    """The words that identify the table in a paper."""
    sections: Sequence[str] = ()
    """For each row, the title under which LaTeX gathers it with others."""
    repeated: Sequence[int] = ()
    """The key columns that only repeat the title or the sections. LaTeX leaves them out."""

    def split(self, width: float, widths: Sequence[float] = ()) -> list[Grid]:
        """Divide the columns among grids of a width, if the keys leave room. `widths` sets the unit."""
        widths = widths or [
            GAP + max(map(len, column)) for column in zip(self.heading, *self.rows, strict=True)
        ]
        groups: list[list[int]] = []
        for column in range(self.key_columns, len(widths)):
            if not groups or sum(widths[at] for at in (*groups[-1], column)) > width:
                groups.append(list(range(self.key_columns)))
            groups[-1].append(column)
        return [self.select(columns) for columns in groups] or [self]

    def select(self, columns: Sequence[int]) -> Grid:
        """Return the grid with only some columns."""
        heading, *rows = ([row[at] for at in columns] for row in (self.heading, *self.rows))
        return self._replace(
            heading=heading,
            rows=rows,
            key_columns=sum(at < self.key_columns for at in columns),
            name_columns=sum(at < self.name_columns for at in columns),
            groups=self.groups and [self.groups[at] for at in columns],
        )

    def select_rows(self, rows: Sequence[int]) -> Grid:
        """Return the grid with only some rows."""
        return self._replace(
            rows=[self.rows[at] for at in rows],
            remarks=self.remarks and [self.remarks[at] for at in rows],
            sections=self.sections and [self.sections[at] for at in rows],
        )

    def to_text(self) -> str:
        """Format the grid for the terminal, without its footnotes."""
        blocks = []
        flat = self._replace(heading=self._name_columns())
        for part in flat.split(WIDTH + GAP - (GAP + len(MARK)) * any(self.remarks)):
            lines = [part.heading, *part.rows]
            widths = [max(map(len, column)) for column in zip(*lines, strict=True)][: self.name_columns]
            cells = [[*map(str.ljust, line, widths, strict=False), *line[len(widths) :]] for line in lines]
            blocks.append(align(self._with_marks(cells)))
        return "\n".join(filter(None, [wrap(self.title), "\n\n".join(blocks)]))

    def to_markdown(self) -> str:
        """Format the grid below its caption. Best means are bold."""
        rows = [
            list(map(escape_markdown, self._name_columns())),
            [":--" if at < self.name_columns else "--:" for at in range(len(self.heading))],
            *map(self._mark_up, self.rows),
        ]
        if any(self.remarks):
            remarks = ["remark", ":--", *map(escape_markdown, self.remarks)]
            rows = [[*row, remark] for row, remark in zip(rows, remarks, strict=True)]
        return f"**{escape_markdown(self.title)}**\n\n" + "".join(f"| {' | '.join(row)} |\n" for row in rows)

    def _name_columns(self) -> list[str]:
        return [
            f"{group} {name}".strip() for group, name in zip_longest(self.groups, self.heading, fillvalue="")
        ]

    def _mark_up(self, row: Sequence[str]) -> list[str]:
        return [
            f"**{escape_markdown(cell[1:])}**"
            if at >= self.name_columns and cell.startswith(BEST)
            else escape_markdown(cell)
            for at, cell in enumerate(row)
        ]

    def _with_marks(self, lines: list[list[str]]) -> list[list[str]]:
        """Append a column to the heading and the rows that marks the rows with a remark, if there are any."""
        if not any(self.remarks):
            return lines
        return [[*line, MARK * bool(remark)] for line, remark in zip(lines, ["", *self.remarks], strict=True)]

    def list_footnotes(self) -> list[str]:
        """Return each clause of the remarks once."""
        clauses = dict.fromkeys(clause for remark in self.remarks if remark for clause in remark.split("; "))
        return [f"{MARK} {clause}" for clause in clauses]


def format_grids(grids: Sequence[Grid]) -> str:
    """Format grids for the terminal. Each footnote stands once, below the last one."""
    footnotes = dict.fromkeys(note for grid in grids for note in grid.list_footnotes())
    return "\n".join(["\n\n".join(grid.to_text() for grid in grids), *footnotes])


def escape_markdown(text: str) -> str:
    """Return a text as one line in which no character is markup."""
    return "".join(MARKDOWN_SYMBOLS.get(symbol, symbol) for symbol in " ".join(text.split()))
