"""Lay out the forest plot of differences and the table of gains and losses by region.

This module computes only positions and colors. All numbers that are shown come from the summary.
"""

from typing import NamedTuple

from semraft.metrics import ALL, OBJECTS, OF_HEADS, display_name
from semraft.results.analysis.conclusion import tested_together
from semraft.results.analysis.means import has_seeds_of_means
from semraft.results.analysis.records import Comparison, Summary
from semraft.results.analysis.variants import lower_is_better

FOREST_METRICS = (
    *("epe", "epe_objects", "fl", "1px"),
    *("epe_moving", "epe_static", "epe_occluded", "epe_boundary", *OF_HEADS),
)
"""The metrics that the forest plot shows after the deciding metric."""

STRIP_WIDTH, STRIP_HEIGHT = 220, 34
"""The size of one row of the forest plot, in SVG units."""

FULL_SHADE_PCT = 20.0
"""The relative difference at which a cell has its full color."""

_REGION_LABELS = {
    ALL: "all pixels",
    "invalid_as_zero": "with invalid pixels as zero flow",
    "noc": "non-occluded (noc)",
    OBJECTS: "people and vehicles",
    "ground": "sidewalk or terrain",
}


class Forest(NamedTuple):
    """The comparisons of one metric, on a common axis from `low` to `high`."""

    metric: str
    comparisons: list[Comparison]
    low: float
    high: float

    def at(self, value: float) -> float:
        """Return the horizontal position of a value, in SVG units."""
        return round(STRIP_WIDTH * (value - self.low) / (self.high - self.low), 1)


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


def index_comparisons(numbers: Summary, split: str) -> dict[tuple[str, str], Comparison]:
    """Return the comparisons on a validation set that may stand beside the means, by variant and metric."""
    entries = (entry for entry in _comparisons(numbers, split) if has_seeds_of_means(numbers, entry))
    return {(entry["variant"], entry["metric"]): entry for entry in entries}


def shade(comparison: Comparison) -> tuple[str, int]:
    """Return the color of a cell, `gain` or `loss`, and its intensity from 0 to 100."""
    relative = comparison["relative_pct"][0] or 0.0
    is_gain = (relative < 0) == lower_is_better(comparison["metric"])
    return "gain" if is_gain else "loss", round(100 * min(abs(relative) / FULL_SHADE_PCT, 1.0))


def region_label(stratum: str, metric: str = "") -> str:
    """Return the name of a region for the heading of a row."""
    if metric == "iou_pct":  # A class may be named like a region, as in speed_bump.
        return display_name(stratum)
    if stratum in ("speed_0_10", "speed_10_40", "speed_40"):
        low, _, high = stratum.removeprefix("speed_").partition("_")
        return f"{low} to {high} px" if high else f"{low} px or more"
    return _REGION_LABELS.get(stratum) or stratum.removeprefix("condition_").replace("_", " ")
