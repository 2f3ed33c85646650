"""Lay out tables for LaTeX, so that each fits one column of a paper or spans two. They need no package."""

import re
import textwrap
import unicodedata
from collections import Counter
from collections.abc import Iterator, Sequence
from itertools import batched, groupby, product

from semraft.results.report.grid import BEST, MARK, SIGNIFICANT, Grid

GAP_PT = 6
PT_PER_IN = 72.27
COLUMN_PT, LINE_PT = 228, 343
"""The widths of a column and of a one-column page in the class `article`, which two columns exceed."""
ROOMY, STACKED = (40, 16, 12), (10, 7)
"""The lengths of a line in the cells, in the order of preference. The last put a spread below its mean."""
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


def format_latex(
    grids: Sequence[Grid], paragraphs: Sequence[str], name: str, width_in: float | None = None
) -> str:
    """Format tables and the paragraphs below them. Each label begins with `tab:` and the file's `name`.

    `width_in` is the width of the text's column. By default, the paper has two columns.
    """
    column_pt = width_in * PT_PER_IN if width_in else COLUMN_PT
    blocks = ["% Include this file with \\input, or copy its tables. They need no package.\n"]
    labels: Counter[str] = Counter()
    for number, tabulars in enumerate((part for grid in grids for part in _lay_out(grid, column_pt)), 1):
        label = "-".join(re.findall("[A-Za-z0-9]+", f"{name} {tabulars[0].label}"))
        labels[label] += 1
        label += f":{labels[label]}" if labels[label] > 1 else ""
        blocks.append(
            _format_float(tabulars, label, column_pt) + "\\clearpage\n" * (number % MAX_FLOATS == 0)
        )
    blocks += [
        rf"{{\footnotesize\raggedright\noindent {_escape_prose(text)}\par}}\smallskip" + "\n"
        for text in paragraphs
    ]
    return "\n".join(blocks)


def _lay_out(grid: Grid, column_pt: float) -> Iterator[list[Grid]]:
    """Yield the wrapped tabulars of each float. A grid that is too wide or too long gets numbered parts."""
    grid = grid.select([at for at in range(len(grid.heading)) if at not in grid.repeated])
    if grid.sections:
        grid = grid.select_rows(
            sorted(range(len(grid.rows)), key=lambda at: grid.sections.index(grid.sections[at]))
        )
    if tabulars := _fit_column(grid, column_pt):
        yield tabulars
        return
    line_pt = max(column_pt, LINE_PT)
    is_narrow = (
        _fits(_wrap(grid, STACKED[-1]), line_pt) if grid.groups else _fits(_wrap(grid, ROOMY[-1]), line_pt)
    )
    by_columns = [grid] if is_narrow else grid.split(line_pt + GAP_PT, _measure(_wrap(grid, HEADING_LENGTH)))
    parts: list[Grid] = []
    for part in by_columns:
        layouts = (*product([column_pt], ROOMY), *product([line_pt], (*ROOMY, *STACKED)))
        fitting = (length for width_pt, length in layouts if _fits(_wrap(part, length), width_pt))
        wrapped = _wrap(part, next(fitting, STACKED[-1]))
        count = MAX_LINES // max(map(_count_lines, wrapped.rows), default=1) or 1
        parts += map(wrapped.select_rows, batched(range(len(part.rows)), count, strict=False))
    for number, part in enumerate(parts, 1):
        yield [part._replace(title=part.title + f" Part {number} of {len(parts)}." * (len(parts) > 1))]


def _fit_column(grid: Grid, column_pt: float) -> list[Grid]:
    """Return the tabulars that hold a table of the answer in one column, or none if it is too large.

    If its groups of columns do not fit side by side, each gets its own tabular.
    """
    if not (grid.groups or grid.sections):
        return []
    keys = range(grid.key_columns)
    groups = groupby(range(grid.key_columns, len(grid.groups)), key=lambda at: grid.groups[at])
    by_group = [grid.select([*keys, *columns]) for _, columns in groups] or [grid]
    narrowest = [
        part for each in by_group for part in each.split(column_pt + GAP_PT, _measure(_wrap(each, ROOMY[-1])))
    ]
    layouts = (
        *product(([grid], by_group), ROOMY),
        *product(([grid], by_group), STACKED[:1]),
        (narrowest, ROOMY[-1]),
    )
    for parts, length in layouts:
        tabulars = [_wrap(part, length) for part in parts]
        lines = sum(_count_lines(row) for part in tabulars for row in (part.heading, *part.rows))
        if lines + len({*grid.sections}) <= MAX_LINES and all(_fits(part, column_pt) for part in tabulars):
            return tabulars
    return []


def _count_lines(row: Sequence[str]) -> int:
    return 1 + max(cell.count("\n") for cell in row)


def _fits(wrapped: Grid, width_pt: float) -> bool:
    return sum(_measure(wrapped)) - GAP_PT <= width_pt


def _wrap(grid: Grid, length: int) -> Grid:
    """Break the cells into lines, and join a row's mark to its name. A heading keeps its group in front."""

    def wrap(text: str, length: int) -> str:
        lines = textwrap.wrap(text, length, break_long_words=False)
        return "\n".join(part for line in lines for part in textwrap.wrap(line, 2 * length))

    sign = " ± " if length > WORD_LENGTH else "\n±" if length in STACKED else "±"
    rows = [
        [
            cell.replace(" ± ", sign) if " ± " in cell and at >= grid.name_columns else wrap(cell, length)
            for at, cell in enumerate(row)
        ]
        for row in grid.rows
    ]
    for row, remark in zip(rows, grid.remarks, strict=False):
        row[0] += MARK * bool(remark)
    heading = [wrap(cell, min(length, HEADING_LENGTH)) for cell in grid.heading]
    return grid._replace(
        heading=heading,
        groups=[wrap(group, HEADING_LENGTH * grid.groups.count(group)) for group in grid.groups],
        rows=rows,
        sections=[wrap(section, ROOMY[0]) for section in grid.sections],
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


def _format_float(tabulars: Sequence[Grid], label: str, column_pt: float) -> str:
    environment = "table" if _fits(tabulars[0], column_pt) else "table*"
    lines = [
        rf"\begin{{{environment}}}[tbp]",
        rf"\caption{{{_escape_prose(tabulars[0].title)}}}",
        rf"\label{{tab:{label}}}",
        rf"\smallskip\centering\fontsize{{8}}{{10}}\selectfont\setlength{{\tabcolsep}}{{{GAP_PT // 2}pt}}",
        "\n\\par\\medskip\n".join(map(_format_tabular, tabulars)),
        *(rf"\par {_escape_prose(note)}" for note in tabulars[0].list_footnotes()),
        rf"\end{{{environment}}}",
    ]
    return "".join(f"{line}\n" for line in lines)


def _format_tabular(grid: Grid) -> str:
    sides = f"{'l' * grid.name_columns:r<{len(grid.heading)}}"
    spans = [
        rf"\multicolumn{{{len([*run])}}}{{c}}{{{_stack(key, 'c', 'b')}}}" for key, run in groupby(grid.groups)
    ]
    heading = [_stack(cell, side, "b") for cell, side in zip(grid.heading, sides, strict=True)]
    body = []
    for at, row in enumerate(grid.rows):
        if grid.sections and grid.sections[at] not in grid.sections[:at]:
            body.append(
                [rf"\multicolumn{{{len(sides)}}}{{@{{}}l}}{{\itshape {_stack(grid.sections[at], 'l')}}}"]
            )
        body.append(
            [
                rf"\textbf{{{_stack(cell[1:], side)}}}"
                if side == "r" and cell.startswith(BEST)
                else _stack(cell, side)
                for cell, side in zip(row, sides, strict=True)
            ]
        )
    head, body_lines = (
        [" & ".join(row) + r" \\" for row in rows if row] for rows in ([spans, heading], body)
    )
    rule = r"\hline"
    return "\n".join(
        [rf"\begin{{tabular}}{{@{{}}{sides}@{{}}}}", rule, *head, rule, *body_lines, rule, r"\end{tabular}"]
    )


def _stack(cell: str, side: str, level: str = "t") -> str:
    """Stack the lines of a cell. Its top line is level with its row, or with `b` its bottom line."""
    escaped = r"\\".join(map(_escape, cell.split("\n")))
    return (
        rf"\begin{{tabular}}[{level}]{{@{{}}{side}@{{}}}}{escaped}\end{{tabular}}"
        if "\n" in cell
        else escaped
    )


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
