"""Compare the finished runs of a study or of other folders by their scores on other data.

It uses the same runs, references and deciding metric as the report. Nothing is written.
"""

import math
from collections.abc import Mapping, Sequence
from dataclasses import dataclass, replace
from pathlib import Path
from typing import Any, NamedTuple

from semraft.config.json_files import read_settings
from semraft.results.analysis.caveats import Caveat
from semraft.results.analysis.comparability import require_one_protocol
from semraft.results.analysis.records import RunOutcome, Summary
from semraft.results.analysis.run_findings import describe_runs
from semraft.results.analysis.run_outcomes import is_broken
from semraft.results.analysis.runs import PairTables, Run, add_conditions
from semraft.results.analysis.study_file import read_study
from semraft.results.analysis.study_runs import protocol_of
from semraft.results.analysis.study_selection import Selection, select_folders, select_runs
from semraft.results.analysis.summary import compare, conclude
from semraft.results.analysis.variants import variants
from semraft.runs.checkpoints import CHECKPOINTS, LAST, checkpoint_name
from semraft.runs.course import is_at_zero_flow
from semraft.runs.directory import CONFIG
from semraft.runs.scores import EPE, zero_flow_name
from semraft.runs.study_layout import STUDY
from semraft.system.notices import join_some

MAX_NAMED = 10
"""The number of runs that an error lists."""


@dataclass(frozen=True, kw_only=True, slots=True)
class ChosenRuns(Selection):
    """The runs whose weights are scored. Their outcomes come from the training, and hold for any data."""

    base: str
    checkpoints: dict[Path, Path]
    """The weights of each run's result, by the run's folder."""
    without_checkpoint: list[str]
    """The finished runs that are left out, because their weights have been removed."""


class NewScores(NamedTuple):
    """The scores of one run's weights, in the form in which a run logs a validation."""

    metrics: Mapping[str, float]
    rows: Sequence[Mapping[str, Any]]
    """The `id`, the `scene` and the metrics of each pair."""
    is_generated: bool = False

    @property
    def validation(self) -> dict[str, Any]:
        """The entry of these pairs in environment.json."""
        return {"ids": [row["id"] for row in self.rows], "generated": self.is_generated}


def choose_runs(folders: Sequence[Path]) -> ChosenRuns:
    """Select the finished runs of one study, or of any folders of runs.

    Raises:
        ValueError: No run has finished and kept its weights, or the runs of a study are not comparable.
    """
    if len(folders) == 1 and (folders[0] / STUDY).is_file():
        selection = select_runs(folders[0])
        if selection.base:  # Otherwise, the variants still have their means.
            require_one_protocol(selection.runs, protocol_of(read_study(folders[0]), selection.runs))
    else:
        selection = select_folders(folders, only_finished=True)
    runs = selection.runs
    checkpoints = {run.path: file for run in runs if (file := _find_checkpoint(run))}
    without_checkpoint = [run.name for run in runs if run.path not in checkpoints]
    if not checkpoints:
        place = ", ".join(map(str, folders))
        if runs:
            removed = join_some(without_checkpoint, MAX_NAMED)
            raise ValueError(f"{place}: the checkpoints of {removed} have been removed: restore them")
        lack = (
            f"{place}: no run has finished ({join_some(selection.missing, MAX_NAMED)}): finish them, or pass "
            "the folder of one run to score its last checkpoint"
        )
        broken = " ".join(describe_runs(list(selection.breakdown.run_outcomes.values()), {}))
        raise ValueError(f"{lack}. {broken}" if broken else lack)
    return ChosenRuns(
        runs=[run for run in runs if run.path in checkpoints],
        checkpoints=checkpoints,
        base=selection.base or read_study(folders[0])["base"],
        against=selection.against,
        metric=selection.metric,
        step=selection.step,
        missing=selection.missing,
        without_checkpoint=without_checkpoint,
        breakdown=replace(selection.breakdown, before=None),
    )


def describe_removed(chosen: ChosenRuns) -> str:
    """Name the finished runs that cannot be scored."""
    return (
        f"Runs whose checkpoint has been removed, which are left out: {', '.join(chosen.without_checkpoint)}."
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


def compare_on(split: str, chosen: ChosenRuns, scores: Mapping[Path, NewScores]) -> tuple[list[Run], Summary]:
    """Compare the runs as if `scores` were their only validation.

    Args:
        split: The name of the data. It must differ from the names of the runs' own validation sets.
        scores: The scores of each run, by its folder.
    """
    names = list(variants(chosen.runs))
    # If the base has no run, it stays the reference, so that the caveats name it.
    against = {name: chosen.against.get(name, chosen.base) for name in names if name != chosen.base}
    base = chosen.base if chosen.base in names else names[0]
    runs = [_with_scores(run, split, scores[run.path]) for run in chosen.runs]
    rescored = {run.path: _with_doubt(chosen.breakdown.run_outcomes[run.path], run, split) for run in runs}
    breakdown = replace(chosen.breakdown, run_outcomes=chosen.breakdown.run_outcomes | rescored)
    numbers = compare(runs, {}, base, against, chosen.metric, step=chosen.step, breakdown=breakdown)
    numbers["missing"] = list(chosen.missing)
    numbers["initial"]["missing"] = []  # The initial weights were not asked for.
    removed = [Caveat("warning", describe_removed(chosen))] if chosen.without_checkpoint else []
    conclude(runs, numbers, *removed)
    return runs, numbers


def _with_doubt(outcome: RunOutcome, run: Run, split: str) -> RunOutcome:
    """Keep a run that does not beat zero flow on the other data from counting as healthy there."""
    scores = run.final(split)[1]
    is_lost = is_at_zero_flow(scores.get(EPE, math.nan), scores.get(zero_flow_name(EPE), math.nan))
    if is_broken(outcome) or run.is_flow_frozen or not is_lost:
        return outcome
    reason = f"its error is no better than zero flow's on {split}"
    return outcome | {"kind": "unlearned", "splits": [split], "reason": reason}


def tabulate_scores(split: str, scores: NewScores) -> tuple[dict[str, float], PairTables]:
    """Return the metrics, and the tables of the pairs, as a loaded run has them."""
    per_sample = {
        (split, row["id"]): {name: float(row[name]) for name in row if name not in ("id", "scene")}
        for row in scores.rows
    }
    metrics = dict(scores.metrics)
    add_conditions(per_sample, split, metrics)
    return metrics, (per_sample, {(split, row["id"]): row["scene"] for row in scores.rows})


def _with_scores(run: Run, split: str, scores: NewScores) -> Run:
    """Replace the validations of a run, and drop its recorded warnings, which mostly concern them."""
    metrics, (per_sample, scenes) = tabulate_scores(split, scores)
    data = run.environment.get("data", {}) | {"validation": {split: scores.validation}, "left_out": []}
    return replace(
        run,
        environment=run.environment | {"data": data, "warnings": []},
        logged={"train": run.logged.get("train", {}), split: {_result_step(run): metrics}},
        per_sample=per_sample,
        scenes=scenes,
        pair_files={},
        _whole=None,
    )
