"""Decide whether a variant is better or worse than its reference in one metric, and state it in words.

A verdict is always shown with the interval that it rests on (see `deciding_interval`), so that the interval
excludes zero if and only if the verdict is `better` or `worse`.
"""

import math
from collections.abc import Iterable, Sequence
from typing import cast

import numpy as np

from semraft.metrics import OBJECTS, metric_name, split_metric_name
from semraft.results.analysis.paired_effects import rounded
from semraft.results.analysis.records import (
    Basis,
    Change,
    Comparison,
    DecidingInterval,
    Difference,
    Effect,
    Reason,
    State,
)
from semraft.results.analysis.statistics import CONFIDENCE, MIN_SCENES, POWER, half_width, holm
from semraft.results.analysis.study_file import DEFAULT_METRIC
from semraft.results.analysis.variants import definition, format_value, lower_is_better, quoted

METRIC = DEFAULT_METRIC
"""The overall error. It is reported beside the deciding metric, and decides where that metric is missing."""

MIN_SEEDS = 3
"""Minimum number of seeds for a verdict, regardless of the interval."""

MAX_LISTED = 3
"""Maximum number of variants without a finding that a sentence names. If there are more, it counts them."""

OUTCOMES = {
    "better": "better",
    "worse": "worse",
    "not-significant": "not significant",
    "one-scene": "depends on one scene",
    "too-few-seeds": "too few seeds",
    "too-few-scenes": "too few scenes",
    "no-scene-scores": "no scores per scene",
    "no-variation": "no variation",
    "idle-loss": "loss never acted",
    "broken-runs": "broken runs",
}
"""The short label of each outcome of a comparison: its state if it is decided, otherwise its reason."""


def reason_of(comparison: Comparison) -> Reason | None:
    """Return the first reason that prevents a verdict, or None if the comparison is decided."""
    reason = _statistical_reason(comparison)
    if reason in ("not-significant", "one-scene") and comparison["broken_runs"]:
        return "broken-runs"
    return "idle-loss" if reason and comparison["idle_terms"] else reason


def _statistical_reason(comparison: Comparison) -> Reason | None:
    """Return the first requirement of a verdict that the scores do not meet.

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
    rest = comparison["without_best_scene"]
    if rest is None:
        return "one-scene"
    nearest = rest["low"] if comparison["difference"] > 0 else rest["high"]
    return "one-scene" if nearest is None or nearest * comparison["difference"] <= 0 else None


def state_of(comparison: Comparison) -> State:
    """Return `better` or `worse`, or `undecided` if `reason_of` finds a reason against a verdict."""
    if reason_of(comparison):
        return "undecided"
    return "better" if (comparison["difference"] < 0) == lower_is_better(comparison["metric"]) else "worse"


def verdict_of(change: Change, stated: Reason | None = None) -> str:
    """Return the verdict in one metric in words, without repeating the `stated` reason against one."""
    return (
        "no verdict"
        if stated and change["reason"] == stated
        else OUTCOMES[change["reason"] or change["state"]]
    )


def deciding_interval(comparison: Comparison, tests: int) -> DecidingInterval | None:
    """Return the confidence interval behind a comparison's verdict, or None if there is too little data.

    This is usually the 95 % interval over seeds and scenes (`basis` is `all`). That interval can exclude zero
    in an undecided comparison, in two cases. If Holm's correction removed the significance, the result is the
    Bonferroni interval (`corrected`), which contains zero whenever Holm's test does not reject. If one scene
    carries the effect, the result is the interval without that scene (`without-best-scene`).

    Args:
        comparison: A comparison with its `p_holm`.
        tests: The number of tests that Holm's correction was applied to.
    """
    reason = _statistical_reason(comparison)
    if reason not in (None, "not-significant", "one-scene"):
        return None
    crossed = comparison["crossed"]
    ends = comparison["without_best_scene"] if reason == "one-scene" else crossed
    if crossed is None or ends is None or ends["low"] is None or ends["high"] is None:
        return None
    if reason == "not-significant" and ends["low"] * ends["high"] > 0:
        assert crossed["error"] is not None
        assert crossed["freedom"] is not None
        confidence = 1 - (1 - CONFIDENCE) / tests
        half = float(half_width(crossed["error"], crossed["freedom"], confidence))
        low, high = rounded(comparison["difference"] - half), rounded(comparison["difference"] + half)
        return DecidingInterval(low=low, high=high, confidence=rounded(confidence), basis="corrected")
    basis: Basis = "without-best-scene" if reason == "one-scene" else "all"
    return DecidingInterval(low=ends["low"], high=ends["high"], confidence=CONFIDENCE, basis=basis)


def tested_together(metric: str) -> tuple[str, ...]:
    """Return a metric, followed by the same measure on all pixels and on people and vehicles."""
    measure = split_metric_name(metric)[0]
    return tuple(dict.fromkeys((metric, measure, metric_name(measure, OBJECTS))))


def judged(comparisons: list[Effect], deciding: str = METRIC) -> list[Comparison]:
    """Add the corrected p-value, the state and the deciding interval to the comparisons of a validation set.

    Holm's correction is applied over the variants. The answer claims a gain in any of the metrics that are
    `tested_together` with the deciding one or with the EPE, so these are also corrected for each other.
    """
    family_of = {metric: main for main in (METRIC, deciding) for metric in tested_together(main)}
    families: dict[str, list[Comparison]] = {}
    completed = cast("list[Comparison]", comparisons)  # The missing fields are added in place.
    for entry in completed:
        families.setdefault(family_of.get(entry["metric"], entry["metric"]), []).append(entry)
    for entries in families.values():
        p = np.array([entry["crossed"] and entry["crossed"]["p"] for entry in entries], dtype=np.float64)
        for entry, adjusted in zip(entries, holm(p).tolist(), strict=True):
            entry["p_holm"] = None if math.isnan(adjusted) else adjusted
            entry["state"], entry["reason"] = state_of(entry), reason_of(entry)
            entry["interval"] = deciding_interval(entry, tests=int(np.isfinite(p).sum()))
    return completed


def describe_change(comparison: Change) -> str:
    """Format a comparison's relative change, followed by its interval if it has one."""
    change = format_change(comparison, comparison["difference"])
    interval = comparison["interval"]
    if interval is None:
        return change
    limit = " without one scene" if interval["basis"] == "without-best-scene" else ""
    return f"{change}, {100 * interval['confidence']:.4g} % interval {format_interval(comparison)}{limit}"


def format_interval(comparison: Change) -> str:
    """Format the relative ends of a comparison's interval, or return an empty string if it has none."""
    interval = comparison["interval"]
    if interval is None:
        return ""
    return f"{format_change(comparison, interval['low'])} to {format_change(comparison, interval['high'])}"


def explain_undecided(comparison: Comparison) -> str:
    """Explain what an undecided comparison lacks. Return an empty string for a decided comparison."""
    needed = comparison["seeds_for_pct"]["10"] or 0
    match reason_of(comparison):
        case "too-few-seeds":
            more = f", and about {needed} to detect a change of 10 %" if needed > MIN_SEEDS else ""
            return f"A verdict needs at least {MIN_SEEDS} seeds{more}."
        case "no-scene-scores":
            return (
                "A verdict needs the scores of each pair from this validation, which the runs did not keep."
            )
        case "too-few-scenes":
            return f"A verdict needs at least {MIN_SCENES} scenes."
        case "idle-loss":
            return f"The loss {list_words(comparison['idle_terms'])} never acted, so its effect is unknown."
        case "broken-runs":
            names = list_words(comparison["broken_runs"])
            return f"The interval does not show that the variants are alike, because {names} broke."
        case "no-variation":
            return "The difference is the same for every seed and scene, so its uncertainty is unknown."
        case "not-significant":
            assert comparison["smallest_visible"] is not None
            size = format_change(comparison, comparison["smallest_visible"]).removeprefix("+")
            more = f" A change of 10 % needs about {needed} seeds." * (needed > comparison["seeds"])
            return f"Minimum detectable change: {size} ({100 * POWER:g} % power).{more}"
        case "one-scene":
            rest = comparison["without_best_scene"]
            return f"That scene is {rest['scene']}." if rest else ""
        case None:
            return ""


def format_change(comparison: Difference, difference: float) -> str:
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


def list_variants(names: Iterable[str]) -> str:
    """List all distinct variants in a sentence."""
    return list_words([quoted(name) for name in dict.fromkeys(names)])


def name_variants(names: Iterable[str]) -> str:
    """List the distinct variants in a sentence, or count them if there are more than MAX_LISTED."""
    distinct = dict.fromkeys(names)
    return list_variants(distinct) if len(distinct) <= MAX_LISTED else f"{len(distinct)} variants"


def capitalize(text: str) -> str:
    """Begin a text with a capital letter. Unlike `str.capitalize`, this keeps the other letters."""
    return text[:1].upper() + text[1:]
