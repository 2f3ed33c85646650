"""The answer of a comparison in brief: whether the variants help, and whether the labels do."""

from collections.abc import Iterator, Mapping, Sequence
from typing import Any, get_args

from semraft.analysis.conclusion import MAX_LISTED, METRIC, list_words, with_unit
from semraft.analysis.label_claims import Claim, ControlTest
from semraft.analysis.metric_names import metric_label
from semraft.analysis.outcome import Outcome, describe_outcomes
from semraft.analysis.variants import lower_is_better
from semraft.metrics import CONSISTENCY, COVERED, COVERED_F1, MIOU
from semraft.runs.scores import PHOTOMETRIC

SHOWN_TOGETHER = {METRIC: (METRIC, "fl", "epe_objects"), MIOU: (MIOU, CONSISTENCY), COVERED_F1: COVERED}
"""The metrics that are stated together with a main metric."""


def headline(numbers: Mapping[str, Any], outcomes: Sequence[Outcome], tests: Sequence[ControlTest]) -> str:
    """Answer the question of a summary. If it has only one variant, state the main scores."""
    verdict = numbers["verdict"]
    if len(numbers["variants"]) == 1:
        return _sentence(list(_describe_scores(numbers)) or ["no score has been measured yet"])
    if verdict["checks_fit"] or not outcomes:
        return str(verdict["sentences"][0])
    splits: dict[str, list[str]] = {}
    for split in dict.fromkeys(outcome.split for outcome in outcomes):
        own = [outcome for outcome in outcomes if outcome.split == split]
        results = [result for result in verdict["results"] if result["split"] == split]
        splits.setdefault("; ".join([describe_outcomes(own), *_reservations(results)]), []).append(split)
    when = f" at step {numbers['step']}" if numbers["step"] else ""
    answer = _sentence([f"on {list_words(names)}{when}, {text}" for text, names in splits.items()])
    conclusive = [test for test in tests if test.against_control.has_interval]
    return " ".join([answer, *_about_labels(numbers, conclusive)])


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
    if best["state"] == "undecided":
        yield f"{best['variant']} has the best mean, but its gain is less certain"
    if all(result["from_initial"] == "worse" for result in better):
        yield "the initial weights have a better mean"


def _about_labels(numbers: Mapping[str, Any], tests: Sequence[ControlTest]) -> Iterator[str]:
    """Yield what the tests against the controls show, and name the gains that have no such test."""
    claims: dict[str, list[Outcome]] = {}
    for test in sorted(tests, key=lambda test: get_args(Claim).index(test.claim)):
        claims.setdefault(test.describe_claim(), []).append(test.against_control)
    for claim, found in claims.items():
        yield f"{claim}: {_describe_tests(found, names_split=len(numbers['splits']) > 1)}."
    tested = {(test.against_control.variant, test.against_control.split) for test in tests}
    gains = [result for result in numbers["verdict"]["results"] if result["better_in"] and result["labels"]]
    if names := list(dict.fromkeys(r["variant"] for r in gains if (r["variant"], r["split"]) not in tested)):
        subject = list_words(names) if len(names) <= MAX_LISTED else f"{len(names)} variants"
        yield f"Without a test against a control, the gain of {subject} cannot be credited to the labels."


def _describe_tests(tests: Sequence[Outcome], names_split: bool) -> str:
    """Describe comparisons with controls that support the same claim."""
    if len(tests) > MAX_LISTED:
        return f"this is the result of {len(tests)} comparisons with a control"
    clauses = []
    for test in tests:
        where = f"on {test.split}, " if names_split else ""
        clauses.append(f"{where}{test.clause(test.variant, test.against, with_changes=True)}")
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
