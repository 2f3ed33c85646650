"""Score the weights of a study or a folder of runs, and let `results` compare the scores."""

import math
from collections.abc import Mapping, Sequence
from pathlib import Path
from statistics import median
from typing import Any, NamedTuple

from semraft.evaluation.baselines import BASELINES
from semraft.evaluation.evaluate import Evaluation, logged_metrics
from semraft.evaluation.score_files import describe_evaluations
from semraft.evaluation.score_table import remarks_on_runs
from semraft.models.custom_weights import names_plugin_network
from semraft.results.analysis.answer import answer_lines, describe_runs
from semraft.results.analysis.caveats import warning_texts
from semraft.results.analysis.means import mark_best
from semraft.results.analysis.other_data import (
    ChosenRuns,
    NewScores,
    choose_runs,
    compare_on,
    describe_removed,
)
from semraft.results.analysis.records import Summary
from semraft.results.analysis.runs import Run
from semraft.results.report.score_grids import difference_grids, score_grids
from semraft.results.report.tables import Row, Table, tables
from semraft.results.report.text_layout import wrap_each
from semraft.runs.find import holds_runs, is_built_in_name
from semraft.storage.pages.places import hide_places, shorten_names
from semraft.system.notices import warn

SUMMARY_KEYS = (
    *("base", "against", "variants", "means", "comparisons", "further", "controls"),
    *("runs", "step", "missing", "broken", "duplicate_seeds", "unpaired_runs"),
)
"""The entries of a summary that the JSON file has. The others concern the training."""


class ComparedRuns(NamedTuple):
    """The evaluations of some runs and of any other methods, and the summary of the runs' scores."""

    evaluations: dict[str, Evaluation]
    chosen: ChosenRuns
    runs: list[Run]
    numbers: Summary

    def to_json(self) -> dict[str, Any]:
        """Return the statistics under the keys of summary.json, followed by each evaluation."""
        numbers: Mapping[str, Any] = self.numbers
        return {
            "metric": self.chosen.metric,
            **{key: numbers[key] for key in SUMMARY_KEYS},
            "without_checkpoint": self.chosen.without_checkpoint,
            "evaluations": describe_evaluations(self.evaluations),
            "run_outcomes": numbers["run_outcomes"],
            "warnings": numbers["warnings"],
            "answer": self.numbers["verdict"]["headline"],
        }

    @property
    def others(self) -> dict[str, Evaluation]:
        """The evaluations of the methods that are not runs."""
        paths = {str(run.path) for run in self.runs}
        return {name: evaluation for name, evaluation in self.evaluations.items() if name not in paths}

    def score_table(self) -> Table:
        """Return the means of the variants, followed by the scores of the other methods."""
        (table,) = tables(self.numbers)
        rows = []
        for row in table.variant_rows:
            paths = [run["path"] for run in self.numbers["runs"] if run["variant"] == row.variant]
            rows.append(
                row._replace(
                    costs=_median_costs(
                        [self.evaluations[path] for path in paths if path in self.evaluations]
                    )
                )
            )
        return table._replace(rows=method_rows(self.others, rows))

    def list_remarks(self) -> list[str]:
        """List the settings and the warnings of the evaluations."""
        return remarks_on_runs(self.evaluations, {str(run.path): run.name for run in self.runs})

    def table(self) -> str:
        """Format the means and the differences, followed by what a reader must know about them."""
        table = self.score_table()
        blocks = [
            grid.to_text() for grid in (*score_grids(table), *difference_grids(self.numbers, table.split))
        ]
        lines = self.list_remarks()
        lines += [f"! {text}" for text in warning_texts(self.numbers)]
        lines.append(wrap_each(answer_lines(self.numbers), "Answer: "))
        return "\n\n".join([*blocks, "\n".join(lines)])


def method_rows(evaluations: Mapping[str, Evaluation], of_variants: Sequence[Row] = ()) -> list[Row]:
    """Add a row for each method to those of any variants. A variant stays the best only if it beats them."""
    rows = list(of_variants)
    for name, short in shorten_names(evaluations).items():
        of = evaluations[name]
        flaws = filter(None, [of.training_overlap, of.like_zero_flow * (name != "zero")])
        remark = "; ".join(f"{short}: {hide_places(flaw)}" for flaw in flaws)
        metrics = _finite(logged_metrics(of))
        rows.append(
            Row(
                short,
                0,
                [],
                0,
                metrics,
                is_variant=True,
                best=metrics,
                remark=remark,
                costs=_median_costs([of]),
            )
        )
    means: list[dict[str, Any]] = [
        {"metrics": row.metrics, "remark": row.remark, "best_in": []} for row in rows
    ]
    mark_best(means)
    return [
        row._replace(best={*row.best} & {*mean["best_in"]}) for row, mean in zip(rows, means, strict=True)
    ]


def _median_costs(evaluations: Sequence[Evaluation]) -> dict[str, float]:
    costs = [evaluation.costs for evaluation in evaluations if evaluation.costs]
    return (
        {"parameters": costs[0].parameters, "time_ms": median(each.time_ms for each in costs)}
        if costs
        else {}
    )


def expand_folders(methods: Mapping[str, Any]) -> tuple[dict[str, Any], ChosenRuns | None]:
    """Replace the studies and folders of runs among some methods by the checkpoints of their runs.

    Returns:
        The methods, in which a run is named after its folder, and the runs, or None if there is no folder.
    """
    folders = {name: Path(method) for name, method in methods.items() if _is_folder_of_runs(method)}
    if not folders:
        return dict(methods), None
    chosen = choose_runs(list(folders.values()))
    others = {name: method for name, method in methods.items() if name not in folders}
    checkpoints = {str(run): str(file) for run, file in chosen.checkpoints.items()}
    return checkpoints | {name: others[name] for name in others if name not in checkpoints}, chosen


def _is_folder_of_runs(method: object) -> bool:
    if not isinstance(method, str) or not method or not holds_runs(Path(method)):
        return False
    if is_built_in_name(method, BASELINES) or names_plugin_network(method):
        warn(f"{method} names a method, so the runs in the folder {method} are not used: pass ./{method}")
        return False
    return True


def compare_evaluations(chosen: ChosenRuns, evaluations: dict[str, Evaluation]) -> ComparedRuns:
    """Compare the runs, given the evaluations of the methods of `expand_folders`."""
    scores = {}
    for run in chosen.runs:
        evaluation = evaluations[str(run.path)]
        # A run's log has no infinite values either.
        metrics = logged_metrics(evaluation)
        scores[run.path] = NewScores(
            dict.fromkeys(metrics, math.nan) | _finite(metrics),
            evaluation.per_sample,
            evaluation.is_generated,
        )
    first = next(iter(evaluations.values()))
    return ComparedRuns(evaluations, chosen, *compare_on(f"{first.dataset} {first.split}", chosen, scores))


def warn_of_runs(chosen: ChosenRuns) -> None:
    """Warn of the runs that are not sound or are left out, for a caller who gets only the evaluations."""
    for sentence in describe_runs(list(chosen.breakdown.run_outcomes.values()), {}):
        warn(sentence)
    if chosen.unfinished:
        warn(f"Runs without a result, which are left out: {', '.join(chosen.unfinished)}.")
    if chosen.without_checkpoint:
        warn(describe_removed(chosen))


def _finite(metrics: Mapping[str, float]) -> dict[str, float]:
    return {name: value for name, value in metrics.items() if math.isfinite(value)}
