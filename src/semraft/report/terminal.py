"""The text version of a report, which `semraft report` and `semraft study run` print."""

import textwrap
from collections.abc import Sequence
from typing import Any

from semraft.analysis.conclusion import OUTCOMES, counted, describe_change, with_unit
from semraft.analysis.metric_names import explain_metrics, metric_label
from semraft.analysis.runs import Run
from semraft.report.caveats import caveats
from semraft.report.tables import Row, Table, describe_heads, tables

WIDTH = 110

_NO_BREAK = "\N{NO-BREAK SPACE}"


def final_table(runs: Sequence[Run], numbers: dict[str, Any]) -> str:
    """Return the question and the details, followed by a short table and the answer."""
    verdict, compares = numbers["verdict"], len(numbers["variants"]) > 1
    opening = {
        "Question": numbers["question"],
        "Setup": numbers["setup"],
        "Start": " ".join(verdict["initial"]),
    }
    blocks = ["\n".join(_wrap(text, f"{label}:".ljust(10)) for label, text in opening.items() if text)]
    found = tables(numbers)
    for table in found:
        blocks += [
            _format_result(result) for result in shown_results(numbers) if result["split"] == table.split
        ]
        for metrics, rows in table.parts():
            blocks.append(
                _format_table(table, metrics, [row for row in rows if row.is_variant or not compares])
            )
    columns = list(dict.fromkeys(metric for table in found for metric in table.key_metrics))
    blocks.append(_wrap(explain_metrics(columns), "Columns:  ") if found else "No validation yet.")
    if warnings := [f"! {caveat.text}" for caveat in caveats(runs, numbers) if caveat.level != "note"]:
        blocks.append("\n".join(warnings))
    blocks += filter(None, (_format_verdicts(table, numbers) for table in found))
    closing = [_wrap(text, "Heads:    ") for text in describe_heads(found)]
    closing.append(_wrap(f"{verdict['headline']} {numbers.get('note', '')}", "Answer:   "))
    return "\n\n".join([*blocks, "\n".join(closing)])


def shown_results(numbers: dict[str, Any]) -> list[dict[str, Any]]:
    """Return the verdicts on the variants, or none if the study only checks that they fit their data."""
    return [] if numbers["verdict"]["checks_fit"] else list(numbers["verdict"]["results"])


def _format_result(result: dict[str, Any]) -> str:
    outcome = OUTCOMES[result["reason"] or result["state"]]
    title = f"{result['variant']} against {result['against']} on {result['split']}: {outcome}"
    title += " (ends worse than it began)" if result["from_initial"] == "worse" else ""
    parts = ("differs", "evidence", "elsewhere", "labels")
    return "\n".join([title, *(_wrap(result[part], "  ") for part in parts if result[part])])


def _format_table(table: Table, metrics: Sequence[str], rows: Sequence[Row]) -> str:
    cells = [["", "seed", "step", *(f"{metric} " for metric in metrics)]]
    for row in rows:
        seed = f"mean of {len(row.seeds)}" if len(row.seeds) > 1 else str(next(iter(row.seeds), "-"))
        marked = [row.text(metric) + ("*" if metric in row.best else " ") for metric in metrics]
        cells.append([row.variant if row.is_variant else "", seed, str(row.step), *marked])
    title = f"{table.split}, {counted(table.pairs, 'pair')}" if table.pairs else table.split
    if any(metric in row.best for row in rows for metric in metrics):
        title += " (* marks the best mean, whether or not the difference is significant)"
    return f"{title}\n{_align(cells)}"


def _format_verdicts(table: Table, numbers: dict[str, Any]) -> str:
    """Format each variant's deciding metric, change and verdict. Return "" if nothing is compared."""
    metric = next((r["metric"] for r in shown_results(numbers) if r["split"] == table.split), None)
    if metric is None:
        return ""
    compared = {
        entry["variant"]: [
            describe_change(entry),
            entry["against"],
            OUTCOMES[entry["reason"] or entry["state"]],
        ]
        for entry in numbers["comparisons"]
        if (entry["split"], entry["metric"]) == (table.split, metric)
    }
    cells = [[table.split, metric_label(metric), "change", "against", "verdict"]]
    for row in table.variant_rows:
        value = with_unit(metric, row.metrics[metric]) if metric in row.metrics else "-"
        cells.append([row.variant, value, *compared.get(row.variant, ["", "", ""])])
    return _align(cells)


def _align(cells: Sequence[Sequence[str]]) -> str:
    widths = [max(map(len, column)) for column in zip(*cells, strict=True)]
    return "\n".join(
        "  ".join([line[0].ljust(widths[0]), *map(str.rjust, line[1:], widths[1:])]).rstrip()
        for line in cells
    )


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
