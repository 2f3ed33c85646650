"""Collect the figures and the remarks of each variant's card in the report."""

from collections.abc import Iterator
from typing import NamedTuple

from semraft.results.analysis.answer import Entry, entries_of
from semraft.results.analysis.conclusion import explain_undecided
from semraft.results.analysis.metric_names import metric_label
from semraft.results.analysis.records import Comparison, Result, Summary
from semraft.results.report.changes import deciding_comparison, describe_sample, shown_results


class Card(NamedTuple):
    """A result, with its rows against the reference, the base and the control."""

    result: Result
    entries: list[Entry]
    remarks: str


def verdict_cards(numbers: Summary) -> Iterator[Card]:
    """Yield a card for each variant and validation set."""
    for result in shown_results(numbers):
        entries = entries_of(numbers, result["variant"], result["split"])
        deciding = deciding_comparison(numbers, result)
        yield Card(result, entries, " ".join(filter(None, _remarks(result, deciding))))


def _remarks(result: Result, deciding: Comparison) -> Iterator[str]:
    yield f"The deciding test covers {describe_sample(deciding)}."
    yield explain_undecided(deciding)
    for metric in result["not_measured"]:
        yield f"The {metric_label(metric)} is not measured."
