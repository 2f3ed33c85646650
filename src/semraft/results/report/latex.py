"""Lay out tables for LaTeX, so that each fits one column of a paper or spans two. They need no package."""

import re
import textwrap
import unicodedata
from collections import Counter
from collections.abc import Iterator, Sequence
from itertools import groupby

from semraft.results.report.grid import BEST, MARK, SIGNIFICANT, Grid

GAP_PT = 6
COLUMN_PT, LINE_PT = 228 + GAP_PT, 343 + GAP_PT
"""The widths of a column and of a one-column page in the class `article`, which two columns exceed. They
include the gap that the last column of a table lacks."""
LAYOUTS = (
    *((COLUMN_PT, length) for length in (40, 16, 12)),
    *((LINE_PT, length) for length in (40, 16, 12, 7)),
)
"""The width of a table and the length of a line in its cells. The first layout that fits is used."""
HEADING_LENGTH = 14
WORD_LENGTH = 24
MAX_LINES = 32
"""The lines of a table's rows that leave room on a page for its caption and its footnotes."""
MAX_FLOATS = 18
"""The number of tables that every LaTeX can hold back for later pages."""
WIDTHS_PT = {
    " .,:;'il": 2.9,
    "()-fjrst": 3.4,
    "0123456789/_acegoz": 4.3,
    "bdhknpquvxy": 4.8,
    "±": 6,
    "@MW": 8.8,
}
"""The widths of characters in Computer Modern at 8 pt, which is wider than Times. No other exceeds 7.1 pt."""
GREEK = ("alpha", "beta", "gamma", "delta", "epsilon", "eta", "theta", "lambda", "mu", "rho", "sigma", "tau")
"""The letters that name the weights in a variant's title."""
SYMBOLS = {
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
    SIGNIFICANT: r"$^\ddagger$",
    "±": r"$\pm$",
    "“": r"\textquotedblleft{}",
    "”": r"\textquotedblright{}",
    **{
        unicodedata.lookup(f"GREEK SMALL LETTER {name.replace('lambda', 'lamda')}"): f"$\\{name}$"
        for name in GREEK
    },
}
_UNKNOWN_TO_PDFLATEX = re.compile("[^ -~À-ÏÑ-ÖØ-Ýß-ïñ-öø-ýÿ]")
"""The characters that the default fonts of pdfLaTeX may lack."""


def format_latex(grids: Sequence[Grid], paragraphs: Sequence[str], name: str) -> str:
    """Format tables and the paragraphs below them. Each label begins with `tab:` and the file's `name`."""
    blocks = ["% Include this file with \\input, or copy its tables. They need no package.\n"]
    labels: Counter[str] = Counter()
    for number, part in enumerate((part for grid in grids for part in _divide(grid)), 1):
        label = "-".join(re.findall("[A-Za-z0-9]+", f"{name} {part.label}"))
        labels[label] += 1
        label += f":{labels[label]}" if labels[label] > 1 else ""
        blocks.append(_format_float(part, label) + "\\clearpage\n" * (number % MAX_FLOATS == 0))
    blocks += [
        rf"{{\footnotesize\raggedright\noindent {_escape_prose(text)}\par}}\smallskip" + "\n"
        for text in paragraphs
    ]
    return "\n".join(blocks)


def _divide(grid: Grid) -> Iterator[Grid]:
    """Yield a grid, or its numbered parts if it is too wide or too long for a page."""
    is_narrow = sum(_measure(_wrap(grid, LAYOUTS[-1][1]))) <= LINE_PT
    by_columns = [grid] if is_narrow else grid.split(LINE_PT, _measure(_wrap(grid, HEADING_LENGTH)))
    parts = []
    for part in by_columns:
        wrapped = _wrap(part, _choose_layout(part)[1])
        count = (
            MAX_LINES // max((1 + cell.count("\n") for row in wrapped.rows for cell in row), default=1) or 1
        )
        for at in range(0, len(part.rows), count):
            parts.append(
                part._replace(rows=part.rows[at : at + count], remarks=part.remarks[at : at + count])
            )
    for number, part in enumerate(parts, 1):
        yield part._replace(title=part.title + f" Part {number} of {len(parts)}." * (len(parts) > 1))


def _wrap(grid: Grid, length: int) -> Grid:
    """Break the cells into lines, and join a row's mark to its name. A heading keeps its group in front."""

    def wrap(text: str, length: int) -> str:
        lines = textwrap.wrap(text, length, break_long_words=False)
        return "\n".join(part for line in lines for part in textwrap.wrap(line, 2 * length))

    sign = " ± " if length > WORD_LENGTH else "±" if length >= len("0.000±0.000") else " ±"
    rows = [[wrap(cell.replace(" ± ", sign), length) for cell in row] for row in grid.rows]
    for row, remark in zip(rows, grid.remarks, strict=False):
        row[0] += MARK * bool(remark)
    heading = [wrap(cell, min(length, HEADING_LENGTH)) for cell in grid.heading]
    return grid._replace(
        heading=heading,
        groups=[wrap(group, HEADING_LENGTH * grid.groups.count(group)) for group in grid.groups],
        rows=rows,
    )


def _measure(grid: Grid) -> list[float]:
    """Estimate the width of each column in points. The title of a group is shared among its columns."""
    columns = zip(grid.heading, *grid.rows, strict=True)
    widths = [GAP_PT + max(map(_measure_cell, column)) for column in columns]
    for at, group in enumerate(grid.groups):
        widths[at] = max(widths[at], (GAP_PT + _measure_cell(group)) / grid.groups.count(group))
    return widths


def _measure_cell(cell: str) -> float:
    def measure(symbol: str) -> float:
        known = (width for symbols, width in WIDTHS_PT.items() if symbol in symbols)
        return next(known, 7.1 if symbol in SYMBOLS or not _UNKNOWN_TO_PDFLATEX.match(symbol) else 48)

    width = max(sum(map(measure, line)) for line in cell.removeprefix(BEST).split("\n"))
    return 1.16 * width if cell.startswith(BEST) else width


def _choose_layout(grid: Grid) -> tuple[int, int]:
    fitting = (layout for layout in LAYOUTS if sum(_measure(_wrap(grid, layout[1]))) <= layout[0])
    return next(fitting, LAYOUTS[-1])


def _format_float(grid: Grid, label: str) -> str:
    width, length = _choose_layout(grid)
    grid = _wrap(grid, length)
    environment = "table" if width == COLUMN_PT else "table*"
    sides = f"{'l' * grid.name_columns:r<{len(grid.heading)}}"
    spans = [
        rf"\multicolumn{{{len([*run])}}}{{c}}{{{_stack(key, 'c')}}}" for key, run in groupby(grid.groups)
    ]
    rows = [
        [
            rf"\textbf{{{_stack(cell[1:], side)}}}"
            if side == "r" and cell.startswith(BEST)
            else _stack(cell, side)
            for cell, side in zip(row, sides, strict=True)
        ]
        for row in (grid.heading, *grid.rows)
    ]
    heading, *body = (" & ".join(row) + r" \\" for row in rows)
    lines = [
        rf"\begin{{{environment}}}[tbp]",
        rf"\caption{{{_escape_prose(grid.title)}}}",
        rf"\label{{tab:{label}}}",
        rf"\smallskip\centering\fontsize{{8}}{{10}}\selectfont\setlength{{\tabcolsep}}{{{GAP_PT // 2}pt}}",
        rf"\begin{{tabular}}{{@{{}}{sides}@{{}}}}",
        r"\hline",
        *([" & ".join(spans) + r" \\"] if spans else []),
        *(heading, r"\hline", *body, r"\hline"),
        r"\end{tabular}",
        *(rf"\par {_escape_prose(note)}" for note in grid.list_footnotes()),
        rf"\end{{{environment}}}",
    ]
    return "".join(f"{line}\n" for line in lines)


def _stack(cell: str, side: str) -> str:
    escaped = r"\\".join(map(_escape, cell.split("\n")))
    return rf"\shortstack[{side}]{{\strut {escaped}}}" if "\n" in cell else escaped


def _escape_prose(text: str) -> str:
    """Escape a paragraph, and let a line end inside a word that could be wider than a column."""
    text = re.sub(r'(?<!\w)"([^"]+)"(?!\w)', r"“\1”", text)
    words = (textwrap.wrap(word, WORD_LENGTH, break_on_hyphens=False) for word in text.split())
    return " ".join(r"\allowbreak{}".join(map(_escape, parts)) for parts in words)


def _escape(text: str) -> str:
    """Return a text as one line in which no character is markup."""
    escaped = "".join(map(_escape_symbol, " ".join(text.split())))
    return re.sub(r"([-',])(?=\1)", r"\1{}", escaped)  # Two of these would merge into one symbol.


def _escape_symbol(symbol: str) -> str:
    if symbol in SYMBOLS or not _UNKNOWN_TO_PDFLATEX.match(symbol):
        return SYMBOLS.get(symbol, symbol)
    code = f"{{[U+{ord(symbol):04X}]}}"
    # XeLaTeX and LuaLaTeX define this command and accept any character, whereas pdfLaTeX would stop.
    return rf"\ifdefined\Umathcode {symbol}\else{code}\fi{{}}" if symbol.isprintable() else code
