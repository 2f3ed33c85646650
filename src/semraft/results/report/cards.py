"""Collect the figures and the remarks of each variant's card in the report."""

from collections.abc import Iterator
from typing import NamedTuple

from semraft.results.analysis.answer import Entry, entries_of
from semraft.results.analysis.conclusion import counted, explain_undecided
from semraft.results.analysis.metric_names import metric_label
from semraft.results.analysis.records import Comparison, Result, Summary
from semraft.results.report.changes import shown_results


class Card(NamedTuple):
    """A result, with its rows against the reference, the base and the control."""

    result: Result
    entries: list[Entry]
    remarks: str


def verdict_cards(numbers: Summary) -> Iterator[Card]:
    """Yield a card for each variant and validation set."""
    comparisons = {(e["variant"], e["split"], e["metric"]): e for e in numbers["comparisons"]}
    for result in shown_results(numbers):
        entries = entries_of(numbers, result["variant"], result["split"])
        deciding = comparisons[result["variant"], result["split"], result["metric"]]
        yield Card(result, entries, " ".join(filter(None, _remarks(result, deciding))))


def _remarks(result: Result, deciding: Comparison) -> Iterator[str]:
    scenes = f" and {counted(deciding['scenes']['count'], 'scene')}" if deciding["scenes"] else ""
    yield f"The deciding test covers {counted(deciding['seeds'], 'seed')}{scenes}."
    yield explain_undecided(deciding)
    for metric in result["not_measured"]:
        yield f"The {metric_label(metric)} is not measured."
