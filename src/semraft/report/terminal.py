"""The text version of a report, which `semraft report` and `semraft study run` print."""

import textwrap
from collections.abc import Sequence
from typing import Any

from semraft.analysis.conclusion import OUTCOMES, counted
from semraft.analysis.metric_names import explain_metrics
from semraft.analysis.runs import Run
from semraft.report.caveats import caveats
from semraft.report.tables import Table, tables

WIDTH = 110

_NO_BREAK = "\N{NO-BREAK SPACE}"


def final_table(runs: Sequence[Run], numbers: dict[str, Any]) -> str:
    """Return the question, setup and answer, the verdicts and table of each validation set, and warnings."""
    verdict, compares = numbers["verdict"], len(numbers["variants"]) > 1
    opening = {
        "Question": numbers["question"],
        "Setup": numbers["setup"],
        "Answer": " ".join(verdict["sentences"]),
    }
    blocks = ["\n".join(_wrap(text, f"{label}:".ljust(10)) for label, text in opening.items() if text)]
    found = tables(numbers)
    for table in found:
        blocks += [
            _format_result(result) for result in shown_results(numbers) if result["split"] == table.split
        ]
        blocks.append(_format_table(table, with_runs=not compares))
    columns = list(dict.fromkeys(metric for table in found for metric in table.key_metrics))
    blocks.append(_wrap(explain_metrics(columns), "Columns:  ") if found else "No validation yet.")
    if warnings := [f"! {caveat.text}" for caveat in caveats(runs, numbers) if caveat.level != "note"]:
        blocks.append("\n".join(warnings))
    return "\n\n".join(blocks)


def shown_results(numbers: dict[str, Any]) -> list[dict[str, Any]]:
    """Return the verdicts on the variants, or none if the study only checks that they fit their data."""
    return [] if numbers["verdict"]["checks_fit"] else list(numbers["verdict"]["results"])


def _format_result(result: dict[str, Any]) -> str:
    outcome = OUTCOMES[result["reason"] or result["state"]]
    title = f"{result['variant']} against {result['against']} on {result['split']}: {outcome}"
    title += " (ends worse than it began)" if result["from_initial"] == "worse" else ""
    parts = ("differs", "evidence", "elsewhere", "labels")
    return "\n".join([title, *(_wrap(result[part], "  ") for part in parts if result[part])])


def _format_table(table: Table, with_runs: bool) -> str:
    """Format the mean of each variant, and with `with_runs` each of its runs."""
    cells = [["", "seed", "step", *(f"{metric} " for metric in table.key_metrics)]]
    for row in table.rows if with_runs else table.variant_rows:
        seed = f"mean of {len(row.seeds)}" if len(row.seeds) > 1 else str(next(iter(row.seeds), "-"))
        marked = [row.text(metric) + ("*" if metric in row.best else " ") for metric in table.key_metrics]
        cells.append([row.variant if row.is_variant else "", seed, str(row.step), *marked])
    widths = [max(map(len, column)) for column in zip(*cells, strict=True)]
    lines = [
        "  ".join([line[0].ljust(widths[0]), *map(str.rjust, line[1:], widths[1:])]).rstrip()
        for line in cells
    ]
    title = f"{table.split}, {counted(table.pairs, 'pair')}" if table.pairs else table.split
    if any(metric in row.best for row in table.rows for metric in table.key_metrics):
        title += " (* marks the best mean, whether or not the difference is significant)"
    return "\n".join([title, *lines])


def unbroken(text: str) -> str:
    """Join numbers to their units with no-break spaces, so that a line is never wrapped between them."""
    return text.replace(" %", f"{_NO_BREAK}%").replace(" px", f"{_NO_BREAK}px")


def _wrap(text: str, prefix: str) -> str:
    """Wrap a sentence with a hanging indent."""
    wrapped = textwrap.fill(
        unbroken(text),
        WIDTH,
        initial_indent=prefix,
        subsequent_indent=" " * len(prefix),
        break_long_words=False,
        break_on_hyphens=False,
    )
    return wrapped.replace(_NO_BREAK, " ")
