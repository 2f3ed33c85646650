"""The curves and charts of runs."""

import math
import re
from collections.abc import Iterator, Mapping, Sequence
from dataclasses import replace
from functools import reduce
from typing import Any, NamedTuple

import numpy as np
from jaxtyping import Float64

from semraft.results.analysis.initial import from_start
from semraft.results.analysis.records import RunOutcome, Summary
from semraft.results.analysis.run_outcomes import name_flaw
from semraft.results.analysis.runs import Run
from semraft.results.analysis.variants import definition, variants
from semraft.runs.outcome import TRAINING
from semraft.storage.pages.charts import Chart, Curve, Mark

OTHERS = "other tags"
MAX_POINTS = 240
"""The maximum number of points per curve. Longer curves are averaged in windows to keep the page small."""


INITIAL_COLOR = 13
"""The color index of the initial weights: gray and dashed."""

MAX_ITERATION_POINTS = 60
"""The maximum number of points per curve in a chart that has one curve per iteration."""


class PlottedRun(NamedTuple):
    """A run with all its records, and its outcome in the summary."""

    run: Run
    outcome: RunOutcome

    @property
    def flaw(self) -> str:
        """The outcome of a run that is not healthy, or else an empty string."""
        return name_flaw(self.outcome)


type Plotted = Mapping[str, Sequence[PlottedRun]]
"""The runs of each variant."""


def plot_runs(runs: Sequence[Run], numbers: Summary) -> Plotted:
    """Group the runs that have begun by their variants, and look up their outcomes."""

    def find(name: str, run: Run) -> RunOutcome:
        # Runs from different folders can have one name, and unfinished ones can rename a variant.
        named = [entry for entry in numbers["run_outcomes"] if entry["run"] == run.name]
        return min(named, key=lambda entry: (entry["variant"], entry["seed"]) != (name, run.seed))

    return {
        name: [PlottedRun(run.whole, find(name, run)) for run in group]
        for name, group in variants(runs).items()
    }


def list_matched(groups: Plotted) -> Iterator[tuple[int, str, list[Run]]]:
    """Yield the color, the name and the averaged runs of each variant that has a mean."""
    for color, (variant, group) in enumerate(groups.items()):
        if runs := [run for run, outcome in group if outcome["matched"]]:
            yield color, variant, runs


def step_curves(groups: Plotted, split: str, metric: str, scored: Sequence[Run] = ()) -> list[Curve]:
    """Return a metric's curve for every run, and the mean of each variant's matched runs at common steps.

    The split may be TRAINING or OTHERS. A validation set's curves begin with the initial weights' scores.
    """
    curves: list[Curve] = []
    for color, (variant, group) in enumerate(groups.items()):
        seeds = []
        for plotted in group:
            run = from_start(plotted.run, split, scored)
            flaw = plotted.flaw
            x, y = replace(
                run, logged={TRAINING: run.fixed_pairs, OTHERS: run.other_curves} | run.logged
            ).curve(split, metric)
            name = variant if len(group) == 1 else f"{variant} seed {run.seed}"
            curve = Curve(f"{name} ({flaw})" if flaw else name, color, x, y, "seed", is_dotted=bool(flaw))
            if x.size:
                seeds.append(curve if plotted.outcome["matched"] else curve._replace(kind="apart"))
        matched = [seed for seed in seeds if seed.kind == "seed"]
        if len(matched) > 1:
            curves += [*seeds, _mean_curve(f"{variant} mean of {len(matched)}", matched)]
        else:
            curves += [seed._replace(kind="variant") if seed.kind == "seed" else seed for seed in seeds]
    return curves


def _mean_curve(label: str, seeds: Sequence[Curve]) -> Curve:
    """Return the mean and the range of some curves, at the steps that all of them have."""
    steps = reduce(np.intersect1d, (seed.x for seed in seeds))
    values = np.array([seed.y[np.intersect1d(seed.x, steps, return_indices=True)[1]] for seed in seeds])
    band = values.min(axis=0), values.max(axis=0)
    is_dotted = any(seed.is_dotted for seed in seeds)
    return Curve(label, seeds[0].color, steps, values.mean(axis=0), interval=band, is_dotted=is_dotted)


def refinement_curves(rows: Sequence[tuple[str, int, Mapping[str, float]]], metric: str) -> list[Curve]:
    """Return a metric's curves over flow update iterations, from rows of (variant, color, final metrics)."""
    curves, prefix = [], f"{metric}_iter_"
    for variant, color, metrics in rows:
        names = sorted(name for name in metrics if name.startswith(prefix))
        if names:
            x = np.array([int(name.removeprefix(prefix)) + 1 for name in names])
            curves.append(Curve(variant, color, x, np.array([metrics[name] for name in names])))
    return curves


def losses_by_iteration(
    logs: Sequence[Mapping[int, Mapping[str, Any]]], color: int
) -> dict[str, list[Curve]]:
    """Return each loss's curves over training, one per iteration, averaged over the training logs of runs."""
    steps = sorted(set.intersection(*({*log} for log in logs)))
    names = {
        name: None for row in logs[0].values() for name in row if re.fullmatch(r".*_loss_iter_\d+", name)
    }
    curves_by_loss: dict[str, list[Curve]] = {}
    for name in names:
        loss, _, number = name.rpartition("_iter_")
        values = np.array([[log[step].get(name) for step in steps] for log in logs], dtype=np.float64)
        curve = Curve(f"iteration {int(number) + 1}", color, np.array(steps), values.mean(axis=0))
        curves_by_loss.setdefault(loss, []).append(curve)
    return {
        loss: [
            curve._replace(opacity=round(0.15 + 0.85 * (n / len(curves)) ** 2, 2))
            for n, curve in enumerate(curves, 1)
        ]
        for loss, curves in curves_by_loss.items()
        if len(curves) > 1
    }


def iteration_charts(losses: Mapping[str, Sequence[Curve]], marks: Sequence[Mark] = ()) -> Iterator[Chart]:
    """Yield one chart for each loss in a result of `losses_by_iteration`."""
    for loss, curves in losses.items():
        if chart := make_chart(
            f"{loss} at each iteration", "step", loss, curves, marks, MAX_ITERATION_POINTS
        ):
            yield chart._replace(unit=f"by training step; faint: iteration 1, solid: iteration {len(curves)}")


def make_chart(
    title: str,
    x_label: str,
    metric: str,
    curves: Sequence[Curve],
    marks: Sequence[Mark] = (),
    max_points: int = MAX_POINTS,
) -> Chart | None:
    """Create a chart, or return None if no curve has at least two finite values.

    The value axis is logarithmic for losses and pixel errors that span at least a factor of ten. Marks
    outside the range of the curves are dropped.
    """
    stretch = max((math.ceil(curve.x.size / max_points) for curve in curves if curve.x.size), default=1)
    drawn = list(curves) if stretch == 1 else _average_windows(curves, stretch)
    values = np.concatenate([curve.y[np.isfinite(curve.y)] for curve in drawn] or [np.empty(0)])
    if all(np.isfinite(curve.y).sum() < 2 for curve in drawn):
        return None
    steps = np.concatenate([curve.x for curve in drawn])
    known = definition(metric)
    unit = known.unit if known else ""
    may_grow = unit == "px" or metric.endswith("loss") or metric.startswith("gradient_norm")
    logarithmic = may_grow and bool(0 < 10 * values.min() <= values.max())
    shown = [mark for mark in marks if steps.min() <= mark.step <= steps.max()]
    return Chart(title, unit, x_label, logarithmic, stretch, drawn, shown)


def _average_windows(curves: Sequence[Curve], stretch: int) -> list[Curve]:
    """Average each curve over windows of `stretch` steps, which all curves of a variant share.

    A mean stands at the end of its window, so that no later value moves a rise to an earlier step. A
    variant's mean and band are computed from its averaged seeds, so that they describe what is drawn.
    """
    averaged: list[Curve] = []
    for curve in curves:
        seeds = [seed for seed in averaged if seed.kind == "seed" and seed.color == curve.color]
        if seeds and curve.interval:
            averaged.append(_mean_curve(curve.label, seeds))
            continue
        steps = np.unique(np.concatenate([other.x for other in curves if other.color == curve.color]))
        windows = np.searchsorted(steps, curve.x) // stretch
        ends = steps[np.minimum(stretch * np.unique(windows) + stretch, steps.size) - 1]
        y, *interval = (_group_means(values, windows) for values in (curve.y, *curve.interval))
        averaged.append(curve._replace(x=ends, y=y, interval=tuple(interval)))
    return averaged


def _group_means(values: np.ndarray, groups: np.ndarray) -> Float64[np.ndarray, " groups"]:
    _, indices, counts = np.unique(groups, return_inverse=True, return_counts=True)
    return np.asarray(np.bincount(indices, values) / counts)
