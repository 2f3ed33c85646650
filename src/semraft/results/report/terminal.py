"""The full text version of a report, which `semraft report` prints."""

from collections.abc import Sequence
from itertools import chain

from semraft.results.analysis.answer import answer_lines
from semraft.results.analysis.caveats import warning_texts
from semraft.results.analysis.conclusion import counted
from semraft.results.analysis.metric_names import explain_metrics, metric_label
from semraft.results.analysis.records import Summary
from semraft.results.analysis.runs import Run
from semraft.results.analysis.variants import quoted
from semraft.results.report.cards import Card, verdict_cards
from semraft.results.report.changes import ChangeTable, change_tables
from semraft.results.report.tables import Row, Table, describe_heads, tables
from semraft.results.report.text_layout import align, footnotes, with_marks, wrap, wrap_each


def final_table(runs: Sequence[Run], numbers: Summary) -> str:
    """Return the question and the details, followed by a short table and the answer."""
    compares = len(numbers["variants"]) > 1
    opening = {
        "Question: ": [numbers["question"]],
        "Setup:    ": [numbers["setup"]],
        "Start:    ": [change["text"] for change in numbers["initial"]["changes"]],
    }
    blocks = ["\n".join(wrap_each(texts, label) for label, texts in opening.items() if any(texts))]
    cards = list(verdict_cards(numbers))
    score_tables = tables(numbers)
    for table in score_tables:
        blocks += [_format_card(card) for card in cards if card.result["split"] == table.split]
        for metrics, rows in table.parts():
            blocks.append(
                _format_table(table, metrics, [row for row in rows if row.is_variant or not compares])
            )
    columns = list(dict.fromkeys(metric for table in score_tables for metric in table.key_metrics))
    blocks.append(wrap(explain_metrics(columns), "Columns:  ") if score_tables else "No validation yet.")
    if warnings := [f"! {text}" for text in warning_texts(runs, numbers)]:
        blocks.append("\n".join(warnings))
    blocks += map(_format_changes, change_tables(numbers))
    closing = [wrap(text, "Heads:    ") for text in describe_heads(score_tables)]
    closing.append(wrap_each(list(filter(None, [*answer_lines(numbers), numbers.get("note")])), "Answer:   "))
    return "\n\n".join([*blocks, "\n".join(closing)])


def _format_card(card: Card) -> str:
    result = card.result
    variant, reference = quoted(result["variant"]), quoted(result["against"])
    title = f"{variant} against {reference} on {result['split']}: {result['outcome']}"
    title += " (ends worse than it began)" if result["from_initial"] == "worse" else ""
    title += f" ({remark})" if (remark := result.get("remark")) else ""
    parts = (result["differs"], *(entry["text"] for entry in card.entries), card.remarks)
    return "\n".join([wrap(title, ""), *(wrap(part, "  ") for part in parts if part)])


def _format_table(table: Table, metrics: Sequence[str], rows: Sequence[Row]) -> str:
    cells = [["", "seed", "step", *(f"{metric} " for metric in metrics)]]
    for row in rows:
        seed = f"mean of {len(row.seeds)}" if len(row.seeds) > 1 else str(next(iter(row.seeds), "-"))
        marked = [row.text(metric) + ("*" if metric in row.best else " ") for metric in metrics]
        cells.append([row.variant if row.is_variant else "", seed, str(row.step), *marked])
    title = f"{table.split}, {counted(table.pairs, 'pair')}" if table.pairs else table.split
    if any(metric in row.best for row in rows for metric in metrics):
        title += " (* marks the best mean, whether or not the difference is significant)"
    remarks = ["", *(row.remark if row.is_variant else "" for row in rows)]
    return "\n".join([title, align(with_marks(cells, remarks)), *footnotes(remarks)])


def _format_changes(table: ChangeTable) -> str:
    """Format each variant's changes side by side. Its verdict may be long, so it gets the next line."""
    heading = [table.split, "against", *map(metric_label, table.metrics)]
    cells = [[entry["variant"], entry["against"], *texts] for entry, texts in table.rows]
    remarks = ["", *(entry.get("remark", "") for entry, _ in table.rows)]
    title, *lines = align(with_marks([heading, *cells], remarks)).splitlines()
    verdicts = [wrap(entry["outcome"], "  ") for entry, _ in table.rows]
    return "\n".join([title, *chain(*zip(lines, verdicts, strict=True)), *footnotes(remarks)])
