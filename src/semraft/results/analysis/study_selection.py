"""Select the runs that a study compares, and decide the outcome of every run that it plans."""

from collections.abc import Mapping, Sequence
from dataclasses import dataclass
from pathlib import Path
from typing import Any

from semraft.results.analysis.breakdown import Breakdown, Plan, find_breakdown
from semraft.results.analysis.earlier_run import as_validated_at, without_later_records
from semraft.results.analysis.initial import scored_starts
from semraft.results.analysis.inputs import with_study_weights
from semraft.results.analysis.runs import Run, is_finished, load_run
from semraft.results.analysis.steps import require_step, validated_steps
from semraft.results.analysis.study_file import DEFAULT_METRIC, read_study, references_of, selected_variants
from semraft.results.analysis.study_runs import as_planned, with_moved_starts
from semraft.results.analysis.variants import variants
from semraft.runs.directory import CONFIG, ENVIRONMENT
from semraft.runs.scores import HEAD_TITLES
from semraft.runs.study_layout import RUNS


@dataclass(frozen=True, kw_only=True, slots=True)
class Selection:
    """The runs that have scores to compare, how they are compared, and what happened to all others."""

    runs: list[Run]
    base: str | None
    """None if no run is left to compare the others with."""
    against: dict[str, str]
    metric: str
    step: int | None
    """The step of the scores, or None for the end of training."""
    breakdown: Breakdown
    missing: list[str]
    """The names of the planned runs that are left out."""
    scored: Sequence[Run] = ()
    """The runs that have only scored the initial weights."""
    unfinished: Sequence[Run] = ()
    """The runs among `missing` that have begun."""


def select_runs(study: Path, step: int | None = None) -> Selection:
    """Select a study's finished runs, or all that were validated at `step`.

    If runs broke and no reference has finished, the last validation before they broke is selected.
    """
    described = read_study(study)
    against = references_of(described)
    begun = begun_runs(study)
    if step is None:
        runs = list(filter(is_finished, begun))
    else:
        require_step(begun, step)
        begun = [_as_of(run, step) for run in begun]
        runs = [run for run in begun if step in validated_steps(run)]
    metric = default_metric(runs or begun) if described["metric"] == DEFAULT_METRIC else described["metric"]
    scored = scored_starts(study)
    plan = Plan(described["base"], _planned_runs(study, described), described["differences"])
    begun_base = _choose_base(begun, described) or described["base"]
    breakdown = find_breakdown(begun, begun_base, against, metric, plan)
    if not _choose_base(runs, described) and breakdown.step and breakdown.tests:
        step = breakdown.step
        runs = [as_validated_at(run, step) for run in begun if step in validated_steps(run)]
    selected = {run.path for run in runs}
    return Selection(
        runs=runs,
        base=_choose_base(runs, described),
        against=against,
        metric=metric,
        step=step,
        breakdown=breakdown,
        missing=[path.name for path in plan.runs if path not in selected],
        scored=scored,
        unfinished=[run for run in begun if run.path not in selected],
    )


def run_folders(study: Path) -> list[Path]:
    """Return the folders of the runs that a study plans, whether or not they exist."""
    return list(_planned_runs(study, read_study(study)))


def _planned_runs(study: Path, described: Mapping[str, Any]) -> dict[Path, tuple[str, int]]:
    return {
        study / RUNS / f"{variant}-seed{seed}": (variant, seed)
        for variant in selected_variants(described)
        for seed in described["seeds"]
    }


def begun_runs(study: Path) -> list[Run]:
    """Load the finished and the unfinished runs of a study, as they were at its planned step."""
    begun = [path for path in run_folders(study) if all((path / n).is_file() for n in (CONFIG, ENVIRONMENT))]
    runs = [with_study_weights(load_run(path)) for path in begun]
    return as_planned(with_moved_starts(runs, study), read_study(study))


def _as_of(run: Run, step: int) -> Run:
    """Return a run as it was after a step. A run that ended earlier keeps the reason for that."""
    if step in validated_steps(run):
        return as_validated_at(run, step)
    return without_later_records(run, step) if run.last_step > step else run


def default_metric(runs: Sequence[Run]) -> str:
    """Return the EPE, or the main score of the heads if no run trains its flow."""
    if not all(run.is_flow_frozen for run in runs):
        return DEFAULT_METRIC
    scored = {name for run in runs for split in run.splits for name in run.final(split)[1]}
    return next((name for name in HEAD_TITLES if name in scored), DEFAULT_METRIC)


def _choose_base(runs: Sequence[Run], study: Mapping[str, Any]) -> str | None:
    """Return the base, or a reference if only a part of the study was run. A single variant needs none."""
    present = variants(runs)
    if len(present) == 1:
        return next(iter(present))
    if study["base"] in present:
        return str(study["base"])
    references = [name for name in references_of(study).values() if name in present]
    if study["base"] in selected_variants(study):
        # The plainest reference replaces a base that has failed, whatever their order and their names are.
        terms = {name: str(present[name][0].config.get("loss.terms")) for name in references}
        references.sort(key=lambda name: (len(terms[name]), terms[name]))
    return next(iter(references), None)
