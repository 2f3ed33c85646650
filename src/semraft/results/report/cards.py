"""Collect the comparisons and the remarks of each variant's card in the report."""

from collections.abc import Iterator
from typing import NamedTuple

from semraft.results.analysis.answer import entries_of, shared_reason
from semraft.results.analysis.conclusion import explain_undecided
from semraft.results.analysis.metric_names import metric_label
from semraft.results.analysis.records import JointComparison, Result, Summary
from semraft.results.report.changes import describe_sample


class Card(NamedTuple):
    """A result, with its rows against the reference, the base and the control."""

    result: Result
    entries: list[JointComparison]
    remarks: str


def verdict_cards(numbers: Summary) -> Iterator[Card]:
    """Yield a card for each variant and validation set, unless the study only checks their fit."""
    explained = set()
    for result in () if numbers["verdict"]["checks_fit"] else numbers["verdict"]["results"]:
        entries = entries_of(numbers, result["variant"], result["split"])
        lack = explain_undecided(result)
        is_repeated = lack in explained and shared_reason(numbers)
        explained.add(lack)
        yield Card(result, entries, " ".join(filter(None, _remarks(result, "" if is_repeated else lack))))


def _remarks(result: Result, lack: str) -> Iterator[str]:
    yield f"The {'deciding test' if result['interval'] else 'comparison'} covers {describe_sample(result)}."
    yield lack
    for metric in result["not_measured"]:
        yield f"The {metric_label(metric)} is not measured."
