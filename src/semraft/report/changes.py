"""Tabulate each variant's change on all pixels beside its change on people and vehicles."""

from collections.abc import Iterator, Mapping
from typing import Any, NamedTuple

from semraft.analysis.conclusion import describe_change


class ChangeTable(NamedTuple):
    """The verdicts on one validation set. A row has a result or a control's test, and a text per metric."""

    split: str
    metrics: list[str]
    rows: list[tuple[dict[str, Any], list[str]]]


def shown_results(numbers: Mapping[str, Any]) -> list[dict[str, Any]]:
    """Return the verdicts on the variants, or none if the study only checks that they fit their data."""
    return [] if numbers["verdict"]["checks_fit"] else list(numbers["verdict"]["results"])


def change_tables(numbers: Mapping[str, Any]) -> Iterator[ChangeTable]:
    """Yield a table for each validation set with verdicts. The test against a control follows its variant."""
    results = shown_results(numbers)
    for split in dict.fromkeys(result["split"] for result in results):
        own = [result for result in results if result["split"] == split]
        tests = {test["variant"]: test for test in numbers["controls"] if test["split"] == split}
        entries = []
        for result in own:
            entries.append(result)
            if result["variant"] in tests and result["control"] != result["against"]:
                entries.append(tests[result["variant"]])
        measured = [change["metric"] for entry in entries for change in entry["changes"]]
        missing = [metric for entry in entries for metric in entry["not_measured"]]
        metrics = list(dict.fromkeys(measured + missing))
        rows = [(entry, [_describe(entry, metric) for metric in metrics]) for entry in entries]
        yield ChangeTable(split, metrics, rows)


def _describe(entry: Mapping[str, Any], metric: str) -> str:
    """Format one change. A metric that only another row's verdict needs gets a dash."""
    for change in entry["changes"]:
        if change["metric"] == metric:
            return describe_change(change)
    return "not measured" if metric in entry["not_measured"] else "-"
