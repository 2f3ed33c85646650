"""The text that ends a study and fits on one screen: the answer, one table and the warnings."""

from collections.abc import Iterator, Mapping, Sequence
from itertools import groupby

from semraft.metrics import split_metric_name
from semraft.results.analysis.answer import Entry, answer_lines, select_rows, table_rows
from semraft.results.analysis.caveats import warning_texts
from semraft.results.analysis.conclusion import (
    OUTCOMES,
    format_change,
    format_interval,
)
from semraft.results.analysis.metric_names import MEANINGS, metric_label
from semraft.results.analysis.records import Change, Summary
from semraft.results.analysis.runs import Run
from semraft.results.report.changes import describe_controls, stated_changes
from semraft.results.report.text_layout import MARK, WIDTH, align, footnotes, wrap, wrap_each


def short_summary(runs: Sequence[Run], numbers: Summary) -> str:
    """Return the question, its answer, a table of the comparisons, and any warning."""
    lines = [wrap(numbers["question"], "Question: ")] if numbers["question"] else []
    lines.append(wrap_each(answer_lines(numbers), "Answer:   "))
    if note := numbers.get("note"):
        lines.append(wrap(note, "Note:     "))
    if shown := select_rows(table_rows(numbers)):
        titles = numbers["split_titles"]
        with_intervals = _has_room_for_intervals(shown, titles)
        legend = " ".join(_legend(numbers, shown, with_intervals))
        notes = footnotes(entry.get("remark", "") for entry in shown)
        lines += ["", align(_cells(shown, titles, with_intervals), to_left=True), *notes, "", wrap(legend)]
    lines += [wrap(text, "! ") for text in warning_texts(runs, numbers)]
    return "\n".join(lines)


def _has_room_for_intervals(entries: Sequence[Entry], titles: Mapping[str, str]) -> bool:
    table = align(_cells(entries, titles, with_intervals=True), to_left=True)
    return max(map(len, table.splitlines())) <= WIDTH


def _cells(entries: Sequence[Entry], titles: Mapping[str, str], with_intervals: bool) -> list[list[str]]:
    """Return the rows of the table. Each validation set has a heading, because its metrics may differ."""
    rows: list[list[str]] = []
    for split, group in groupby(entries, key=lambda entry: entry["split"]):
        split_entries = list(group)
        metrics = _metrics(split_entries)
        if rows:
            rows.append([])
        rows.append([f"on {titles.get(split, split)}", "against", *map(metric_label, metrics)])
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


def _legend(numbers: Summary, shown: Sequence[Entry], with_intervals: bool) -> Iterator[str]:
    is_tested = any(change["interval"] for entry in shown for change in entry["changes"])
    yield f"The changes are relative{', with confidence intervals' if is_tested and with_intervals else ''}."
    if is_tested:
        yield 'Only those marked "better" or "worse" are significant.'
    measure = split_metric_name(shown[0]["metric"])[0]
    if measure in MEANINGS:
        yield f"{'EPE' if measure == 'epe' else metric_label(measure)}: {MEANINGS[measure]}."
    yield from describe_controls(numbers)
