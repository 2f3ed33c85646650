"""Tabulate the changes of each variant, and describe the tests and the controls behind them."""

from collections.abc import Iterator
from operator import itemgetter
from typing import NamedTuple

from semraft.results.analysis.answer import group_rows, shared_reason, table_rows
from semraft.results.analysis.conclusion import (
    MAX_LISTED,
    capitalize,
    counted,
    describe_change,
    explain_undecided,
)
from semraft.results.analysis.joint_tests import answer_metrics
from semraft.results.analysis.metric_names import metric_label
from semraft.results.analysis.records import Change, Comparison, JointComparison, Summary
from semraft.results.analysis.variants import quoted
from semraft.system.notices import option


class ChangeTable(NamedTuple):
    """The verdicts on one validation set. A row has an entry and a text per metric."""

    title: str
    metrics: list[str]
    rows: list[tuple[JointComparison, list[str]]]


def tested_changes(numbers: Summary, entry: JointComparison) -> list[Change]:
    """Return the changes behind a verdict, and those in the answer's other metrics if it has them."""
    subject = itemgetter("variant", "against", "split")
    metrics = answer_metrics(entry["metric"])
    beside = [
        each
        for each in numbers["comparisons"]
        if subject(each) == subject(entry) and each["metric"] in metrics
    ]
    return list({change["metric"]: change for change in (*entry["changes"], *beside)}.values())


def describe_sample(comparison: Comparison) -> str:
    """Count the seeds and the scenes that a comparison covers."""
    scenes = f" and {counted(comparison['scenes']['count'], 'scene')}" if comparison["scenes"] else ""
    return counted(comparison["seeds"], "seed") + scenes


def describe_evidence(numbers: Summary) -> dict[str, str]:
    """Return the changes that each sentence of the answer cites, with their intervals, seeds and scenes."""
    evidence = {}
    for entry in table_rows(numbers):
        decided = {*entry["better_in"], *entry["worse_in"]}
        cited = [change for change in entry["changes"] if change["metric"] in decided] or entry["changes"][:1]
        text = "; ".join(f"{metric_label(change['metric'])}: {describe_change(change)}" for change in cited)
        evidence[entry["text"]] = f"{capitalize(text)}, over {describe_sample(entry)}."
    return evidence


def describe_results(numbers: Summary) -> Iterator[str]:
    """Yield a paragraph for each variant and validation set, on how it differs and what a verdict lacks."""
    explained = set()
    for result in () if numbers["verdict"]["checks_fit"] else numbers["verdict"]["results"]:
        place = numbers["split_titles"].get(result["split"], result["split"])
        lack = explain_undecided(result)
        sentences = [
            f"{quoted(result['variant'])} is compared with {quoted(result['against'])} on {place}, over "
            f"{describe_sample(result)}.",
            result["differs"],
            "" if lack in explained and shared_reason(numbers) else lack,
            *(f"The {metric_label(metric)} is not measured." for metric in result["not_measured"]),
        ]
        explained.add(lack)
        yield " ".join(filter(None, sentences))


def describe_controls(numbers: Summary) -> list[str]:
    """Return a sentence for each of the first controls that states how to run it, or what it does."""
    sentences = [
        f"The control {quoted(test['against'])} {test['control_does']}." for test in numbers["controls"]
    ]
    untested = [
        f"To train the control {quoted(control)}, run the study again with {option('only', control)}."
        for result in numbers["verdict"]["results"]
        if (control := result["untested_control"]) and result["better_in"]
    ]
    return list(dict.fromkeys([*untested, *sentences]))[:MAX_LISTED]


def change_tables(numbers: Summary) -> Iterator[ChangeTable]:
    """Yield a table for each validation set with verdicts."""
    for title, entries in group_rows(numbers).items():
        metrics = list(dict.fromkeys(change["metric"] for entry in entries for change in entry["changes"]))
        rows = [(entry, [_describe(entry, metric) for metric in metrics]) for entry in entries]
        yield ChangeTable(title, metrics, rows)


def _describe(entry: JointComparison, metric: str) -> str:
    """Format one change. A metric that only another row's verdict needs gets a dash."""
    for change in entry["changes"]:
        if change["metric"] == metric:
            return describe_change(change)
    return "not measured" if metric in entry["not_measured"] else "-"
