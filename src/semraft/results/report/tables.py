"""Build the result tables of the HTML page and the terminal from a summary."""

import math
from collections.abc import Collection, Mapping, Sequence
from typing import Any, NamedTuple

from semraft.metrics import ALL, BY_LABELS, COVERED_F1, METRICS, OF_HEADS, STRATA, split_metric_name
from semraft.results.analysis.means import has_seeds_of_means
from semraft.results.analysis.records import Comparison, Summary
from semraft.results.analysis.study_file import DEFAULT_METRIC
from semraft.results.analysis.variants import format_value, is_compared
from semraft.results.report.figures import INITIAL_COLOR
from semraft.runs.scores import PHOTOMETRIC

HEAD_METRICS = (*OF_HEADS, BY_LABELS)
WITH_LEAVING_PIXELS = ("occlusion_f1_pct", BY_LABELS)
"""Scores that pixels leaving the frame inflate. They are columns only without scores of covered pixels."""

KEY_METRICS = (
    "epe",
    "epe_image_mean",
    "epe_moving",
    "epe_objects",
    "1px",
    "3px",
    "5px",
    "fl",
    "wauc",
    PHOTOMETRIC,
    *HEAD_METRICS,
)
"""The columns of the result table, after the deciding metric. Other metrics are shown by region."""


class Row(NamedTuple):
    """One row of a result table: either a variant, averaged over its seeds, or one of its runs.

    The runs of a variant that has no mean count as variants, so that their scores are listed.

    Attributes:
        matched: False for a run that is not in its variant's mean.
        spread: The standard deviation of each metric over seeds.
        best: The metrics in which the summary calls this mean the best.
        differences: The differences from the reference variant, if they cover the same seeds.
        is_initial: Whether the row has the scores of the initial weights, which count as a variant.
        remark: Which of a variant's runs broke or are missing, or the outcome of a run that is not healthy.
        costs: The network's `parameters` and its `time_ms` for a pair, if `evaluate` has measured them.
        finish_mark: What follows the name of a method whose flow was post-processed.
        significant: The metrics in which the verdict finds a difference from the reference.
    """

    variant: str
    color: int
    seeds: list[int]
    step: int | None
    metrics: Mapping[str, float]
    is_variant: bool = False
    matched: bool = True
    spread: Mapping[str, float] = {}
    best: Collection[str] = ()
    differences: Mapping[str, float] = {}
    is_initial: bool = False
    remark: str = ""
    costs: Mapping[str, float] = {}
    finish_mark: str = ""
    significant: Collection[str] = ()

    def text(self, metric: str) -> str:
        """Format the value of a metric, or return "-" if it is missing."""
        return format_value(metric, self.metrics.get(metric, math.nan))


class Table(NamedTuple):
    """The final scores on one validation set. `metrics` lists every metric of any run, key metrics first."""

    split: str
    pairs: int | None
    comparable: bool
    metrics: list[str]
    rows: list[Row]
    deciding: str = DEFAULT_METRIC
    title: str = ""
    """The name of the validation set for a reader."""
    omits_seeds: bool = False
    """Whether the means leave out some runs, in order to cover the same seeds."""

    @property
    def key_metrics(self) -> list[str]:
        """The columns of the result table."""
        left_out = WITH_LEAVING_PIXELS if COVERED_F1 in self.metrics else ()
        wanted = (self.deciding, *(metric for metric in KEY_METRICS if metric not in left_out))
        return [metric for metric in self.metrics if metric in wanted]

    def parts(self) -> list[tuple[list[str], list[Row]]]:
        """Return the columns and rows of the flow and of the heads, with the deciding metric's part first."""
        of_heads = [metric for metric in HEAD_METRICS if metric in self.key_metrics]
        of_flow = [metric for metric in self.key_metrics if metric not in of_heads]
        parts = [
            (of_flow, self.rows),
            (of_heads, [row for row in self.rows if row.metrics.keys() & of_heads]),
        ]
        return [part for part in (parts[::-1] if self.deciding in of_heads else parts) if part[0]]

    @property
    def variant_rows(self) -> list[Row]:
        """The rows of the variants, with single runs only in place of a mean."""
        return [row for row in self.rows if row.is_variant]

    @property
    def mean_rows(self) -> list[Row]:
        """The rows that may be compared with each other, because they cover the same seeds."""
        return [row for row in self.variant_rows if row.matched]

    def by_stratum(self) -> dict[str, dict[str, str]]:
        """Return the full metric names by metric and region, for the metrics that have several regions."""
        full_names: dict[str, dict[str, str]] = {}
        for name in filter(is_compared, self.metrics):
            metric, stratum = split_metric_name(name)
            if not stratum.startswith("iter_"):
                full_names.setdefault(metric, {})[stratum] = name
        place = {stratum: number for number, stratum in enumerate((ALL, *STRATA))}
        return {
            metric: dict(sorted(full_names[metric].items(), key=lambda item: place.get(item[0], len(place))))
            for metric in METRICS
            if len(full_names.get(metric, {})) > 1
        }


def tables(numbers: Summary) -> list[Table]:
    """Return one result table for each validation set of a summary."""
    return [_table(numbers, split) for split in numbers["splits"]]


def _table(numbers: Summary, split: str) -> Table:
    runs = [run for run in numbers["runs"] if run["split"] == split]
    measured = dict.fromkeys(metric for run in runs for metric in run["metrics"])
    if not any(run["metrics"].get("valid", 1) for run in runs):  # The set has no ground-truth flow.
        measured = dict.fromkeys(metric for run in runs for metric in _known(run["metrics"]))
    deciding = numbers["verdict"]["metric"]
    starts = [mean for mean in numbers["initial"]["means"] if mean["split"] == split]
    rows = [_mean_row(start, INITIAL_COLOR, [])._replace(is_initial=True) for start in starts]
    for mean in (mean for mean in numbers["means"] if mean["split"] == split):
        rows += _variant_rows(numbers, mean, [run for run in runs if run["variant"] == mean["variant"]])
    return Table(
        split=split,
        pairs=numbers["splits"][split]["pairs"],
        comparable=numbers["splits"][split]["comparable"],
        metrics=[name for name in dict.fromkeys((deciding, *KEY_METRICS, *measured)) if name in measured],
        rows=rows,
        deciding=deciding,
        title=numbers["split_titles"].get(split, split),
        omits_seeds=any(run["counted"] and not run["matched"] for run in runs),
    )


def _variant_rows(numbers: Summary, mean: Mapping[str, Any], runs: Sequence[Mapping[str, Any]]) -> list[Row]:
    """Return the row of a variant's mean, followed by the rows of its runs."""
    color = [*numbers["variants"]].index(mean["variant"])
    row = _mean_row(mean, color, [run["seed"] for run in runs if run["matched"]])
    singles = [_run_row(run, color) for run in runs]
    if not row.seeds:
        return [
            row,
            *(r._replace(variant=f"{r.variant} seed {r.seeds[0]}", is_variant=True) for r in singles),
        ]

    def is_beside(entry: Comparison) -> bool:
        is_own = (entry["variant"], entry["split"]) == (mean["variant"], mean["split"])
        return is_own and has_seeds_of_means(numbers, entry)

    differences = {
        entry["metric"]: entry["difference"] for entry in filter(is_beside, numbers["comparisons"])
    }
    verdicts = filter(is_beside, numbers["verdict"]["results"])
    significant = [metric for entry in verdicts for metric in (*entry["better_in"], *entry["worse_in"])]
    return [row._replace(differences=differences, significant=significant), *(singles if singles[1:] else [])]


def _mean_row(mean: Mapping[str, Any], color: int, seeds: list[int]) -> Row:
    row = Row(mean["variant"], color, seeds, mean["step"], _known(mean["metrics"]), is_variant=True)
    return row._replace(spread=_known(mean["spread"]), best=mean["best_in"], remark=mean["remark"])


def _run_row(run: Mapping[str, Any], color: int) -> Row:
    row = Row(run["variant"], color, [run["seed"]], run["step"], _known(run["metrics"]))
    return row._replace(matched=run["matched"], remark="" if run["kind"] in ("sound", None) else run["kind"])


def _known(values: dict[str, float | None]) -> dict[str, float]:
    return {name: value for name, value in values.items() if value is not None}
