"""The answer of a comparison in brief: whether the variants help, and whether the labels do."""

from collections.abc import Iterator, Mapping, Sequence
from typing import Any

from semraft.analysis.conclusion import (
    MAX_LISTED,
    METRIC,
    describe_change,
    describe_outcomes,
    list_words,
    with_unit,
)
from semraft.analysis.controls import LABEL_CLAIMS
from semraft.analysis.metric_names import metric_label
from semraft.analysis.variants import lower_is_better
from semraft.metrics import CONSISTENCY, COVERED, COVERED_F1, MIOU
from semraft.runs.scores import PHOTOMETRIC

SHOWN_TOGETHER = {METRIC: (METRIC, "fl"), MIOU: (MIOU, CONSISTENCY), COVERED_F1: COVERED}
"""The metrics that are stated together with a main metric."""


def headline(numbers: Mapping[str, Any]) -> str:
    """Answer the question of a summary. If it has only one variant, state the main scores."""
    verdict = numbers["verdict"]
    if len(numbers["variants"]) == 1:
        return _sentence(list(_describe_scores(numbers)) or ["no score has been measured yet"])
    if verdict["checks_fit"] or not verdict["results"]:
        return str(verdict["sentences"][0])
    splits: dict[str, list[str]] = {}
    for split in dict.fromkeys(result["split"] for result in verdict["results"]):
        results = [result for result in verdict["results"] if result["split"] == split]
        splits.setdefault("; ".join([describe_outcomes(results), *_reservations(results)]), []).append(split)
    when = f" at step {numbers['step']}" if numbers["step"] else ""
    outcomes = _sentence([f"on {list_words(names)}{when}, {text}" for text, names in splits.items()])
    return " ".join([outcomes, *_about_labels(numbers)])


def main_metric(metrics: Mapping[str, float | None], deciding: str) -> str | None:
    """Return the deciding metric, or else the most important metric that a validation set has."""
    preferred = (deciding, METRIC, MIOU, COVERED_F1, PHOTOMETRIC)
    return next((name for name in preferred if metrics.get(name) is not None), None)


def _reservations(results: Sequence[Mapping[str, Any]]) -> Iterator[str]:
    """Yield the facts without which the word "better" would mislead."""
    better = [result for result in results if result["state"] == "better"]
    if not better:
        return
    sign = 1 if lower_is_better(better[0]["metric"]) else -1
    rivals = [r for r in results if all(r[name] == better[0][name] for name in ("metric", "against"))]
    best = min(rivals, key=lambda result: sign * result["difference"])
    if best["state"] != "better":
        yield f"{best['variant']} has the best mean, but its gain is less certain"
    if all(result["from_initial"] == "worse" for result in better):
        yield "the initial weights have a better mean"


def _about_labels(numbers: Mapping[str, Any]) -> Iterator[str]:
    """Yield what the tests against the controls show, and name the gains that have no such test."""
    tests = [entry for entry in numbers["controls"] if entry["interval"]]
    for outcome, claim in LABEL_CLAIMS.items():
        if found := [entry for entry in tests if entry["claim"] == outcome]:
            yield f"{claim}: {_describe_tests(found, names_split=len(numbers['splits']) > 1)}."
    tested = {(entry["variant"], entry["split"]) for entry in tests}
    gains = [r for r in numbers["verdict"]["results"] if r["state"] == "better" and r["labels"]]
    if names := list(dict.fromkeys(r["variant"] for r in gains if (r["variant"], r["split"]) not in tested)):
        subject = list_words(names) if len(names) <= MAX_LISTED else f"{len(names)} variants"
        yield f"Without a test against a control, the gain of {subject} cannot be credited to the labels."


def _describe_tests(tests: Sequence[dict[str, Any]], names_split: bool) -> str:
    """Describe comparisons with controls that have the same outcome."""
    if len(tests) > MAX_LISTED:
        return f"this is the result of {len(tests)} comparisons with a control"
    clauses = []
    for test in tests:
        where = f" on {test['split']}" if names_split else ""
        clauses.append(f"{describe_outcomes([test])}{where} ({describe_change(test)})")
    return "; ".join(clauses)


def _describe_scores(numbers: Mapping[str, Any]) -> Iterator[str]:
    for mean in numbers["means"]:
        values = mean["metrics"]
        if main := main_metric(values, numbers["verdict"]["metric"]):
            names = [name for name in SHOWN_TOGETHER.get(main, (main,)) if values.get(name) is not None]
            scores = [f"the {metric_label(name)} is {with_unit(name, values[name])}" for name in names]
            step = max(run["step"] for run in numbers["runs"] if run["split"] == mean["split"])
            yield f"on {mean['split']} at step {step}, {list_words(scores)}"


def _sentence(clauses: Sequence[str]) -> str:
    text = "; ".join(clauses)
    return f"{text[0].upper()}{text[1:]}."
