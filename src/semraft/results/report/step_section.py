"""Plot and describe the differences between variants at every validation."""

from collections.abc import Iterator, Sequence
from itertools import groupby
from typing import NamedTuple

import numpy as np

from semraft.results.analysis.conclusion import (
    OUTCOMES,
    capitalize,
    counted,
    describe_change,
    list_words,
    quoted,
)
from semraft.results.analysis.metric_names import metric_label
from semraft.results.analysis.outcome import describe_decided
from semraft.results.analysis.records import StepResult, Summary
from semraft.results.analysis.steps import ONLY_SEEDS
from semraft.results.analysis.variants import lower_is_better
from semraft.results.report.figures import INITIAL_COLOR, Chart, Curve, Mark, make_chart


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
        title = f"{metric_label(metric)} on {split}: {label}"
        if chart := make_chart(title, "step", metric, curves, marks, len(steps)):
            unit = f"{chart.unit}, {'below' if lower_is_better(metric) else 'above'} 0 is better"
            yield StepHistory(entries, chart._replace(unit=unit), _describe(entries))


def _describe(entries: Sequence[StepResult]) -> str:
    """State at which steps a variant was significantly better or worse, and where its mean was best."""
    variant, reference = quoted(entries[0]["variant"]), quoted(entries[0]["against"])
    split = entries[0]["split"]
    over_seeds = [e for e in entries if e["interval"] and e["interval"]["basis"] == ONLY_SEEDS]
    untested = [
        e
        for e in entries
        if not e["interval"] or e in over_seeds or e["reason"] in ("idle-loss", "broken-runs")
    ]
    changes = {e["outcome"]: e["changes"] for e in entries if e["better_in"] or e["worse_in"]}
    decided = [
        f"{describe_decided(changes[outcome], reference)} at {_describe_steps(entries, outcome)}"
        for outcome in sorted(changes)
    ]
    if decided:
        text = f"On {split}, {variant} is {', and '.join(decided)}."
    elif tested := len(entries) - len(untested):
        where = counted(tested, "tested validation")
        text = f"On {split}, {variant} shows no significant difference from {reference} in {where}."
    else:
        text = f"On {split}, {variant} cannot be tested against {reference}."
    best = (min if lower_is_better(entries[0]["metric"]) else max)(entries, key=lambda e: e["difference"])
    metric = f" in the {metric_label(best['metric'])}" if len(best["changes"]) > 1 else ""
    text += f" Its most favorable step{metric} is {best['step']} ({describe_change(best)})."
    if untested:
        reason = ", ".join(dict.fromkeys(OUTCOMES[str(entry["reason"])] for entry in untested))
        text += f" There is no verdict for {counted(len(untested), 'step')} ({reason})."
    if over_seeds:
        text += " The interval there covers only the seeds, so it may be too narrow."
    if remark := entries[-1].get("remark"):
        text += f" {capitalize(remark)}."
    return text


def _describe_steps(entries: Sequence[StepResult], outcome: str) -> str:
    """Name the steps that have this outcome, as in "steps 5000 to 20000 and step 40000"."""
    spans = [
        [e["step"] for e in span]
        for span_outcome, span in groupby(entries, lambda e: e["outcome"])
        if span_outcome == outcome
    ]
    texts = [f"steps {span[0]} to {span[-1]}" if len(span) > 1 else f"step {span[0]}" for span in spans]
    return list_words(texts)
