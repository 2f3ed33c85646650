"""Plot and describe the differences between variants at every validation."""

from collections.abc import Iterator, Sequence
from typing import NamedTuple

import numpy as np

from semraft.results.analysis.answer import describe_row, shared_reason
from semraft.results.analysis.metric_names import metric_label
from semraft.results.analysis.records import Reason, StepResult, Summary
from semraft.results.analysis.steps import ONLY_SEEDS
from semraft.results.analysis.variants import lower_is_better
from semraft.results.report.figures import INITIAL_COLOR, make_chart
from semraft.storage.pages.charts import Chart, Curve, Mark


class StepHistory(NamedTuple):
    """The comparisons of one variant on one validation set, by step, with their chart and description."""

    entries: list[StepResult]
    chart: Chart
    text: str


def step_histories(numbers: Summary, marks: Sequence[Mark]) -> Iterator[StepHistory]:
    """Yield the history of each variant on each validation set on which it was compared at least twice."""
    groups: dict[tuple[str, str, str], list[StepResult]] = {}
    for entry in numbers.get("by_step", ()):
        groups.setdefault((entry["variant"], entry["split"], entry["metric"]), []).append(entry)
    for (variant, split, metric), entries in groups.items():
        color = list(numbers["variants"]).index(variant)
        steps = np.array([entry["step"] for entry in entries])
        differences = np.array([entry["difference"] for entry in entries])
        intervals = [entry["interval"] for entry in entries]
        low = np.array([interval["low"] if interval else np.nan for interval in intervals])
        high = np.array([interval["high"] if interval else np.nan for interval in intervals])
        label = f"{variant} minus {entries[0]['against']}"
        curves = [
            Curve(label, color, steps, differences, interval=(low, high)),
            Curve("no difference", INITIAL_COLOR, steps, np.zeros(len(steps))),
        ]
        place = numbers["split_titles"].get(split, split)
        title = f"{metric_label(metric)} on {place}: {label}"
        if chart := make_chart(title, "step", metric, curves, marks, len(steps)):
            unit = f"{chart.unit}, {'below' if lower_is_better(metric) else 'above'} 0 is better"
            yield StepHistory(
                entries, chart._replace(unit=unit), _describe(entries, place, shared_reason(numbers))
            )


def _describe(entries: Sequence[StepResult], place: str, stated: Reason | None) -> str:
    """State the comparison at the step at which the variant's mean was best."""
    best = (min if lower_is_better(entries[0]["metric"]) else max)(entries, key=lambda e: e["difference"])
    text = describe_row(best, f"{place} at its most favorable step, {best['step']}", stated)
    bases = {entry["interval"]["basis"] for entry in entries if entry["interval"]}
    if bases == {ONLY_SEEDS}:
        return f"{text} The band is the 95 % interval over the seeds."
    if bases:
        text += " The band is the 95 % interval over seeds and scenes, unless the table gives another level."
    if ONLY_SEEDS in bases:
        text += " Where a step has no scores per scene, it covers only the seeds."
    return text
