"""Select the runs that a study or some folders compare, and decide the outcome of every planned run."""

from collections.abc import Mapping, Sequence, Set
from dataclasses import dataclass, replace
from itertools import chain, compress
from pathlib import Path
from typing import Any
from urllib.parse import unquote

from semraft.results.analysis.breakdown import Breakdown, Plan, find_breakdown, find_lacking_seeds
from semraft.results.analysis.earlier_run import as_validated_at
from semraft.results.analysis.foreign_runs import find_shared_step, load_curves
from semraft.results.analysis.initial import scored_starts
from semraft.results.analysis.inputs import with_common_weights, with_study_weights
from semraft.results.analysis.runs import Run, is_finished, load_run
from semraft.results.analysis.steps import require_step, validated_steps
from semraft.results.analysis.study_file import (
    DEFAULT_METRIC,
    planned_runs,
    read_study,
    references_of,
    selected_variants,
)
from semraft.results.analysis.study_runs import as_planned, with_moved_starts
from semraft.results.analysis.variants import variants, with_study_names
from semraft.runs.cut_files import describe_cut_files, find_cut_events, find_cut_files, is_readable
from semraft.runs.directory import ENVIRONMENT
from semraft.runs.find import find_compared_runs
from semraft.runs.foreign.curves import find_curve_files
from semraft.runs.foreign.files import find_foreign_weights, find_own_runs
from semraft.runs.scores import HEAD_TITLES, IMAGE_MEAN
from semraft.runs.study_layout import RUNS, STUDY, run_name
from semraft.storage.checksums import is_whole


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
    cut_files: Sequence[str] = ()
    """The result of `find_cut_files`."""


def select_runs(study: Path, step: int | None = None) -> Selection:
    """Select a study's finished runs, or all that were validated at `step` or where the study is paused.

    If runs broke and no reference has finished, the last validation before they broke is selected.
    """
    described = read_study(study)
    against = references_of(described)
    begun = begun_runs(study)
    begun, runs = _select_step(begun, step := step or _find_paused_step(begun, [described]))
    metric = default_metric(runs or begun) if described["metric"] == DEFAULT_METRIC else described["metric"]
    scored = scored_starts(study)
    plan = Plan(described["base"], _planned_runs(study), described["differences"])
    begun_base = _choose_base(begun, described) or described["base"]
    breakdown = find_breakdown(begun, begun_base, against, metric, plan)
    if not _choose_base(runs, described) and breakdown.before and breakdown.before["results"]:
        step = breakdown.before["step"]
        _, runs = _select_step(begun, step)
    selected = {run.path for run in runs}
    return Selection(
        runs=runs,
        base=_choose_base(runs, described),
        against=against,
        metric=metric,
        step=step,
        breakdown=breakdown,
        missing=[unquote(path.name) for path in plan.runs if path not in selected],
        scored=scored,
        cut_files=find_cut_files(study),
        unfinished=[run for run in begun if run.path not in selected],
    )


def select_folders(
    folders: Sequence[Path],
    step: int | None = None,
    metric: str | None = None,
    only_finished: bool = False,
    pattern: str = "",
) -> Selection:
    """Select the runs of several studies or of other folders. The first variant is the base.

    A run outside a study counts with its last validation, unless `only_finished` is set. The paths without
    runs of semraft may hold the curves of other code, whose names follow `pattern`.
    """
    studies = {folder: read_study(folder) for folder in folders if is_whole(folder / STUDY)}
    planned = {path: job for study in studies for path, job in _planned_runs(study).items()}
    loaded: list[Run] = []
    unbegun: list[Path] = []
    curve_files = {
        folder: files
        for folder in folders
        if not find_own_runs(folder) and (files := find_curve_files(folder))
    }
    foreign = load_curves(list(chain(*curve_files.values())), pattern, folders) if curve_files else []
    cut_files = [file for folder, files in curve_files.items() for file in find_cut_events(folder, files)]
    if len(curve_files) == len(set(folders)):
        return replace(select_foreign(foreign, step, metric), cut_files=cut_files)
    for folder in folders:
        if folder in curve_files:
            loaded += foreign
        elif folder in studies:
            loaded += sorted(
                begun_runs(folder), key=lambda run: planned[run.path][0] != studies[folder]["base"]
            )
        elif folder.is_file():
            raise ValueError(f"{folder} holds no curves: pass a run, or a file of TensorBoard or ClearML")
        elif not find_own_runs(folder) and find_foreign_weights(folder):
            raise ValueError(f"{folder} holds checkpoints, but no curves: score them with `semraft evaluate`")
        else:
            paths = find_compared_runs([folder])
            unbegun += [path for path in paths if only_finished and not (path / ENVIRONMENT).is_file()]
            loaded += [
                load_run(path)
                for path in paths
                if is_readable(path) or not (path in unbegun or find_cut_files(path))
            ]
    cut_files += [file for folder in folders if folder not in curve_files for file in find_cut_files(folder)]
    if cut_files and not loaded:
        raise ValueError(describe_cut_files(cut_files))
    by_place = {run.path.resolve(): run for run in loaded}
    parents = sorted({place.parents[1] for place in by_place if place.parent.name == RUNS})
    named = with_common_weights(
        [*by_place.values(), *(run for each in parents for run in scored_starts(each))]
    )
    loose = {run.path for run in loaded if not (only_finished or run.path in planned)}
    step = step or _find_paused_step(loaded, list(studies.values()))
    begun, runs = _select_step(with_study_names(named[: len(by_place)]), step, loose)
    groups = variants(begun)
    names = {run.path: name for name, group in groups.items() for run in group}
    jobs = dict(
        find_lacking_seeds({name: group for name, group in groups.items() if group[0].path not in planned})
    )
    renamed = {(path.parent, planned[path][0]): name for path, name in names.items() if path in planned}
    for path, (variant, seed) in planned.items():
        name = f"{path.parents[1].resolve().name}/{variant}" if variant in groups else variant
        jobs[path] = renamed.get((path.parent, variant), name), seed
    metrics = {study["metric"] for study in studies.values()}
    metric = metric or (
        metrics.pop() if len(metrics) == 1 and DEFAULT_METRIC not in metrics else default_metric(runs)
    )
    base = next(iter(groups), "")
    breakdown = find_breakdown(begun, base, {}, metric, Plan(base, jobs))
    # Runs that are left out can change the names that are derived from the settings.
    base = next((name for name, group in variants(runs).items() if names[group[0].path] == base), base)
    selected = {run.path for run in runs}
    left_out = [
        job["run"] for path, job in breakdown.run_outcomes.items() if path in {*names, *planned} - selected
    ]
    return Selection(
        runs=runs,
        base=base,
        against={},
        metric=metric,
        step=step,
        breakdown=replace(breakdown, planned_base=base),
        missing=[*left_out, *(path.name for path in unbegun)],
        scored=named[len(by_place) :],
        cut_files=cut_files,
        unfinished=[run for run in begun if run.path not in selected],
    )


def select_foreign(runs: Sequence[Run], step: int | None = None, metric: str | None = None) -> Selection:
    """Select the runs of other code that were validated at `step`, or else at `find_shared_step`."""
    if step is not None:
        require_step(runs, step)
    step = step or find_shared_step(runs)
    is_selected = [step is None or step in validated_steps(run) for run in runs]
    begun = [
        as_validated_at(run, step) if step and selected else run
        for run, selected in zip(runs, is_selected, strict=True)
    ]
    selected = list(compress(begun, is_selected))
    base = selected[0]._variant
    metric = default_metric(selected) if metric in (None, DEFAULT_METRIC) else str(metric)
    left_out = [run for run, selected in zip(begun, is_selected, strict=True) if not selected]
    return Selection(
        runs=selected,
        base=base,
        against={},
        metric=metric,
        step=step,
        breakdown=find_breakdown(begun, base, {}, metric),
        missing=[run.name for run in left_out],
        unfinished=left_out,
    )


def _find_paused_step(runs: Sequence[Run], studies: Sequence[Mapping[str, Any]]) -> int | None:
    """Return the earliest step after which one of the studies is paused, once a run has reached it."""
    steps = {study["stop_after"] for study in studies if "stop_after" in study}
    return min((step for run in runs for step in steps & validated_steps(run)), default=None)


def _select_step(
    runs: list[Run], step: int | None, required: Set[Path] = frozenset()
) -> tuple[list[Run], list[Run]]:
    """Return all runs with their scores of a step, or of the end, and the runs that have these scores."""
    if step is None:
        return runs, [run for run in runs if is_finished(run) or run.path in required]
    require_step(runs, step)
    selected = {
        run.path: as_validated_at(run, step)
        for run in runs
        if step in validated_steps(run) or run.path in required
    }
    return [selected.get(run.path, run) for run in runs], list(selected.values())


def _planned_runs(study: Path) -> dict[Path, tuple[str, int]]:
    return {study / RUNS / run_name(*run): run for run in planned_runs(read_study(study))}


def begun_runs(study: Path) -> list[Run]:
    """Load the finished and the unfinished runs of a study, as they were at its planned step."""
    runs = [with_study_weights(load_run(path)) for path in _planned_runs(study) if is_readable(path)]
    return as_planned(with_moved_starts(runs, study), read_study(study))


def default_metric(runs: Sequence[Run]) -> str:
    """Return the EPE, the main score of the heads if no run trains its flow, or a score of other code."""
    finals = [run.final(split)[1] for run in runs for split in run.splits]
    preferred = list(HEAD_TITLES) if all(run.is_flow_frozen for run in runs) else []
    if any(run.is_foreign and not run.per_sample for run in runs):
        preferred = [IMAGE_MEAN, DEFAULT_METRIC, "fl", "1px"]
    return next((name for name in preferred if any(name in final for final in finals)), DEFAULT_METRIC)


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
