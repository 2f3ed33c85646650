"""Decide whether each variant is better or worse than its reference, and state the result in sentences.

A verdict is always shown with the interval that it rests on (see `deciding_interval`), so that the interval
excludes zero if and only if the verdict is `better` or `worse`.
"""

import math
from collections.abc import Iterator, Sequence
from typing import Any, Literal

import numpy as np

from semraft.analysis.metric_names import metric_label
from semraft.analysis.paired_effects import number
from semraft.analysis.statistics import CONFIDENCE, MIN_SCENES, POWER, half_width, holm
from semraft.analysis.study_file import DEFAULT_METRIC
from semraft.analysis.variants import definition, format_value, lower_is_better
from semraft.metrics import COMPLEMENTS, CONSISTENCY, COVERED, MIOU, metric_name, split_metric_name

METRIC = DEFAULT_METRIC
"""The overall error. It is reported beside the deciding metric, and decides where that metric is missing."""

MIN_SEEDS = 3
"""Minimum number of seeds for a verdict, regardless of the interval."""

MAX_LISTED = 3
"""Maximum number of variants that a sentence names per outcome. If there are more, it counts them."""

Reason = Literal[
    "too-few-seeds", "no-scene-scores", "too-few-scenes", "no-variation", "not-significant", "one-scene"
]
"""Why a comparison is undecided."""

OUTCOMES = {
    "better": "better",
    "worse": "worse",
    "not-significant": "not significant",
    "one-scene": "depends on one scene",
    "too-few-seeds": "too few seeds",
    "too-few-scenes": "too few scenes",
    "no-scene-scores": "no scores per scene",
    "no-variation": "no variation",
}
"""The short label of each outcome of a comparison: its state if it is decided, otherwise its reason."""

SIDE_EFFECTS = ("fl", METRIC)
"""The metrics that are checked for adverse side effects of a variant: Fl, and the EPE in every region."""


def reason_of(comparison: dict[str, Any]) -> Reason | None:
    """Return the first reason that prevents a verdict, or None if the comparison is decided.

    A verdict needs MIN_SEEDS seeds and MIN_SCENES scenes, a Holm-corrected p-value below 0.05 over seeds and
    scenes together, and an interval that still excludes zero without the most favorable scene.
    """
    scenes, p = comparison["scenes"], comparison["p_holm"]
    if comparison["seeds"] < MIN_SEEDS:
        return "too-few-seeds"
    if scenes is None:
        return "no-scene-scores"
    if scenes["count"] < MIN_SCENES:
        return "too-few-scenes"
    if p is None:
        return "no-variation"
    if p >= 1 - CONFIDENCE:
        return "not-significant"
    nearest = comparison["without_best_scene"]["low" if comparison["difference"] > 0 else "high"]
    return "one-scene" if nearest is None or nearest * comparison["difference"] <= 0 else None


def state_of(comparison: dict[str, Any]) -> str:
    """Return `better` or `worse`, or `undecided` if `reason_of` finds a reason against a verdict."""
    if reason_of(comparison):
        return "undecided"
    return "better" if (comparison["difference"] < 0) == lower_is_better(comparison["metric"]) else "worse"


def deciding_interval(comparison: dict[str, Any], tests: int) -> dict[str, Any] | None:
    """Return the confidence interval behind a comparison's verdict, or None if there is too little data.

    This is usually the 95 % interval over seeds and scenes (`basis` is `all`). That interval can exclude zero
    in an undecided comparison, in two cases. If Holm's correction removed the significance, the result is the
    Bonferroni interval (`corrected`), which contains zero whenever Holm's test does not reject. If one scene
    carries the effect, the result is the interval without that scene (`without-best-scene`).

    Args:
        comparison: A comparison with its `p_holm`.
        tests: The number of variants that Holm's correction was applied to.
    """
    reason, crossed = reason_of(comparison), comparison["crossed"]
    if reason not in (None, "not-significant", "one-scene"):
        return None
    basis, confidence, low, high = "all", CONFIDENCE, crossed["low"], crossed["high"]
    if reason == "one-scene":
        rest = comparison["without_best_scene"]
        basis, low, high = "without-best-scene", rest["low"], rest["high"]
    elif reason == "not-significant" and low * high > 0:
        basis, confidence = "corrected", 1 - (1 - CONFIDENCE) / tests
        half = float(half_width(crossed["error"], crossed["freedom"], confidence))
        low, high = number(comparison["difference"] - half), number(comparison["difference"] + half)
    if low is None:
        return None
    return {"low": low, "high": high, "confidence": number(confidence), "basis": basis}


def judged(comparisons: list[dict[str, Any]]) -> list[dict[str, Any]]:
    """Add the corrected p-value, the state and the deciding interval to the comparisons of a validation set.

    Holm's correction is applied over the variants, separately for each metric.
    """
    by_metric: dict[str, list[dict[str, Any]]] = {}
    for entry in comparisons:
        by_metric.setdefault(entry["metric"], []).append(entry)
    for entries in by_metric.values():
        p = np.array([(entry["crossed"] or {}).get("p") for entry in entries], dtype=np.float64)
        for entry, adjusted in zip(entries, holm(p).tolist(), strict=True):
            entry["p_holm"] = None if math.isnan(adjusted) else adjusted
            entry["state"], entry["reason"] = state_of(entry), reason_of(entry)
            entry["interval"] = deciding_interval(entry, tests=int(np.isfinite(p).sum()))
    return comparisons


def verdict(
    comparisons: Sequence[dict[str, Any]], base: str, are_paired: bool, metric: str = DEFAULT_METRIC
) -> dict[str, Any]:
    """Return the verdict on every variant and validation set.

    Args:
        comparisons: The comparisons of a summary, with their states.
        are_paired: Whether any variant shares a counted seed with its reference.

    Returns:
        `answer` is one sentence per validation set, `results` has an entry per variant and validation set,
        `variants` has each variant's result on its first validation set, and `text` joins the results.
    """
    groups: dict[tuple[str, str], dict[str, dict[str, Any]]] = {}
    for entry in comparisons:
        groups.setdefault((entry["split"], entry["variant"]), {})[entry["metric"]] = entry
    results = [_result(group, metric) for group in groups.values() if {metric, METRIC} & group.keys()]
    first: dict[str, dict[str, Any]] = {}
    for result in results:
        first.setdefault(result["variant"], result)
    why = f"no variant shares a counted seed with {base}"
    if are_paired:
        why = "the runs have no validation set with the same pairs, data and step"
    nothing = f"Nothing is compared: {why}."
    return {
        "metric": metric,
        "answer": " ".join(_answers(results)) or nothing,
        "text": " ".join(result["text"] for result in results) or nothing,
        "variants": list(first.values()),
        "results": results,
    }


def _result(by_metric: dict[str, dict[str, Any]], metric: str) -> dict[str, Any]:
    """Return the verdict on one variant and validation set, given its comparisons by metric."""
    entry = by_metric.get(metric) or by_metric[METRIC]
    note = ""
    if entry["metric"] != metric:
        note = f" The {metric_label(metric)} is not available for this set, so the overall EPE decides."
    return {
        **{name: entry[name] for name in ("variant", "against", "split", "metric", "state", "reason")},
        "difference": entry["difference"],
        "text": sentence(entry) + note,
        "evidence": _describe_evidence(entry) + note,
        "elsewhere": _describe_side_effects(by_metric, entry["metric"]),
    }


def _describe_side_effects(by_metric: dict[str, dict[str, Any]], metric: str) -> str:
    """Describe the overall EPE, the pixels that the deciding metric leaves out, and the largest cost."""
    name, region = split_metric_name(metric)
    opposite = (COMPLEMENTS | {other: one for one, other in COMPLEMENTS.items()}).get(region)
    beside = [METRIC, *([metric_name(name, opposite)] if opposite else [])]
    for together in ((MIOU, CONSISTENCY), COVERED):
        beside += together if metric in together else ()
    shown = [by_metric[other] for other in beside if other != metric and other in by_metric]
    searched = [entry for other, entry in by_metric.items() if other != metric and _is_side_effect(other)]
    # All SIDE_EFFECTS are errors, so a positive difference is a cost.
    costs = [entry for entry in searched if entry["state"] == "worse"]
    largest = max(costs, key=lambda entry: entry["relative_pct"][0] or 0, default=None)
    parts = [f"Other metrics: {', '.join(map(_describe_briefly, shown))}."] if shown else []
    if largest is not None:
        parts.append(f"Largest cost: {_describe_briefly(largest)}.")
    elif any(entry["interval"] for entry in searched):
        parts.append(f"No {'other ' if region else ''}region is significantly worse.")
    return " ".join(parts)


def _is_side_effect(metric: str) -> bool:
    name, region = split_metric_name(metric)
    return metric in SIDE_EFFECTS or (name == METRIC and not region.startswith(("iter_", "invalid_as_zero")))


def describe_change(comparison: dict[str, Any]) -> str:
    """Format a comparison's relative change, followed by the ends of its interval if it has one."""
    change, interval = _format_change(comparison, comparison["difference"]), comparison["interval"]
    ends = [_format_change(comparison, interval[end]) for end in ("low", "high")] if interval else []
    return f"{change}, interval {' to '.join(ends)}" if ends else change


def _describe_briefly(comparison: dict[str, Any]) -> str:
    text = f"{metric_label(comparison['metric'])} {_format_change(comparison, comparison['difference'])}"
    if comparison["interval"] is None:
        return text
    return f"{text} ({OUTCOMES[comparison['reason']] if comparison['reason'] else 'significant'})"


def _answers(results: Sequence[dict[str, Any]]) -> Iterator[str]:
    """Yield one sentence per validation set that sorts the variants by their outcome."""
    for split in dict.fromkeys(result["split"] for result in results):
        on_split = [result for result in results if result["split"] == split]
        yield f"On {split}, {describe_outcomes(on_split)}."


def describe_outcomes(results: Sequence[dict[str, Any]]) -> str:
    """Sort the results of one validation set by their outcome, with one clause per outcome."""
    references = {result["against"] for result in results}
    reference = references.pop() if len(references) == 1 else "the reference"
    clauses = []
    for outcome in OUTCOMES:
        if names := [r["variant"] for r in results if (r["reason"] or r["state"]) == outcome]:
            subject = list_words(names) if len(names) <= MAX_LISTED else f"{len(names)} variants"
            clauses.append(_clause(outcome, subject, reference, plural=len(names) > 1))
    return "; ".join(clauses)


def _clause(outcome: str, subject: str, reference: str, plural: bool = False) -> str:
    is_, shows, differs = ("are", "show", "differ") if plural else ("is", "shows", "differs")
    match outcome:
        case "better" | "worse":
            return f"{subject} {is_} {outcome} than {reference}"
        case "not-significant":
            return f"{subject} {shows} no significant difference from {reference}"
        case "one-scene":
            return f"{subject} {differs} from {reference} only because of one scene"
        case "too-few-seeds" | "too-few-scenes":
            return f"there are {OUTCOMES[outcome]} to compare {subject} with {reference}"
        case _:
            return f"there is no verdict on {subject} against {reference}"


def sentence(comparison: dict[str, Any]) -> str:
    """Describe one comparison: its outcome, the change with its interval, and what prevents a verdict."""
    outcome = comparison["reason"] or comparison["state"]
    clause = _clause(outcome, comparison["variant"], comparison["against"])
    return f"On {comparison['split']}, {clause}: {_describe_evidence(comparison)}"


def _describe_evidence(comparison: dict[str, Any]) -> str:
    metric, scenes = comparison["metric"], comparison["scenes"]
    before, after = comparison["means"]
    details = [f"from {format_value(metric, before)} to {with_unit(metric, after)}"]
    if interval := comparison["interval"]:
        low, high = (_format_change(comparison, interval[end]) for end in ("low", "high"))
        basis = {"corrected": "corrected ", "without-best-scene": "without that scene, "}
        level = f"{100 * interval['confidence']:.4g} %"
        details.append(f"{basis.get(interval['basis'], '')}{level} interval {low} to {high}")
    counts = [counted(comparison["seeds"], "seed"), *([counted(scenes["count"], "scene")] if scenes else [])]
    change = f"{metric_label(metric)} {_format_change(comparison, comparison['difference'])}"
    return f"{change} ({'; '.join([*details, ', '.join(counts)])}). {explain_undecided(comparison)}".rstrip()


def explain_undecided(comparison: dict[str, Any]) -> str:
    """Explain what an undecided comparison lacks. Return an empty string for a decided comparison."""
    match reason_of(comparison):
        case "too-few-seeds":
            needed = comparison["seeds_for_pct"]["10"] or 0
            more = f", and about {needed} to detect a change of 10 %" if needed > MIN_SEEDS else ""
            return f"A verdict needs at least {MIN_SEEDS} seeds{more}."
        case "no-scene-scores":
            return (
                "A verdict needs the scores of each pair from this validation, which the runs did not keep."
            )
        case "too-few-scenes":
            return f"A verdict needs at least {MIN_SCENES} scenes."
        case "no-variation":
            return "The difference is the same for every seed and scene, so its uncertainty is unknown."
        case "not-significant":
            size = _format_change(comparison, comparison["smallest_visible"]).removeprefix("+")
            return f"Minimum detectable change: {size} ({100 * POWER:g} % power)."
        case "one-scene":
            return f"That scene is {comparison['without_best_scene']['scene']}."
        case None:
            return ""


def _format_change(comparison: dict[str, Any], difference: float) -> str:
    """Format a difference as a percentage of the reference's mean, or in its own unit if that mean is 0."""
    metric, (reference, _) = comparison["metric"], comparison["means"]
    if not reference:
        return with_unit(metric, difference, signed=True)
    change_pct = 100 * difference / reference
    decimals = 2 if 0 < abs(change_pct) < 0.1 else 1  # A variant may differ very little from its control.
    return f"{change_pct:+.{decimals}f} %".replace("-", "\N{MINUS SIGN}")


def with_unit(metric: str, value: float, signed: bool = False) -> str:
    """Format a value of a metric with its unit."""
    known = definition(metric)
    unit = {"px": " px", "per cent": " %"}.get(known.unit if known else "", "")
    return format_value(metric, value, signed) + unit


def counted(number: int, noun: str) -> str:
    """Return a number with its noun in the singular or plural, such as `1 seed` or `2 seeds`."""
    return f"{number} {noun}" if number == 1 else f"{number} {noun}s"


def list_words(words: Sequence[str], conjunction: str = "and") -> str:
    """Join words as in a sentence: `a`, `a and b`, `a, b and c`."""
    return f" {conjunction} ".join(filter(None, [", ".join(words[:-1]), *words[-1:]]))
