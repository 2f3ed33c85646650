"""Collect the figures and the remarks of each variant's card in the report."""

from collections.abc import Iterator
from typing import NamedTuple

from semraft.results.analysis.conclusion import counted, explain_undecided
from semraft.results.analysis.metric_names import metric_label
from semraft.results.analysis.records import Change, Comparison, Result, Summary
from semraft.results.report.changes import entries_of, shown_results, stated_changes


class Card(NamedTuple):
    """A result, with its changes by the name of the reference, the base and the control."""

    result: Result
    changes: dict[str, list[Change]]
    remarks: str
    run_remarks: dict[str, str]
    """Which runs of each of these comparisons broke or are missing."""


def verdict_cards(numbers: Summary) -> Iterator[Card]:
    """Yield a card for each variant and validation set."""
    comparisons = {(e["variant"], e["split"], e["metric"]): e for e in numbers["comparisons"]}
    for result in shown_results(numbers):
        entries = entries_of(numbers, result["variant"], result["split"])
        changes = {entry["against"]: stated_changes(entry) for entry in entries}
        deciding = comparisons[result["variant"], result["split"], result["metric"]]
        run_remarks = {entry["against"]: entry.get("remark", "") for entry in entries}
        yield Card(result, changes, " ".join(filter(None, _remarks(result, deciding))), run_remarks)


def _remarks(result: Result, deciding: Comparison) -> Iterator[str]:
    scenes = f" and {counted(deciding['scenes']['count'], 'scene')}" if deciding["scenes"] else ""
    yield f"The deciding test covers {counted(deciding['seeds'], 'seed')}{scenes}."
    yield explain_undecided(deciding)
    for metric in result["not_measured"]:
        yield f"The {metric_label(metric)} is not measured."
    yield result["elsewhere"]
