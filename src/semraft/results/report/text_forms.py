"""The text forms of a report: the short and the full text of the terminal, Markdown and LaTeX."""

from collections.abc import Iterator, Sequence
from itertools import chain
from pathlib import Path

from semraft.metrics import split_metric_name
from semraft.results.analysis.answer import answer_lines, group_rows, select_rows, shared_reason
from semraft.results.analysis.caveats import warning_texts
from semraft.results.analysis.metric_names import MEANINGS, metric_label
from semraft.results.analysis.records import JointComparison, Summary
from semraft.results.report.changes import describe_controls, describe_results
from semraft.results.report.csv_table import format_csv_table
from semraft.results.report.grid import Grid, escape_markdown, format_grids
from semraft.results.report.latex import format_latex
from semraft.results.report.score_grids import (
    change_grid,
    curve_grid,
    difference_grids,
    score_grids,
    variant_grid,
)
from semraft.results.report.tables import Table, tables
from semraft.results.report.text_layout import WIDTH, wrap, wrap_each
from semraft.storage.pages.places import hide_places


def short_summary(numbers: Summary) -> str:
    """Return the text that fits on one screen: the question, the answer, the changes and any warning."""
    lines = _open_with_answer(numbers)
    if shown := select_rows(list(chain(*group_rows(numbers).values()))):
        grids = _change_grids(numbers, shown, with_intervals=True)
        with_intervals = all(len(grid.split(WIDTH)) == 1 for grid in grids)
        lines.append("\n" + format_grids(_change_grids(numbers, shown, with_intervals)))
        lines.append("\n" + wrap(" ".join(_explain_changes(numbers, shown, with_intervals))))
    lines += [wrap(text, "! ") for text in warning_texts(numbers)]
    return "\n".join(filter(None, lines))


def describe_runs(numbers: Summary) -> str:
    """Return what the short summary needs for runs outside a study: the setup, and other code's curves."""
    curves = curve_grid(numbers)
    setup = wrap(numbers["setup"], "Setup:    ")
    return f"{setup}\n\n{format_grids([curves])}" if curves.rows else setup


def _open_with_answer(numbers: Summary) -> list[str]:
    return [
        wrap(numbers["question"], "Question: "),
        wrap_each(answer_lines(numbers), "Answer:   "),
        wrap(numbers.get("note", ""), "Note:     "),
    ]


def _change_grids(numbers: Summary, entries: Sequence[JointComparison], with_intervals: bool) -> list[Grid]:
    shown = {title: [row for row in rows if row in entries] for title, rows in group_rows(numbers).items()}
    stated = shared_reason(numbers)
    return [change_grid(title, rows, with_intervals, stated) for title, rows in shown.items() if rows]


def _explain_changes(
    numbers: Summary, shown: Sequence[JointComparison], with_intervals: bool
) -> Iterator[str]:
    is_tested = any(change["interval"] for entry in shown for change in entry["changes"])
    yield f"The changes are relative{', with 95 % intervals' if is_tested and with_intervals else ''}."
    if is_tested:
        yield 'Only those marked "better" or "worse" are significant.'
    yield from _explain_metrics([split_metric_name(shown[0]["metric"])[0]])
    yield from describe_controls(numbers)


def _explain_metrics(metrics: Sequence[str]) -> list[str]:
    known = (metric for metric in dict.fromkeys(metrics) if metric in MEANINGS)
    return [f"{metric_label(metric).removeprefix('overall ')}: {MEANINGS[metric]}." for metric in known]


def full_text(numbers: Summary) -> str:
    """Return the answer and the warnings, followed by the setup, the tables and each comparison's details."""
    opening = [*_open_with_answer(numbers), *(f"! {text}" for text in warning_texts(numbers))]
    blocks = ["\n".join(filter(None, opening)), wrap(numbers["setup"], "Setup:    ")]
    score_tables = tables(numbers)
    for grids in (list(_grids(numbers, score_tables)), [curve_grid(numbers)]):
        blocks.append(format_grids([grid for grid in grids if grid.rows]))
    legend = " ".join(_explain_metrics([metric for table in score_tables for metric in table.key_metrics]))
    blocks.append(wrap(legend, "Columns:  ") if score_tables else "No validation yet.")
    blocks += map(wrap, describe_results(numbers))
    return "\n\n".join(filter(None, blocks))


def _grids(numbers: Summary, score_tables: Sequence[Table]) -> Iterator[Grid]:
    """Yield the table for a paper, and then all scores and differences of each validation set."""
    if score_tables:
        yield variant_grid(score_tables)
    for table in score_tables:
        yield from score_grids(table)
        yield from difference_grids(numbers, table.split)


def format_tables(
    numbers: Summary,
    score_tables: Sequence[Table],
    out: Path,
    notes: Sequence[str] = (),
    more: Sequence[Grid] = (),
    width_in: float | None = None,
) -> str:
    """Return the tables, the answer and the warnings of a summary, in the format of a file's suffix."""
    numbers = hide_places(numbers)
    if out.suffix.lower() == ".csv":
        return format_csv_table(numbers, score_tables, notes)
    first, *rest = answer_lines(numbers)
    warnings = [f"Warning: {text}" for text in warning_texts(numbers)]
    paragraphs = [f"Answer: {first}", *rest, *filter(None, [numbers.get("note")]), *notes, *warnings]
    return format_document([*_grids(numbers, score_tables), *more], paragraphs, out, width_in)


def format_document(
    grids: Sequence[Grid], paragraphs: Sequence[str], out: Path, width_in: float | None = None
) -> str:
    """Format tables and the paragraphs below them as LaTeX or Markdown, by a file's suffix."""
    if out.suffix.lower() == ".tex":
        return format_latex(grids, paragraphs, out.stem, width_in)
    return "\n".join(
        [*(grid.to_markdown() for grid in grids), *(f"{escape_markdown(text)}\n" for text in paragraphs)]
    )
