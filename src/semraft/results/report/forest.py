"""Lay out the forest plot of differences and the map of gains and losses by region.

This module computes only positions and colors. All numbers that are shown come from the summary.
"""

import math
from typing import NamedTuple

from semraft.metrics import ALL, OBJECTS, OF_HEADS, display_name, split_metric_name
from semraft.results.analysis.conclusion import tested_together
from semraft.results.analysis.initial import NAME
from semraft.results.analysis.records import Comparison, Summary
from semraft.results.analysis.variants import lower_is_better

FOREST_METRICS = (
    *("epe", "epe_objects", "fl", "1px"),
    *("epe_moving", "epe_static", "epe_occluded", "epe_boundary", *OF_HEADS),
)
"""The metrics that the forest plot shows after the deciding metric."""

MAP_METRICS = ("epe", "fl", "1px", "iou_pct", "occlusion_f1_pct")
"""The metrics that get a map by region."""

STRIP_WIDTH, STRIP_HEIGHT = 220, 34
"""The size of one row of the forest plot, in SVG units."""

FULL_SHADE_PCT = 20.0
"""The relative difference at which a cell of the map has its full color."""

_PLACES = {
    "All": (ALL, "invalid_as_zero"),
    "Objects": (OBJECTS,),
    "Boundary": ("boundary", "interior"),
    "Motion": ("moving", "static", "foreground", "background"),
    "Visibility": ("visible", "occluded", "out_of_frame", "covered", "noc", "by_labels"),
    "Speed": ("speed_0_10", "speed_10_40", "speed_40"),
}

_REGION_LABELS = {
    ALL: "all pixels",
    "invalid_as_zero": "with invalid pixels as zero flow",
    "noc": "non-occluded (noc)",
    OBJECTS: "people and vehicles",
    "ground": "sidewalk or terrain",
}

type MapRows = list[tuple[str, list[Comparison | None]]]
"""The rows of a map: the label of a region and the comparison of each variant, or None if it is missing."""


class Forest(NamedTuple):
    """The comparisons of one metric, on a common axis from `low` to `high`."""

    metric: str
    comparisons: list[Comparison]
    low: float
    high: float

    def at(self, value: float) -> float:
        """Return the horizontal position of a value, in SVG units."""
        return round(STRIP_WIDTH * (value - self.low) / (self.high - self.low), 1)

    def ticks(self) -> list[tuple[float, str]]:
        """Return the position and label of each tick on the axis."""
        return [(self.at(value), short_number(value)) for value in linear_ticks(self.low, self.high, 4)]


def forests(numbers: Summary, split: str) -> list[Forest]:
    """Return the forest plots of a validation set, one per metric."""
    plots = []
    for metric in dict.fromkeys((*tested_together(numbers["verdict"]["metric"]), *FOREST_METRICS)):
        entries = [entry for entry in _comparisons(numbers, split) if entry["metric"] == metric]
        intervals = [entry["interval"] for entry in entries if entry["interval"]]
        ends = [end for interval in intervals for end in (interval["low"], interval["high"])]
        seeds = [value for entry in entries for value in entry["by_seed"].values()]
        shown = [0.0, *seeds, *ends]
        margin = 0.06 * (max(shown) - min(shown)) or 1.0
        if entries:
            plots.append(Forest(metric, entries, min(shown) - margin, max(shown) + margin))
    return plots


def _comparisons(numbers: Summary, split: str) -> list[Comparison]:
    """Return the comparisons on a validation set, with those of the initial weights first."""
    both = [*numbers["initial"]["comparisons"], *numbers["comparisons"]] if numbers["comparisons"] else []
    return [entry for entry in both if entry["split"] == split]


def map_columns(numbers: Summary) -> list[str]:
    """Return the names of the variants that a map compares with their references."""
    return [*([NAME] if numbers["initial"]["comparisons"] else []), *numbers["against"]]


def map_groups(numbers: Summary, split: str, metric: str) -> dict[str, MapRows]:
    """Return a metric's comparisons by region, grouped by kind of region. Empty if it has no regions."""
    by_stratum: dict[str, dict[str, Comparison]] = {}
    for entry in _comparisons(numbers, split):
        name, stratum = split_metric_name(entry["metric"])
        if name == metric and entry["relative_pct"][0] is not None:
            by_stratum.setdefault(stratum, {})[entry["variant"]] = entry
    if not by_stratum.keys() - {ALL}:
        return {}
    others = sorted(by_stratum.keys() - {stratum for strata in _PLACES.values() for stratum in strata})
    conditions, refinements = (
        [stratum for stratum in others if stratum.startswith(start)] for start in ("condition_", "iter_")
    )
    classes = [stratum for stratum in others if stratum not in (*conditions, *refinements)]
    groups = {**_PLACES, "Condition": conditions, "Class": classes, "Iteration": refinements}
    if metric == "iou_pct":
        groups = {"Class": sorted(by_stratum)}
    variants = map_columns(numbers)
    rows = {
        title: [
            (region_label(s, metric), [by_stratum[s].get(variant) for variant in variants])
            for s in strata
            if s in by_stratum
        ]
        for title, strata in groups.items()
    }
    return {title: strata for title, strata in rows.items() if strata}


def shade(comparison: Comparison) -> tuple[str, int]:
    """Return the color of a map cell, `gain` or `loss`, and its intensity from 0 to 100."""
    relative = comparison["relative_pct"][0] or 0.0
    is_gain = (relative < 0) == lower_is_better(comparison["metric"])
    return "gain" if is_gain else "loss", round(100 * min(abs(relative) / FULL_SHADE_PCT, 1.0))


def linear_ticks(low: float, high: float, about: int) -> list[float]:
    """Return approximately `about` round numbers between `low` and `high`."""
    raw = (high - low) / about
    size = 10.0 ** math.floor(math.log10(raw))
    step = next(size * factor for factor in (1, 2, 2.5, 5, 10) if size * factor >= raw)
    return [number * step for number in range(math.ceil(low / step), math.floor(high / step) + 1)]


def short_number(value: float) -> str:
    """Format a tick label, using `k` for thousands and an exponent for very small or large values."""
    if value and (abs(value) < 1e-3 or abs(value) >= 1e6):
        digits, exponent = f"{value:.3e}".split("e")
        return f"{float(digits):g}e{int(exponent)}"
    return f"{value / 1000:g}k" if abs(value) >= 10_000 else f"{value:.5g}"


def region_label(stratum: str, metric: str = "") -> str:
    """Return the name of a region for the heading of a row."""
    if metric == "iou_pct":  # A class may be named like a region, as in speed_bump.
        return display_name(stratum)
    kind, _, rest = stratum.partition("_")
    if kind == "iter" and rest.isdecimal():
        return f"after {int(rest) + 1}"
    if stratum in _PLACES["Speed"]:
        low, _, high = rest.partition("_")
        return f"{low} to {high} px" if high else f"{low} px or more"
    return _REGION_LABELS.get(stratum) or stratum.removeprefix("condition_").replace("_", " ")
