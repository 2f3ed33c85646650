"""Build the result tables of the HTML page and the terminal from a summary."""

import math
from collections.abc import Collection, Iterator, Mapping, Sequence
from typing import Any, NamedTuple

from semraft.metrics import ALL, BY_LABELS, COVERED_F1, METRICS, OF_HEADS, STRATA, split_metric_name
from semraft.results.analysis.records import Summary
from semraft.results.analysis.study_file import DEFAULT_METRIC
from semraft.results.analysis.variants import format_value, is_compared, quoted
from semraft.results.report.figures import INITIAL_COLOR
from semraft.runs.scores import PHOTOMETRIC, head_texts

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

    Attributes:
        counted: False for a run that duplicates another seed.
        spread: The standard deviation of each metric over seeds.
        best: The metrics in which the summary calls this mean the best.
        differences: The differences from the reference variant, over the seeds that both share.
        is_initial: Whether the row has the scores of the initial weights, which count as a variant.
        remark: Which of a variant's runs broke or are missing, or the outcome of a run that is not sound.
        costs: The network's `parameters` and its `time_ms` for a pair, if `evaluate` has measured them.
        matched: The row over only the seeds that the other variants have finished, if those are fewer.
        finish_mark: What follows the name of a method whose flow was post-processed.
        significant: The metrics in which the verdict finds a difference from the reference.
    """

    variant: str
    color: int
    seeds: list[int]
    step: int
    metrics: Mapping[str, float]
    is_variant: bool = False
    counted: bool = True
    spread: Mapping[str, float] = {}
    best: Collection[str] = ()
    differences: Mapping[str, float] = {}
    is_initial: bool = False
    remark: str = ""
    costs: Mapping[str, float] = {}
    matched: Row | None = None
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
        """The rows of the variants, without the rows of single runs."""
        return [row for row in self.rows if row.is_variant]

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


def describe_heads(score_tables: Sequence[Table]) -> Iterator[str]:
    """Yield a sentence with the main scores of each variant that has heads."""
    for table in score_tables:
        for row in table.variant_rows:
            if not row.is_initial and (texts := head_texts(row.metrics)):
                yield f"On {table.title}, {quoted(row.variant)} has {'; '.join(texts)}."


def _table(numbers: Summary, split: str) -> Table:
    pairs = numbers["splits"][split]["pairs"]
    is_comparable = numbers["splits"][split]["comparable"]
    means = [entry for entry in numbers["means"] if entry["split"] == split]
    measured = dict.fromkeys(metric for mean in means for metric in mean["metrics"])
    if not any(mean["metrics"].get("valid", 1) for mean in means):  # The set has no ground-truth flow.
        measured = dict.fromkeys(metric for mean in means for metric in _known(mean["metrics"]))
    deciding = numbers["verdict"]["metric"]
    metrics = [metric for metric in dict.fromkeys((deciding, *KEY_METRICS, *measured)) if metric in measured]
    starts = [entry for entry in numbers["initial"]["means"] if entry["split"] == split]

    def mean_row(mean: dict[str, Any], color: int, seeds: list[int], step: int) -> Row:
        return Row(
            mean["variant"],
            color,
            seeds,
            step,
            _known(mean["metrics"]),
            is_variant=True,
            spread=_known(mean["spread"]),
            best=mean.get("best_in", ()),
            remark=mean.get("remark", ""),
        )

    rows = [
        mean_row(start, INITIAL_COLOR, [], start.get("step", 0))._replace(is_initial=True) for start in starts
    ]
    for mean in means:
        variant, color = mean["variant"], [*numbers["variants"]].index(mean["variant"])
        runs = [run for run in numbers["runs"] if (run["variant"], run["split"]) == (variant, split)]
        compared = [e for e in numbers["comparisons"] if (e["variant"], e["split"]) == (variant, split)]
        seeds, step = [run["seed"] for run in runs if run["counted"]], max(run["step"] for run in runs)
        differences = {entry["metric"]: entry["difference"] for entry in compared}
        variant_row = mean_row(mean, color, seeds, step)._replace(differences=differences)
        verdicts = [
            e for e in numbers["verdict"]["results"] if (e["variant"], e["split"]) == (variant, split)
        ]
        significant = [metric for entry in verdicts for metric in (*entry["better_in"], *entry["worse_in"])]
        variant_row = variant_row._replace(significant=significant)
        for fewer in numbers["matched_means"]:
            if (fewer["variant"], fewer["split"]) == (variant, split):
                runs_behind = [entry for entry in numbers["run_outcomes"] if entry["variant"] == variant]
                shared = [entry["seed"] for entry in runs_behind if entry["matched"]]
                variant_row = variant_row._replace(matched=mean_row(fewer, color, shared, step))
        run_rows = [_run_row(run, color) for run in runs]
        rows += [variant_row, *(run_rows if len(runs) > 1 else [])]
    return Table(
        split, pairs, is_comparable, metrics, rows, deciding, numbers["split_titles"].get(split, split)
    )


def _run_row(run: Mapping[str, Any], color: int) -> Row:
    kind = run.get("kind") or "sound"
    return Row(
        run["variant"],
        color,
        [run["seed"]],
        run["step"],
        _known(run["metrics"]),
        counted=run["counted"],
        remark="" if kind == "sound" else kind,
    )


def _known(values: dict[str, float | None]) -> dict[str, float]:
    return {name: value for name, value in values.items() if value is not None}
