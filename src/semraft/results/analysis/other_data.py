"""Compare the finished runs of a study or of other folders by their scores on other data.

It uses the same runs, references and deciding metric as the report. Nothing is written.
"""

from collections.abc import Mapping, Sequence
from dataclasses import dataclass, replace
from pathlib import Path
from typing import Any, NamedTuple

from semraft.config.run import read_settings
from semraft.notices import join_some
from semraft.results.analysis.breakdown import Breakdown, find_breakdown
from semraft.results.analysis.inputs import with_common_weights
from semraft.results.analysis.records import BrokenRun, Summary
from semraft.results.analysis.runs import Run, add_conditions, load_run
from semraft.results.analysis.study_file import DEFAULT_METRIC, STUDY, read_study, references_of
from semraft.results.analysis.summary import (
    NothingToCompare,
    compare,
    default_metric,
    finished_runs,
    is_finished,
    run_folders,
    summarize_study,
)
from semraft.results.analysis.variants import variants
from semraft.runs.checkpoints import CHECKPOINTS, LAST, checkpoint_name
from semraft.runs.directory import CONFIG, ENVIRONMENT
from semraft.runs.find import find_compared_runs

MAX_NAMED = 10
"""The number of runs that an error lists."""


@dataclass(frozen=True, kw_only=True, slots=True)
class ChosenRuns:
    """The runs whose weights are scored, and how they are compared."""

    runs: list[Run]
    checkpoints: dict[Path, Path]
    """The weights of each run's result, by the run's folder."""
    base: str
    against: dict[str, str]
    metric: str
    step: int | None
    """The earlier step that a report shows because too few runs have finished, or else None."""
    unfinished: list[str]
    without_checkpoint: list[str]
    """The finished runs that are left out, because their weights have been removed."""


class NewScores(NamedTuple):
    """The scores of one run's weights, in the form in which a run logs a validation."""

    metrics: Mapping[str, float]
    rows: Sequence[Mapping[str, Any]]
    """The `id`, the `scene` and the metrics of each pair."""


class RescoredRuns(NamedTuple):
    """Runs whose only validation is on the other data, with their summary and their broken runs."""

    runs: list[Run]
    numbers: Summary
    breakdown: Breakdown


def choose_runs(folders: Sequence[Path]) -> ChosenRuns:
    """Select the finished runs of one study, or of any folders of runs.

    Raises:
        ValueError: No run has finished and kept its weights, or the runs of a study are not comparable.
    """
    step = None
    if len(folders) == 1 and (folders[0] / STUDY).is_file():
        study = read_study(folders[0])
        planned = run_folders(folders[0])
        try:
            runs, numbers = summarize_study(folders[0], store=False)
            base = numbers["base"]
            metric = numbers["verdict"]["metric"]
            step = numbers["step"]
        except NothingToCompare:  # The variants still have their means.
            runs = finished_runs(folders[0])
            base = study["base"]
            metric = default_metric(runs) if study["metric"] == DEFAULT_METRIC else study["metric"]
        against = references_of(study)
    else:
        planned = find_compared_runs(folders)
        begun = [load_run(path) for path in planned if (path / ENVIRONMENT).is_file()]
        runs = with_common_weights(list(filter(is_finished, begun)))
        base, metric, against = next(iter(variants(runs)), ""), default_metric(runs), {}
    checkpoints = {run.path: file for run in runs if (file := _find_checkpoint(run))}
    finished = {run.path for run in runs}
    unfinished = [path.name for path in planned if path not in finished]
    without_checkpoint = [run.name for run in runs if run.path not in checkpoints]
    if not checkpoints:
        place = ", ".join(map(str, folders))
        if runs:
            removed = join_some(without_checkpoint, MAX_NAMED)
            raise ValueError(f"{place}: the checkpoints of {removed} have been removed: restore them")
        raise ValueError(
            f"{place}: no run has finished ({join_some(unfinished, MAX_NAMED)}): finish them, or pass the "
            "folder of one run to score its last checkpoint"
        )
    return ChosenRuns(
        runs=[run for run in runs if run.path in checkpoints],
        checkpoints=checkpoints,
        base=base,
        against=against,
        metric=metric,
        step=step,
        unfinished=unfinished,
        without_checkpoint=without_checkpoint,
    )


def _result_step(run: Run) -> int:
    return run.result_step or run.steps


def _find_checkpoint(run: Run) -> Path | None:
    """Return the weights of the compared step. In a run that has trained further, last.pt has other ones."""
    step = _result_step(run)
    candidates = [run.path / CHECKPOINTS / checkpoint_name(step)]
    if read_settings(run.path / CONFIG)["optim.steps"] == step:
        candidates.append(run.path / LAST)
    return next(filter(Path.is_file, candidates), None)


def compare_on(split: str, chosen: ChosenRuns, scores: Mapping[Path, NewScores]) -> RescoredRuns:
    """Compare the runs as if `scores` were their only validation.

    Args:
        split: The name of the data. It must differ from the names of the runs' own validation sets.
        scores: The scores of each run, by its folder.
    """
    names = list(variants(chosen.runs))
    # If the base has no run, it stays the reference, so that the caveats name it.
    against = {name: chosen.against.get(name, chosen.base) for name in names if name != chosen.base}
    base = chosen.base if chosen.base in names else names[0]
    # Only the curves of the training show whether a run broke, and that holds for any data.
    breakdown = find_breakdown(chosen.runs, base, against, chosen.metric)
    broken = {path: BrokenRun(**{**entry, "splits": []}) for path, entry in breakdown.broken.items()}
    breakdown = replace(breakdown, broken=broken, step=None, outcomes=[])
    runs = [_with_scores(run, split, scores[run.path]) for run in chosen.runs]
    numbers = compare(runs, {}, base, against, chosen.metric, breakdown=breakdown)
    numbers["step"] = chosen.step
    numbers["missing"] = chosen.unfinished
    numbers["initial"]["missing"] = []  # The initial weights were not asked for.
    return RescoredRuns(runs, numbers, breakdown)


def _with_scores(run: Run, split: str, scores: NewScores) -> Run:
    """Replace the validations of a run, and drop its recorded warnings, which mostly concern them."""
    per_sample = {
        (split, row["id"]): {name: float(row[name]) for name in row if name not in ("id", "scene")}
        for row in scores.rows
    }
    metrics = dict(scores.metrics)
    add_conditions(per_sample, split, metrics)
    step = _result_step(run)
    validation = {split: {"ids": [row["id"] for row in scores.rows]}}
    data = run.environment.get("data", {}) | {"validation": validation, "left_out": []}
    return replace(
        run,
        steps=step,
        result_step=None,
        environment=run.environment | {"data": data, "warnings": []},
        logged={"train": run.logged.get("train", {}), split: {step: metrics}},
        per_sample=per_sample,
        scenes={(split, row["id"]): row["scene"] for row in scores.rows},
        pair_files={},
    )
