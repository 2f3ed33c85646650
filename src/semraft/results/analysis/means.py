"""Average each variant's scores over its seeds, and decide which means are the best."""

import math
from collections.abc import Iterator, Sequence
from typing import Any

import numpy as np

from semraft.results.analysis.run_outcomes import describe_backing
from semraft.results.analysis.variants import (
    Counted,
    covers_same_pixels,
    format_value,
    is_compared,
    lower_is_better,
)


def mean_metrics(split: str, counted: Counted) -> Iterator[dict[str, Any]]:
    """Yield each variant's means and standard deviations over seeds (NaN if a seed lacks the metric)."""
    for name, group in counted.items():
        runs = [run for run in group.values() if split in run.splits]
        if not runs:
            continue
        rows = [run.final(split)[1] for run in runs]
        metrics = dict.fromkeys(metric for row in rows for metric in row)
        values = {metric: [row.get(metric, math.nan) for row in rows] for metric in metrics}
        seeds = {run.seed for run in runs}
        outcomes = [
            outcome if outcome["seed"] in seeds else outcome | {"counted": False}
            for outcome in runs[0]._variant_outcomes or ()
        ]
        yield {
            "variant": name,
            "split": split,
            "seeds": len(rows),
            "metrics": {metric: sum(scores) / len(scores) for metric, scores in values.items()},
            "spread": {m: float(np.std(scores, ddof=1)) for m, scores in values.items() if len(scores) > 1},
            **describe_backing(outcomes, split, max(run.final(split)[0] for run in runs)),
            "best_in": [],
        }


def mark_best(means: Sequence[dict[str, Any]]) -> None:
    """Fill in `best_in` for comparable means of one validation set. Means that round alike share the lead.

    A mean with a remark is never the best. It does not pass its lead on to a worse mean either. While a
    variant still lacks some of its seeds, no mean is the best.
    """
    kinds = {kind for mean in means for of_runs in mean.get("run_outcomes", {}).values() for kind in of_runs}
    if kinds & {"unfinished", "missing"}:
        return
    for metric in filter(is_compared, dict.fromkeys(name for mean in means for name in mean["metrics"])):
        rivals = [mean for mean in means if math.isfinite(mean["metrics"].get(metric, math.nan))]
        if len(rivals) < 2 or not covers_same_pixels(metric, [mean["metrics"] for mean in rivals]):
            continue
        best = (min if lower_is_better(metric) else max)(mean["metrics"][metric] for mean in rivals)
        for mean in rivals:
            is_leading = format_value(metric, mean["metrics"][metric]) == format_value(metric, best)
            if is_leading and not mean["remark"]:
                mean["best_in"].append(metric)
