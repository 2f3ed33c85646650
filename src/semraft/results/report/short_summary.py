"""The text that ends a study and fits on one screen: the answer, one table and the warnings."""

from collections.abc import Iterator, Sequence
from itertools import groupby

from semraft.metrics import split_metric_name
from semraft.results.analysis.caveats import warning_texts
from semraft.results.analysis.conclusion import (
    OUTCOMES,
    counted,
    format_change,
    format_interval,
)
from semraft.results.analysis.metric_names import MEANINGS, metric_label
from semraft.results.analysis.records import Change, Summary
from semraft.results.analysis.runs import Run
from semraft.results.report.changes import Entry, change_tables, describe_controls, stated_changes
from semraft.results.report.text_layout import MARK, WIDTH, align, footnotes, wrap

MAX_ROWS = 10
"""The number of comparisons beyond which the table shows only harm against the base."""


def short_summary(runs: Sequence[Run], numbers: Summary) -> str:
    """Return the question, its answer, a table of the comparisons, and any warning."""
    opening = {
        "Question: ": numbers["question"],
        "Answer:   ": numbers["verdict"]["headline"],
        "Note:     ": numbers.get("note", ""),
    }
    lines = [wrap(text, label) for label, text in opening.items() if text]
    if entries := [entry for table in change_tables(numbers) for entry, _ in table.rows]:
        shown = _select(entries, numbers["base"])
        with_intervals = _has_room_for_intervals(shown)
        legend = " ".join(_legend(numbers, shown, len(entries), with_intervals))
        notes = footnotes(entry.get("remark", "") for entry in shown)
        lines += ["", align(_cells(shown, with_intervals), to_left=True), *notes, "", wrap(legend)]
    lines += [wrap(text, "! ") for text in warning_texts(runs, numbers)]
    return "\n".join(lines)


def _select(entries: list[Entry], base: str) -> list[Entry]:
    """Shorten a long table. Every harm against the base stays, and undecided comparisons go first."""
    harms = [entry for entry in entries if entry["against"] == base and entry["worse_in"]]
    ranked = sorted(entries, key=lambda e: (e not in harms, not (e["better_in"] or e["worse_in"])))
    kept = ranked[: max(MAX_ROWS, len(harms))]
    return [entry for entry in entries if entry in kept]


def _has_room_for_intervals(entries: Sequence[Entry]) -> bool:
    table = align(_cells(entries, with_intervals=True), to_left=True)
    return max(map(len, table.splitlines())) <= WIDTH


def _cells(entries: Sequence[Entry], with_intervals: bool) -> list[list[str]]:
    """Return the rows of the table. Each validation set has a heading, because its metrics may differ."""
    rows: list[list[str]] = []
    for split, group in groupby(entries, key=lambda entry: entry["split"]):
        split_entries = list(group)
        metrics = _metrics(split_entries)
        if rows:
            rows.append([])
        rows.append([f"on {split}", "against", *map(metric_label, metrics)])
        for entry in split_entries:
            texts = {change["metric"]: _cell(change, with_intervals) for change in stated_changes(entry)}
            rows.append([entry["variant"], entry["against"], *(texts.get(name, "-") for name in metrics)])
            rows[-1] += [MARK] if entry.get("remark") else []
    columns = max(map(len, rows))
    return [row + [""] * (columns - len(row)) for row in rows]


def _metrics(entries: Sequence[Entry]) -> list[str]:
    return list(dict.fromkeys(change["metric"] for entry in entries for change in stated_changes(entry)))


def _cell(change: Change, with_interval: bool) -> str:
    words = [format_change(change, change["difference"]).rjust(len("+10.0 %"))]
    if with_interval and change["interval"]:
        words.append(f"({format_interval(change).replace(' %', '')})")
    if change["reason"] != "not-significant":
        words.append(OUTCOMES[change["reason"] or change["state"]])
    return " ".join(words)


def _legend(numbers: Summary, shown: Sequence[Entry], total: int, with_intervals: bool) -> Iterator[str]:
    is_tested = any(change["interval"] for entry in shown for change in entry["changes"])
    yield f"The changes are relative{', with confidence intervals' if is_tested and with_intervals else ''}."
    if is_tested:
        yield 'Only those marked "better" or "worse" are significant.'
    measure = split_metric_name(shown[0]["metric"])[0]
    if measure in MEANINGS:
        yield f"{'EPE' if measure == 'epe' else metric_label(measure)}: {MEANINGS[measure]}."
    yield from describe_controls(numbers)
    if total > len(shown):
        yield f"The report has {counted(total - len(shown), 'more comparison')}."
