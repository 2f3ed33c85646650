"""Score the weights of a study or a folder of runs, and let `results` compare the scores."""

import math
from collections.abc import Mapping, Sequence
from pathlib import Path
from statistics import median
from typing import Any, NamedTuple

from semraft.evaluation.baselines import BASELINES
from semraft.evaluation.checkpoint_folders import Series, find_series, read_checkpoints, score_series
from semraft.evaluation.evaluate import Evaluation, logged_metrics
from semraft.evaluation.score_files import describe_evaluations
from semraft.evaluation.score_table import remarks_on_runs
from semraft.models.custom_weights import names_plugin_network
from semraft.results.analysis.answer import answer_lines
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
from semraft.results.analysis.run_findings import describe_runs
from semraft.results.analysis.runs import Run
from semraft.results.analysis.study_selection import select_foreign
from semraft.results.analysis.summary import summarize_folders
from semraft.results.analysis.variants import format_value
from semraft.results.report.grid import Grid, format_grids
from semraft.results.report.score_grids import (
    describe_set,
    difference_grids,
    paper_label,
    paper_metrics,
    score_grids,
)
from semraft.results.report.tables import Row, Table, tables
from semraft.results.report.text_layout import wrap_each
from semraft.runs.find import is_built_in_name
from semraft.runs.foreign.files import find_foreign_weights, find_own_runs, holds_several_weights
from semraft.runs.study_layout import STUDY
from semraft.storage.pages.places import hide_places, shorten_names
from semraft.system.notices import warn

SUMMARY_KEYS = (
    *("base", "against", "variants", "means", "seeds_of_means", "comparisons", "further"),
    *("controls", "runs", "step", "missing", "broken", "duplicate_seeds", "unpaired_runs"),
)
"""The entries of a summary that the JSON file has. The others concern the training."""


class Folders(NamedTuple):
    """What the folders among the methods hold: runs of semraft, or else checkpoints of other code."""

    chosen: ChosenRuns | None = None
    series: Sequence[Series] = ()

    @property
    def has_runs(self) -> bool:
        """Whether there are runs to compare."""
        return bool(self.chosen or self.series)


class ComparedRuns(NamedTuple):
    """The evaluations of some runs and of any other methods, and the summary of the runs' scores."""

    evaluations: dict[str, Evaluation]
    folders: Folders
    runs: list[Run]
    numbers: Summary
    shorter: Sequence[Run] = ()
    """The series of checkpoints that lack the compared step."""

    def to_json(self) -> dict[str, Any]:
        """Return the statistics under the keys of summary.json, followed by each evaluation."""
        numbers: Mapping[str, Any] = self.numbers
        chosen, series = self.folders
        content = {
            "metric": numbers["verdict"]["metric"],
            **{key: numbers.get(key, []) for key in SUMMARY_KEYS},
            "without_checkpoint": chosen.without_checkpoint if chosen else [],
            "evaluations": describe_evaluations(self.evaluations),
            "run_outcomes": numbers["run_outcomes"],
            "warnings": numbers["warnings"],
            "answer": self.numbers["verdict"]["headline"],
        }
        if series:
            content["checkpoints"] = {run.name: files for run, files, _ in series}
        return content

    @property
    def has_curves(self) -> bool:
        """Whether a run has several checkpoints."""
        return any(len(files) > 1 for _, files, _ in self.folders.series)

    @property
    def run_names(self) -> dict[str, str]:
        """The name of each evaluation that belongs to a run."""
        of_series = {file: file for _, files, _ in self.folders.series for file in files.values()}
        return of_series or {str(run.path): run.name for run in self.runs}

    @property
    def others(self) -> dict[str, Evaluation]:
        """The evaluations of the methods that are not runs."""
        return {name: each for name, each in self.evaluations.items() if name not in self.run_names}

    def list_checkpoints(self) -> Grid:
        """Return a row of scores for each method, with the files of a series in the order of their steps."""
        (table,) = tables(self.numbers)
        metrics = list(dict.fromkeys([*paper_metrics(table), *({"1px"} & set(table.metrics))]))
        short = shorten_names(self.evaluations)
        labels: dict[str, list[str]] = {}
        for run, files, beside in self.folders.series:
            steps = {file: step for step, file in files.items()} | dict.fromkeys(beside, 0)
            labels |= {file: [run.variant, str(run.seed), str(step or "")] for file, step in steps.items()}
        rows = []
        for file in labels | self.evaluations:
            scores = logged_metrics(self.evaluations[file])
            cells = [format_value(metric, scores.get(metric, math.nan)) for metric in metrics]
            rows.append(
                [short[file] + self.evaluations[file].finish_mark, *labels.get(file, [""] * 3), *cells]
            )
        heading = [
            "checkpoint",
            "variant",
            "seed",
            "step",
            *(paper_label(name, table.split) for name in metrics),
        ]
        title = f"The checkpoints on {describe_set(table)}."
        return Grid(title, heading, rows, key_columns=4, name_columns=2, label="checkpoints")

    def score_table(self) -> Table:
        """Return the means of the variants, followed by the scores of the other methods."""
        (table,) = tables(self.numbers)
        rows = []
        for row in table.variant_rows:
            paths = [run["path"] for run in self.numbers["runs"] if run["variant"] == row.variant]
            scored = [self.evaluations[path] for path in paths if path in self.evaluations]
            rows.append(row._replace(costs=_median_costs(scored)))
        return table._replace(rows=method_rows(self.others, rows))

    def list_remarks(self) -> list[str]:
        """List the settings and the warnings of the evaluations."""
        return remarks_on_runs(self.evaluations, self.run_names)

    def table(self) -> str:
        """Format the means and the differences, followed by what a reader must know about them."""
        table = self.score_table()
        grids = [self.list_checkpoints()] if self.folders.series else []
        grids += [*score_grids(table), *difference_grids(self.numbers, table.split)]
        lines = self.list_remarks()
        lines += [f"! {text}" for text in warning_texts(self.numbers)]
        lines.append(wrap_each(answer_lines(self.numbers), "Answer: "))
        return "\n\n".join([format_grids(grids), "\n".join(lines)])


def method_rows(evaluations: Mapping[str, Evaluation], of_variants: Sequence[Row] = ()) -> list[Row]:
    """Add a row for each method to those of any variants. A variant stays the best only if it beats them."""
    rows = list(of_variants)
    for name, short in shorten_names(evaluations).items():
        of = evaluations[name]
        flaws = filter(None, [of.training_overlap, of.like_zero_flow * (name != "zero")])
        remark = "; ".join(f"{short}: {hide_places(flaw)}" for flaw in flaws)
        metrics = _finite(logged_metrics(of))
        row = Row(short, 0, [], 0, metrics, is_variant=True, best=metrics, remark=remark)
        rows.append(row._replace(costs=_median_costs([of]), finish_mark=of.finish_mark))
    means: list[dict[str, Any]] = [
        {"metrics": row.metrics, "remark": row.remark, "best_in": []} for row in rows
    ]
    mark_best(means)
    return [
        row._replace(best={*row.best} & {*mean["best_in"]}) for row, mean in zip(rows, means, strict=True)
    ]


def _median_costs(evaluations: Sequence[Evaluation]) -> dict[str, float]:
    costs = [evaluation.costs for evaluation in evaluations if evaluation.costs]
    if not costs:
        return {}
    return {"parameters": costs[0].parameters, "time_ms": median(each.time_ms for each in costs)}


def expand_folders(
    methods: Mapping[str, Any], arch: str = "", names: str = ""
) -> tuple[dict[str, Any], Folders]:
    """Replace the studies, the folders of runs and the folders of checkpoints among some methods by files.

    A run of semraft is named after its folder, and another checkpoint after its file.
    """
    folders = {name: Path(method) for name, method in methods.items() if _is_folder_of_weights(method)}
    others = {name: method for name, method in methods.items() if name not in folders}
    semraft_folders = [
        folder for folder in folders.values() if (folder / STUDY).is_file() or find_own_runs(folder)
    ]
    foreign = [
        file
        for folder in folders.values()
        if folder not in semraft_folders
        for file in find_foreign_weights(folder)
    ]
    chosen = choose_runs(semraft_folders) if semraft_folders else None
    files = {str(run): str(file) for run, file in chosen.checkpoints.items()} if chosen else {}
    series: list[Series] = []
    if foreign:
        checkpoints = read_checkpoints(list(dict.fromkeys(foreign)), arch)
        series = find_series(checkpoints, names, folders.values())
        files |= {file: file for _, by_step, _ in series for file in by_step.values()}
        files |= {checkpoint.name: checkpoint.name for checkpoint in checkpoints}
    return files | {name: others[name] for name in others if name not in files}, Folders(
        chosen, [] if semraft_folders else series
    )


def _is_folder_of_weights(method: object) -> bool:
    if not isinstance(method, str) or not method or not holds_several_weights(Path(method)):
        return False
    if is_built_in_name(method, BASELINES) or names_plugin_network(method):
        warn(f"{method} names a method, so the runs in the folder {method} are not used: pass ./{method}")
        return False
    return True


def compare_evaluations(folders: Folders, evaluations: dict[str, Evaluation]) -> ComparedRuns:
    """Compare the runs, given the evaluations of the methods of `expand_folders`."""
    scores = {}
    for name, evaluation in evaluations.items():
        metrics = logged_metrics(evaluation)  # A run's log has no infinite values either.
        finite = dict.fromkeys(metrics, math.nan) | _finite(metrics)
        scores[name] = NewScores(finite, evaluation.per_sample, evaluation.is_generated)
    first = next(iter(evaluations.values()))
    split = f"{first.dataset} {first.split}"
    if folders.chosen:
        by_folder = {run.path: scores[str(run.path)] for run in folders.chosen.runs}
        compared = ComparedRuns(evaluations, folders, *compare_on(split, folders.chosen, by_folder))
    else:
        selection = select_foreign([score_series(series, split, scores) for series in folders.series])
        numbers = summarize_folders([], selection)
        compared = ComparedRuns(evaluations, folders, selection.runs, numbers, selection.unfinished)
    if mark := first.finish_mark:  # All runs share it, and every table and curve names its set.
        titles = compared.numbers["split_titles"]
        titles[split] = f"{titles.get(split, split)}, each run{mark}"
    return compared


def warn_of_runs(chosen: ChosenRuns) -> None:
    """Warn of the runs that are not healthy or are left out, for a caller who gets only the evaluations."""
    for sentence in describe_runs(list(chosen.breakdown.run_outcomes.values()), {}):
        warn(sentence)
    if chosen.missing:
        warn(f"Runs without a result, which are left out: {', '.join(chosen.missing)}.")
    if chosen.without_checkpoint:
        warn(describe_removed(chosen))


def _finite(metrics: Mapping[str, float]) -> dict[str, float]:
    return {name: value for name, value in metrics.items() if math.isfinite(value)}
