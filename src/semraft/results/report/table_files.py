"""Format the scores of a report as CSV, Markdown or LaTeX, with the numbers and the rounding of its page."""

import re
from collections.abc import Callable, Iterator
from decimal import Decimal

from semraft.results.analysis.answer import Entry, answer_lines
from semraft.results.analysis.caveats import warning_texts
from semraft.results.analysis.joint_tests import answer_metrics
from semraft.results.analysis.records import Change, Summary
from semraft.results.analysis.variants import format_value
from semraft.results.report.changes import count_seeds, tested_changes
from semraft.results.report.score_grids import Grid, difference_grids, score_grids, verdict_of
from semraft.results.report.tables import Row, tables
from semraft.results.report.text_layout import MARK, footnotes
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


def format_csv_table(numbers: Summary) -> str:
    """Return one row per validation set and variant. A cell is empty if its value is unknown.

    A variant's further comparisons follow in columns that are named after their `_roles`. Every row ends with
    the answer and the warnings, so that no selection of rows loses them.
    """
    score_tables = tables(numbers)
    metrics = list(dict.fromkeys(metric for table in score_tables for metric in table.key_metrics))
    tested = [metric for metric in answer_metrics(numbers["verdict"]["metric"]) if metric in metrics]
    rows = [(table.split, row) for table in score_tables for row in table.variant_rows]
    compared = [_comparison_cells(numbers, split, row.variant) for split, row in rows]
    closing = {"answer": numbers["verdict"]["headline"], "warnings": " ".join(warning_texts((), numbers))}
    columns = dict.fromkeys(
        [
            *("split", "variant", "seeds", "step"),
            *metrics,
            *(f"{metric}_std" for metric in metrics),
            "against",
            *(f"{metric}_difference" for metric in metrics),
            *(f"{metric}_{ending}" for metric in tested for ending in TEST_COLUMNS),
            *("remark", "against_remark"),
            *(name for cells in compared for name in cells),
            *closing,
        ]
    )
    records = [
        _mean_cells(numbers, split, row) | cells | closing
        for (split, row), cells in zip(rows, compared, strict=True)
    ]
    return format_csv([list(columns), *([record.get(name, "") for name in columns] for record in records)])


def _mean_cells(numbers: Summary, split: str, row: Row) -> dict[str, Cell]:
    cells: dict[str, Cell] = {"split": split, "variant": row.variant, "step": row.step, "remark": row.remark}
    cells["seeds"] = len(row.seeds) or ""
    for ending, values in (("", row.metrics), ("_std", row.spread), ("_difference", row.differences)):
        cells |= {metric + ending: _rounded(metric, value) for metric, value in values.items()}
    for comparison in numbers["comparisons"]:
        if (comparison["variant"], comparison["split"]) == (row.variant, split):
            cells |= {"against": comparison["against"], "against_remark": comparison.get("remark", "")}
            cells |= _test_cells(comparison, comparison["metric"])
    return cells


def _comparison_cells(numbers: Summary, split: str, variant: str) -> dict[str, Cell]:
    cells: dict[str, Cell] = {}
    for role, entry in _roles(numbers):
        if (entry["variant"], entry["split"]) != (variant, split):
            continue
        if role:
            cells |= {role: entry["against"], f"{role}_seeds": count_seeds(numbers, entry)}
            cells[f"{role}_remark"] = entry.get("remark", "")
        for change in tested_changes(numbers, entry):
            cells |= _test_cells(change, f"{change['metric']}_{role}" if role else change["metric"])
    for test in numbers["controls"]:
        if (test["variant"], test["split"]) == (variant, split):
            cells["control_claim"] = test["claim"]
    return cells


def _roles(numbers: Summary) -> Iterator[tuple[str, Entry]]:
    """Yield each comparison with the word for its columns. The comparison with the reference has none."""
    yield from (("", result) for result in numbers["verdict"]["results"])
    for entry in numbers.get("further", ()):
        yield "base" if entry["against"] == numbers["base"] else "partial_control", entry
    yield from (("control", test) for test in numbers["controls"])


def _test_cells(change: Change, prefix: str) -> dict[str, Cell]:
    cells: dict[str, Cell] = {"difference": _rounded(change["metric"], change["difference"])}
    cells |= dict.fromkeys(TEST_COLUMNS, "") | {"verdict": verdict_of(change)}
    if interval := change["interval"]:
        cells["low"] = _rounded(change["metric"], interval["low"])
        cells["high"] = _rounded(change["metric"], interval["high"])
        cells["confidence_pct"] = Decimal(f"{100 * interval['confidence']:.4g}")
    return {f"{prefix}_{ending}": cell for ending, cell in cells.items()}


def _rounded(metric: str, value: float) -> Decimal:
    """Keep the trailing zeros. As text, a negative value would be escaped like a formula."""
    return Decimal(format_value(metric, value))


def _grids(numbers: Summary) -> Iterator[Grid]:
    for table in tables(numbers):
        yield from score_grids(table)
        yield from difference_grids(numbers, table.split)


def _closing_paragraphs(numbers: Summary) -> list[str]:
    """Return what follows the tables: the answer, the changes from the initial weights and the warnings."""
    first, *rest = answer_lines(numbers)
    starts = [change["text"] for change in numbers["initial"]["changes"]]
    warnings = [f"Warning: {text}" for text in warning_texts((), numbers)]
    return [f"Answer: {first}", *rest, *(text for text in starts if text not in (first, *rest)), *warnings]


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
        if any(grid.remarks):
            remarks = ["remark", ":--", *map(_escape_markdown, grid.remarks)]
            rows = [[*row, remark] for row, remark in zip(rows, remarks, strict=True)]
        lines = "".join(f"| {' | '.join(row)} |\n" for row in rows)
        blocks.append(f"**{_escape_markdown(grid.title)}**\n\n{lines}")
    blocks += [f"{_escape_markdown(text)}\n" for text in _closing_paragraphs(numbers)]
    return "\n".join(blocks)


def _escape_markdown(text: str) -> str:
    return "".join(MARKDOWN_SYMBOLS.get(symbol, symbol) for symbol in " ".join(text.split()))


def format_latex(numbers: Summary) -> str:
    """Return the same tables as `tabular` environments. They do not float, so a float may contain them."""
    blocks = [LATEX_OPENING]
    for grid in (part.marked() for whole in _grids(numbers) for part in whole.split(LATEX_WIDTH)):
        columns = "l" * grid.name_columns + "r" * (len(grid.heading) - grid.name_columns)
        heading, *rows = (
            " & ".join(row) + r" \\"
            for row in (map(_escape_latex, grid.heading), *_escaped_rows(grid, _escape_latex, r"\textbf{%s}"))
        )
        padding_pt = 3 if any(grid.remarks) else 4  # This makes room for the marks.
        lines = [
            rf"{{\footnotesize\setlength{{\tabcolsep}}{{{padding_pt}pt}}\noindent",
            rf"{_escape_latex(grid.title)}\\*[2pt]",
            rf"\begin{{tabular}}{{{columns}}}",
            *(r"\hline", heading, r"\hline", *rows, r"\hline"),
            r"\end{tabular}" + "".join(rf"\\*{_escape_latex(note)}" for note in footnotes(grid.remarks)),
        ]
        blocks.append("\n".join(lines) + "\\par}\\medskip\n")
    blocks += [
        rf"{{\footnotesize\raggedright\noindent {_escape_latex(text)}\par}}\smallskip" + "\n"
        for text in _closing_paragraphs(numbers)
    ]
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
