"""Tabulate each variant's change on all pixels beside its change on people and vehicles."""

from collections.abc import Iterator
from typing import NamedTuple

from semraft.results.analysis.conclusion import MAX_LISTED, describe_change, quoted
from semraft.results.analysis.records import Change, ControlResult, JointDecision, Result, Summary


class ChangeTable(NamedTuple):
    """The verdicts on one validation set. A row has a result or a control's test, and a text per metric."""

    split: str
    metrics: list[str]
    rows: list[tuple[Result | ControlResult, list[str]]]


def shown_results(numbers: Summary) -> list[Result]:
    """Return the verdicts on the variants, or none if the study only checks that they fit their data."""
    return [] if numbers["verdict"]["checks_fit"] else list(numbers["verdict"]["results"])


def stated_changes(entry: JointDecision) -> list[Change]:
    """Return the changes behind a verdict, followed by those on the classes that `class-weight` names."""
    return [*entry["changes"], *entry.get("weighted", ())]


def describe_controls(numbers: Summary) -> list[str]:
    """Return a sentence for each of the first controls that states what it does. The cards have all."""
    described = [test for test in numbers["controls"] if "control_does" in test]
    sentences = [f"The control {quoted(test['against'])} {test['control_does']}." for test in described]
    return list(dict.fromkeys(sentences))[:MAX_LISTED]


def change_tables(numbers: Summary) -> Iterator[ChangeTable]:
    """Yield a table for each validation set with verdicts. The test against a control follows its variant."""
    results = shown_results(numbers)
    for split in dict.fromkeys(result["split"] for result in results):
        own = [result for result in results if result["split"] == split]
        tests = {test["variant"]: test for test in numbers["controls"] if test["split"] == split}
        entries: list[Result | ControlResult] = []
        for result in own:
            entries.append(result)
            if result["variant"] in tests and result["control"] != result["against"]:
                entries.append(tests[result["variant"]])
        measured = [change["metric"] for entry in entries for change in stated_changes(entry)]
        missing = [metric for entry in entries for metric in entry["not_measured"]]
        metrics = list(dict.fromkeys(measured + missing))
        rows = [(entry, [_describe(entry, metric) for metric in metrics]) for entry in entries]
        yield ChangeTable(split, metrics, rows)


def _describe(entry: JointDecision, metric: str) -> str:
    """Format one change. A metric that only another row's verdict needs gets a dash."""
    for change in stated_changes(entry):
        if change["metric"] == metric:
            return describe_change(change)
    return "not measured" if metric in entry["not_measured"] else "-"
