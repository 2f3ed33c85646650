"""The one table behind every text form of a report, and its layout in the terminal, Markdown and LaTeX."""

import re
from collections.abc import Callable, Sequence
from itertools import groupby
from typing import NamedTuple

from semraft.results.report.text_layout import WIDTH, align, wrap

BEST = "*"
"""Begins the cell of a best mean."""
MARK = "\N{DAGGER}"
"""Ends a row that rests on broken or missing runs."""
GAP = 2
"""The number of characters between two columns."""
LATEX_WIDTH = 80
"""The number of small characters that fit into a line of the class `article`."""
LATEX_SYMBOLS = {
    **{symbol: f"\\{symbol}" for symbol in "_&%#{}$"},
    "\\": r"\textbackslash{}",
    "~": r"\textasciitilde{}",
    "^": r"\textasciicircum{}",
    "|": r"\textbar{}",
    "<": r"\textless{}",
    ">": r"\textgreater{}",
    '"': r"\texttt{\char34}",
    "`": r"\texttt{\char18}",
    # After the end of a row, LaTeX would read these as options of the line break.
    "[": "{[}",
    "*": "{*}",
    "\N{MINUS SIGN}": "$-$",
    MARK: r"$\dagger$",
    "±": r"$\pm$",
}
_UNKNOWN_TO_PDFLATEX = re.compile("[^ -~À-ÏÑ-ÖØ-Ýß-ïñ-öø-ýÿ]")
"""The characters that the default fonts of pdfLaTeX may lack."""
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
    """A line break in a heading ends the name of its group of columns."""
    rows: list[list[str]]
    key_columns: int
    name_columns: int = 1
    """The number of leading columns that hold words, and are aligned to the left."""
    remarks: Sequence[str] = ()
    """For each row, the runs behind it that broke or are missing."""

    def split(self, width: int) -> list[Grid]:
        """Divide the columns among grids that are at most `width` characters wide, if the keys leave room."""
        widths = self._measure_columns()
        groups: list[list[int]] = []
        for column in range(self.key_columns, len(widths)):
            if not groups or sum(widths[at] for at in (*groups[-1], column)) > width:
                groups.append(list(range(self.key_columns)))
            groups[-1].append(column)
        return [self._select(columns) for columns in groups] or [self]

    def to_text(self) -> str:
        """Format the grid for the terminal."""
        blocks = []
        flat = self._replace(heading=[" ".join(cell.split()) for cell in self.heading])
        for part in flat.split(WIDTH + GAP - (GAP + len(MARK)) * any(self.remarks)):
            lines = [part.heading, *part.rows]
            widths = [max(map(len, column)) for column in zip(*lines, strict=True)][: self.name_columns]
            cells = [[*map(str.ljust, line, widths, strict=False), *line[len(widths) :]] for line in lines]
            blocks.append(align(self._with_marks(cells)))
        return "\n".join(filter(None, [wrap(self.title), "\n\n".join(blocks), *self._list_footnotes()]))

    def to_markdown(self) -> str:
        """Format the grid below its caption. Best means are bold."""
        rows = [
            list(map(escape_markdown, self.heading)),
            [":--" if at < self.name_columns else "--:" for at in range(len(self.heading))],
            *(self._mark_up(row, escape_markdown, "**%s**") for row in self.rows),
        ]
        if any(self.remarks):
            remarks = ["remark", ":--", *map(escape_markdown, self.remarks)]
            rows = [[*row, remark] for row, remark in zip(rows, remarks, strict=True)]
        return f"**{escape_markdown(self.title)}**\n\n" + "".join(f"| {' | '.join(row)} |\n" for row in rows)

    def to_latex(self) -> list[str]:
        """Format the grid as a `table` with a caption, or as several if it is too wide."""
        width = LATEX_WIDTH - GAP * any(self.remarks)
        for sign in (" ± ", "±", "\n±"):  # Each of these makes the table narrower.
            narrow = self._replace(rows=[[cell.replace(" ± ", sign) for cell in row] for row in self.rows])
            if sum(narrow._measure_columns()) <= width:
                return [narrow._format_float(r"\footnotesize")]
        if any("\n" in cell for cell in self.heading):  # Groups of columns are meant to be compared.
            return [narrow._format_float(r"\scriptsize")]
        return [part._format_float(r"\footnotesize") for part in self.split(width)]

    def _measure_columns(self) -> list[int]:
        columns = zip((cell.rpartition("\n")[2] for cell in self.heading), *self.rows, strict=True)
        return [GAP + max(len(line) for cell in column for line in cell.split("\n")) for column in columns]

    def _format_float(self, font: str) -> str:
        groups, _, names = zip(*(cell.rpartition("\n") for cell in self.heading), strict=True)
        spans = (
            rf"\multicolumn{{{len([*run])}}}{{c}}{{{escape_latex(key)}}}" for key, run in groupby(groups)
        )
        heading, *rows = self._with_marks([list(names), *self.rows])
        lines = [
            r"\begin{table}[htbp]",
            rf"\caption{{{escape_latex(self.title)}}}",
            rf"\smallskip\centering{font}\setlength{{\tabcolsep}}{{4pt}}",
            rf"\begin{{tabular}}{{{'l' * self.name_columns:r<{len(heading)}}}}",
            r"\hline",
            *([" & ".join(spans) + r" \\"] if any(groups) else []),
            " & ".join(map(escape_latex, heading)) + r" \\",
            r"\hline",
            *(" & ".join(self._mark_up(row, _stack_lines, r"\textbf{%s}")) + r" \\" for row in rows),
            r"\hline",
            r"\end{tabular}",
            *(rf"\par {escape_latex(note)}" for note in self._list_footnotes()),
            r"\end{table}",
        ]
        return "".join(f"{line}\n" for line in lines)

    def _mark_up(self, row: Sequence[str], escape: Callable[[str], str], bold: str) -> list[str]:
        return [
            bold % escape(cell[1:]) if at >= self.name_columns and cell.startswith(BEST) else escape(cell)
            for at, cell in enumerate(row)
        ]

    def _select(self, columns: Sequence[int]) -> Grid:
        heading, *rows = ([row[at] for at in columns] for row in (self.heading, *self.rows))
        return self._replace(heading=heading, rows=rows)

    def _with_marks(self, lines: list[list[str]]) -> list[list[str]]:
        """Append a column to the heading and the rows that marks the rows with a remark, if there are any."""
        if not any(self.remarks):
            return lines
        return [[*line, MARK * bool(remark)] for line, remark in zip(lines, ["", *self.remarks], strict=True)]

    def _list_footnotes(self) -> list[str]:
        clauses = dict.fromkeys(clause for remark in self.remarks if remark for clause in remark.split("; "))
        return [f"{MARK} {clause}" for clause in clauses]


def escape_markdown(text: str) -> str:
    """Return a text as one line in which no character is markup."""
    return "".join(MARKDOWN_SYMBOLS.get(symbol, symbol) for symbol in " ".join(text.split()))


def _stack_lines(text: str) -> str:
    escaped = r"\\".join(map(escape_latex, text.split("\n")))
    return rf"\shortstack[r]{{\strut {escaped}}}" if "\n" in text else escaped


def escape_latex(text: str) -> str:
    """Return a text as one line in which no character is markup."""
    escaped = "".join(map(_latex_symbol, " ".join(text.split())))
    return re.sub(r"([-',])(?=\1)", r"\1{}", escaped)  # Two of these would merge into one symbol.


def _latex_symbol(symbol: str) -> str:
    if symbol in LATEX_SYMBOLS or not _UNKNOWN_TO_PDFLATEX.match(symbol):
        return LATEX_SYMBOLS.get(symbol, symbol)
    code = f"{{[U+{ord(symbol):04X}]}}"
    # XeLaTeX and LuaLaTeX define this command and accept any character, whereas pdfLaTeX would stop.
    return rf"\ifdefined\Umathcode {symbol}\else{code}\fi{{}}" if symbol.isprintable() else code
