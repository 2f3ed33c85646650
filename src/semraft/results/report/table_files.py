"""Format the scores of a report as CSV, Markdown or LaTeX, with the numbers and the rounding of its page."""

import re
from collections.abc import Callable, Iterator
from decimal import Decimal

from semraft.results.analysis.outcome import answer_metrics
from semraft.results.analysis.records import Comparison, Summary
from semraft.results.analysis.variants import format_value
from semraft.results.report.score_grids import Grid, difference_grids, score_grids, verdict_of
from semraft.results.report.tables import Row, tables
from semraft.storage.spreadsheet import Cell, format_csv

TEST_COLUMNS = ("low", "high", "confidence_pct", "verdict")
"""The endings of the CSV columns that describe the test of a difference."""

LATEX_WIDTH = 80
"""The number of small characters that fit into a line of the class `article`."""
LATEX_OPENING = "% Include this file with \\input, or copy its tables. They need no package.\n"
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


def format_csv_table(numbers: Summary) -> str:
    """Return one row per validation set and variant. A cell is empty if its value is unknown."""
    score_tables = tables(numbers)
    metrics = list(dict.fromkeys(metric for table in score_tables for metric in table.key_metrics))
    tested = [metric for metric in answer_metrics(numbers["verdict"]["metric"]) if metric in metrics]
    columns = [
        *("split", "variant", "seeds", "step"),
        *metrics,
        *(f"{metric}_std" for metric in metrics),
        "against",
        *(f"{metric}_difference" for metric in metrics),
        *(f"{metric}_{ending}" for metric in tested for ending in TEST_COLUMNS),
    ]
    records = [_csv_cells(numbers, table.split, row) for table in score_tables for row in table.variant_rows]
    return format_csv([columns, *([record.get(name, "") for name in columns] for record in records)])


def _csv_cells(numbers: Summary, split: str, row: Row) -> dict[str, Cell]:
    cells: dict[str, Cell] = {"split": split, "variant": row.variant, "step": row.step}
    cells["seeds"] = len(row.seeds) or ""
    for ending, values in (("", row.metrics), ("_std", row.spread), ("_difference", row.differences)):
        cells |= {metric + ending: _rounded(metric, value) for metric, value in values.items()}
    for comparison in numbers["comparisons"]:
        if (comparison["variant"], comparison["split"]) == (row.variant, split):
            cells["against"] = comparison["against"]
            endings = zip(TEST_COLUMNS, _test_cells(comparison), strict=True)
            cells |= {f"{comparison['metric']}_{ending}": cell for ending, cell in endings}
    return cells


def _test_cells(comparison: Comparison) -> list[Cell]:
    if (interval := comparison["interval"]) is None:
        return ["", "", "", verdict_of(comparison)]
    ends = (_rounded(comparison["metric"], end) for end in (interval["low"], interval["high"]))
    return [*ends, Decimal(f"{100 * interval['confidence']:.4g}"), verdict_of(comparison)]


def _rounded(metric: str, value: float) -> Decimal:
    """Keep the trailing zeros. As text, a negative value would be escaped like a formula."""
    return Decimal(format_value(metric, value))


def _grids(numbers: Summary) -> Iterator[Grid]:
    for table in tables(numbers):
        yield from score_grids(table)
        yield from difference_grids(numbers, table.split)


def _escaped_rows(grid: Grid, escape: Callable[[str], str], bold: str) -> list[list[str]]:
    """Return the rows of a grid in a markup language. `bold` is the pattern of a best mean."""
    return [
        [bold % escape(text) if (number, at) in grid.best else escape(text) for at, text in enumerate(row)]
        for number, row in enumerate(grid.rows)
    ]


def format_markdown(numbers: Summary) -> str:
    """Return the tables of the means and of the differences, each below its title. Best means are bold."""
    blocks = []
    for grid in _grids(numbers):
        rules = [":--" if at < grid.name_columns else "--:" for at in range(len(grid.heading))]
        rows = [
            list(map(_escape_markdown, grid.heading)),
            rules,
            *_escaped_rows(grid, _escape_markdown, "**%s**"),
        ]
        lines = "".join(f"| {' | '.join(row)} |\n" for row in rows)
        blocks.append(f"**{_escape_markdown(grid.title)}**\n\n{lines}")
    return "\n".join(blocks)


def _escape_markdown(text: str) -> str:
    return "".join(MARKDOWN_SYMBOLS.get(symbol, symbol) for symbol in " ".join(text.split()))


def format_latex(numbers: Summary) -> str:
    """Return the same tables as `tabular` environments. They do not float, so a float may contain them."""
    blocks = [LATEX_OPENING]
    for grid in (part for whole in _grids(numbers) for part in whole.split(LATEX_WIDTH)):
        columns = "l" * grid.name_columns + "r" * (len(grid.heading) - grid.name_columns)
        heading, *rows = (
            " & ".join(row) + r" \\"
            for row in (map(_escape_latex, grid.heading), *_escaped_rows(grid, _escape_latex, r"\textbf{%s}"))
        )
        lines = [
            r"{\footnotesize\setlength{\tabcolsep}{4pt}\noindent",
            rf"{_escape_latex(grid.title)}\\*[2pt]",
            rf"\begin{{tabular}}{{{columns}}}",
            *(r"\hline", heading, r"\hline", *rows, r"\hline"),
            r"\end{tabular}\par}\medskip",
        ]
        blocks.append("".join(f"{line}\n" for line in lines))
    return "\n".join(blocks)


def _escape_latex(text: str) -> str:
    escaped = "".join(map(_latex_symbol, " ".join(text.split())))
    return re.sub(r"([-',])(?=\1)", r"\1{}", escaped)  # Two of these would merge into one symbol.


def _latex_symbol(symbol: str) -> str:
    if symbol in LATEX_SYMBOLS or not _UNKNOWN_TO_PDFLATEX.match(symbol):
        return LATEX_SYMBOLS.get(symbol, symbol)
    code = f"{{[U+{ord(symbol):04X}]}}"
    # XeLaTeX and LuaLaTeX define this command and accept any character, whereas pdfLaTeX would stop.
    return rf"\ifdefined\Umathcode {symbol}\else{code}\fi{{}}" if symbol.isprintable() else code


TABLE_FORMATS: dict[str, Callable[[Summary], str]] = {
    ".csv": format_csv_table,
    ".md": format_markdown,
    ".tex": format_latex,
}
"""The function that formats a summary, by the suffix of the file."""
