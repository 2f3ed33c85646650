"""The verdict of a summary: each variant's outcome, with its figures and its side effects."""

from collections.abc import Iterator, Mapping, Sequence

from semraft.metrics import COMPLEMENTS, CONSISTENCY, COVERED, MIOU, metric_name, split_metric_name
from semraft.results.analysis.conclusion import (
    METRIC,
    OUTCOMES,
    capitalize,
    describe_evidence,
    format_change,
    quoted,
    tested_together,
)
from semraft.results.analysis.metric_names import metric_label
from semraft.results.analysis.outcome import Outcome, describe_outcomes, find_outcomes
from semraft.results.analysis.records import Comparison, Result, Verdict

SIDE_EFFECTS = ("fl", METRIC)
"""The metrics that are checked for adverse side effects of a variant: Fl, and the EPE in every region."""


def verdict(
    comparisons: Sequence[Comparison],
    base: str,
    are_paired: bool,
    metric: str = METRIC,
    weighted: Sequence[str] = (),
    further: Sequence[Outcome] = (),
) -> Verdict:
    """Return the verdict on every variant and validation set.

    Args:
        comparisons: The comparisons of a summary, with their states.
        are_paired: Whether any variant shares a counted seed with its reference.
        weighted: The metrics of the classes that `class-weight` names.
        further: The outcomes against variants other than the references.
    """
    groups: dict[tuple[str, str], dict[str, Comparison]] = {}
    for entry in comparisons:
        groups.setdefault((entry["split"], entry["variant"]), {})[entry["metric"]] = entry
    outcomes = find_outcomes(comparisons, metric, weighted)
    results = [_result(outcome, groups[outcome.split, outcome.variant], metric) for outcome in outcomes]
    first: dict[str, Result] = {}
    for result in results:
        first.setdefault(result["variant"], result)
    why = f"no variant shares a counted seed with {quoted(base)}"
    if are_paired:
        why = "the runs have no validation set with the same pairs, data and step, and finite scores"
    nothing = f"Nothing is compared: {why}."
    return {
        "metric": metric,
        "answer": " ".join(_answers([*outcomes, *further])) or nothing,
        "text": " ".join(result["text"] for result in results) or nothing,
        "variants": list(first.values()),
        "results": results,
    }


def _answers(outcomes: Sequence[Outcome]) -> Iterator[str]:
    """Yield one sentence per validation set that sorts the variants by their outcome."""
    for split in dict.fromkeys(outcome.split for outcome in outcomes):
        yield f"On {split}, {describe_outcomes([outcome for outcome in outcomes if outcome.split == split])}."


def _result(outcome: Outcome, by_metric: Mapping[str, Comparison], metric: str) -> Result:
    """Return the verdict on one variant and validation set, given all its comparisons by metric."""
    deciding = outcome.deciding
    sentences = [describe_evidence(change) for change in (*outcome.changes, *outcome.weighted)]
    sentences[1:] = map(capitalize, sentences[1:])
    sentences += [f"The {metric_label(name)} is not measured." for name in outcome.not_measured]
    if deciding["metric"] != metric:
        sentences.append(
            f"The {metric_label(metric)} is not available for this set, so the overall EPE decides."
        )
    evidence = " ".join(sentences)
    return {
        "variant": outcome.variant,
        "against": outcome.against,
        "split": outcome.split,
        "metric": deciding["metric"],
        **outcome.to_json(),
        "difference": deciding["difference"],
        "text": f"On {outcome.split}, {outcome.statement}: {evidence}",
        "evidence": evidence,
        "elsewhere": _describe_side_effects(outcome, by_metric),
        "differs": "",
        "control": None,
        "labels": "",
        "from_initial": None,
    }


def _describe_side_effects(outcome: Outcome, by_metric: Mapping[str, Comparison]) -> str:
    """Describe the overall EPE, the pixels that the deciding metric leaves out, and the largest cost."""
    metric = outcome.deciding["metric"]
    name, region = split_metric_name(metric)
    opposite = (COMPLEMENTS | {outside: inside for inside, outside in COMPLEMENTS.items()}).get(region)
    beside = [*tested_together(METRIC), *([metric_name(name, opposite)] if opposite else [])]
    for together in ((MIOU, CONSISTENCY), COVERED):
        beside += together if metric in together else ()
    stated = {change["metric"] for change in outcome.changes}
    others = {other: entry for other, entry in by_metric.items() if other not in stated}
    shown = [others[other] for other in beside if other in others]
    searched = [entry for other, entry in others.items() if _is_side_effect(other)]
    # All SIDE_EFFECTS are errors, so a positive difference is a cost.
    costs = [entry for entry in searched if entry["state"] == "worse"]
    largest = max(costs, key=lambda entry: entry["relative_pct"][0] or 0, default=None)
    parts = [f"Other metrics: {', '.join(map(_describe_briefly, shown))}."] if shown else []
    if largest is not None:
        parts.append(f"Largest cost elsewhere: {_describe_briefly(largest)}.")
    elif any(entry["interval"] for entry in searched) and not outcome.broken_runs:
        parts.append(f"No {'other ' if region or len(stated) > 1 else ''}region is significantly worse.")
    return " ".join(parts)


def _is_side_effect(metric: str) -> bool:
    name, region = split_metric_name(metric)
    return metric in SIDE_EFFECTS or (name == METRIC and not region.startswith(("iter_", "invalid_as_zero")))


def _describe_briefly(comparison: Comparison) -> str:
    text = f"{metric_label(comparison['metric'])} {format_change(comparison, comparison['difference'])}"
    if comparison["interval"] is None:
        return text
    return f"{text} ({OUTCOMES[comparison['reason']] if comparison['reason'] else 'significant'})"
