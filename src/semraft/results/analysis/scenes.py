"""Pool metrics by scene, from the per-pair rows of a run's last evaluation.

A row holds the mean metrics of one pair and their pixel counts. Mean times count recovers the sum, so any set
of pairs can be pooled exactly as `semraft.metrics` pools all of them.
"""

import math
from collections.abc import Sequence
from typing import NamedTuple

import numpy as np
from jaxtyping import Float64

from semraft.metrics import ALL, COVERED, metric_name, pixels_name, split_metric_name
from semraft.results.analysis.runs import Run
from semraft.results.analysis.statistics import Sums, pooled

OF_HEADS = ("iou_pct", "temporal_consistency_pct", "occlusion_f1_pct", *COVERED)
"""Metrics whose pixel count depends on the prediction, and is therefore stored in a separate column."""
EACH_PAIR = "each pair"
"""The name of a column of ones, which holds the weights of a mean over pairs."""


class SceneSums(NamedTuple):
    """Metric sums by run, scene and part. `parts` is 1 where a part belongs to a metric.

    A mean over classes has one part per class. Every other metric has a single part.
    """

    scenes: tuple[str, ...]
    sums: Sums
    parts: Float64[np.ndarray, "P M"]


def scene_sums(runs: Sequence[Run], split: str, metrics: Sequence[str]) -> SceneSums | None:
    """Return the per-scene sums of runs with shape (S, C, P), or None if the runs have different scenes.

    A metric gets zero weight in all scenes if, in any run, its rows do not pool to the logged value. Such
    rows come from an earlier evaluation or lack their pixel counts.
    """
    scene_sets = {
        tuple(sorted({run.scenes[pair] for pair in run.per_sample if pair[0] == split})) for run in runs
    }
    if len(scene_sets) > 1 or not (scenes := scene_sets.pop()):
        return None
    finals = [run.final(split)[1] for run in runs]
    classes = list(dict.fromkeys(name for row in finals for name in row if name.startswith("iou_pct_")))
    names = [(metric, part) for metric in metrics for part in (classes if metric == "miou_pct" else [metric])]
    if not names:
        return None
    parts = np.array([[float(part_metric == metric) for metric in metrics] for part_metric, _ in names])
    sources = [_source(part) for _, part in names]
    sums_by_run = [_sums_of(run, split, scenes, sources) for run in runs]
    sums = Sums(
        np.stack([run_sums.totals for run_sums in sums_by_run]),
        np.stack([run_sums.weights for run_sums in sums_by_run]),
    )
    logged = np.array([[final.get(metric, math.nan) for metric in metrics] for final in finals])
    matches_log = np.isclose(pooled(sums.over_scenes(), parts), logged, rtol=1e-6, atol=1e-9).all(axis=0)
    is_usable = parts @ matches_log
    return SceneSums(scenes, Sums(sums.totals * is_usable, sums.weights * is_usable), parts)


def _sums_of(run: Run, split: str, scenes: Sequence[str], sources: Sequence[tuple[str, str]]) -> Sums:
    pairs = [pair for pair in run.per_sample if pair[0] == split]
    rows = [{EACH_PAIR: 1.0} | run.per_sample[pair] for pair in pairs]
    values, counts = (
        np.array([[row.get(name, math.nan) for name in names] for row in rows])
        for names in zip(*sources, strict=True)
    )
    known = np.isfinite(values) & (counts > 0)
    values, counts = np.where(known, values, 0.0), np.where(known, counts, 0.0)
    place = [scenes.index(run.scenes[pair]) for pair in pairs]
    totals, weights = np.zeros((2, len(scenes), len(sources)))
    np.add.at(totals, place, values * counts)
    np.add.at(weights, place, counts)
    return Sums(totals, weights)


def _source(metric: str) -> tuple[str, str]:
    """Return the column that a metric averages and the column that holds its weights."""
    name, stratum = split_metric_name(metric)
    if name.endswith("_image_mean"):
        return metric_name(name.removesuffix("_image_mean"), stratum), EACH_PAIR
    if name in OF_HEADS:
        return metric, pixels_name(metric)
    return metric, metric_name("valid", ALL if stratum.startswith("iter_") else stratum)
