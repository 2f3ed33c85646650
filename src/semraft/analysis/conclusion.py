"""The verdict on each variant: a state and a sentence."""

from collections.abc import Sequence
from typing import Any

from semraft.analysis.statistics import CONFIDENCE, MIN_SCENES
from semraft.analysis.variants import format_value, lower_is_better
from semraft.metrics import METRICS

METRIC = "epe"
"""The metric of every verdict."""

MIN_SEEDS = 3
"""Fewer seeds have no verdict, whatever their interval."""


def state_of(comparison: dict[str, Any]) -> str:
    """`better` or `worse` where every way of looking at a comparison agrees, else `undecided`.

    It takes MIN_SEEDS and MIN_SCENES; a p over seeds and scenes together, Holm-corrected over the
    variants, below 5 %; and an interval that excludes zero without the most favourable scene.
    """
    if doubt(comparison):
        return "undecided"
    return "better" if (comparison["difference"] < 0) == lower_is_better(comparison["metric"]) else "worse"


def doubt(comparison: dict[str, Any]) -> str:
    """The first reason against a verdict on a comparison, as a clause; empty where there is a verdict."""
    seeds, over, best = (comparison[name] for name in ("seeds", "scenes", "without_best_scene"))
    if seeds < MIN_SEEDS:
        return "one seed proves nothing" if seeds == 1 else f"{seeds} seeds prove nothing"
    if over is None:
        return "nothing is known of single scenes"
    if over["count"] < MIN_SCENES:
        return f"{counted(over['count'], 'scene')} can't speak for other scenes"
    p = comparison["p_holm"]
    if p is None or p >= 1 - CONFIDENCE:
        said = "" if p is None else f" (p {p:.2f})"
        return f"it may be chance between {seeds} seeds and {over['count']} scenes{said}"
    near = best["low" if comparison["difference"] > 0 else "high"]
    is_gone = near is None or near * comparison["difference"] <= 0
    return f"it is gone without scene {best['scene']}" if is_gone else ""


def verdict(comparisons: Sequence[dict[str, Any]], base: str, are_paired: bool) -> dict[str, Any]:
    """The verdict on every variant, on the first split that it shares with its reference.

    `comparisons` are those of a summary, split by split, with their states; `are_paired`: a variant shares a
    counted seed with its reference.
    """
    first: dict[str, dict[str, Any]] = {}
    for entry in comparisons:
        if entry["metric"] == METRIC:
            first.setdefault(entry["variant"], entry)
    said = [
        {"variant": name, "split": entry["split"], "state": entry["state"], "text": sentence(entry)}
        for name, entry in first.items()
    ]
    why = f"no variant shares a counted seed with {base}"
    if are_paired:
        why = "no split has an EPE of the same pairs, data and step from every run"
    text = " ".join(entry["text"] for entry in said) or f"Nothing is compared: {why}."
    return {"metric": METRIC, "text": text, "variants": said}


def sentence(comparison: dict[str, Any]) -> str:
    """One comparison in a sentence with its intervals."""
    variant, base = comparison["variant"], comparison["against"]
    state, unit, pct = comparison["state"], METRICS[METRIC].unit, comparison["relative_pct"][0]
    lead = "can't be told from" if state == "undecided" else f"is {state} than"
    relative = "" if pct is None else f" ({pct:+.1f} %)".replace("-", "\N{MINUS SIGN}")
    parts = [f"{METRIC.upper()} {_signed(comparison['difference'])} {unit}{relative}"]
    seeds, over, best = (comparison[name] for name in ("seeds", "scenes", "without_best_scene"))
    counts = counted(seeds, "seed") + (f" and {counted(over['count'], 'scene')}" if over else "")
    interval = comparison["crossed"] or comparison
    if interval["low"] is not None:
        parts.append(f"95 % interval {_signed(interval['low'])} to {_signed(interval['high'])} over {counts}")
    if state == "undecided":
        parts.append(doubt(comparison))
        if comparison["smallest_visible"] is not None and seeds >= MIN_SEEDS:
            visible = format_value(METRIC, comparison["smallest_visible"])
            parts.append(f"a difference of {visible} {unit} would have been seen four times in five")
    elif best is not None:
        parts.append(f"{_signed(best['difference'])} {unit} without its most favourable scene")
    return f"{variant} {lead} {base} on {comparison['split']}: {parts[0]}; {'; '.join(parts[1:])}."


def _signed(value: float) -> str:
    return format_value(METRIC, value, signed=True)


def counted(number: int, noun: str) -> str:
    """A number with its noun: `1 seed`, `2 seeds`."""
    return f"{number} {noun}" if number == 1 else f"{number} {noun}s"


# Names of release 0.1.0.
FEWEST_SEEDS = MIN_SEEDS
