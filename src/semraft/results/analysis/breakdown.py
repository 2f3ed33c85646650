"""The outcome of each run of a comparison, and how the variants stood before any of them broke."""

from collections.abc import Iterator, Mapping, Sequence
from dataclasses import dataclass, replace
from pathlib import Path
from typing import Any, NamedTuple

from semraft.results.analysis.comparability import count_runs
from semraft.results.analysis.joint_tests import compare_jointly, pair_variants
from semraft.results.analysis.means import match_runs
from semraft.results.analysis.records import BeforeBreak, JointComparison, RunOutcome
from semraft.results.analysis.run_outcomes import (
    describe_facts,
    describe_missing,
    describe_outcome,
    find_worsened,
    is_broken,
    judge_run,
)
from semraft.results.analysis.runs import Run, complete_objects
from semraft.results.analysis.steps import at_step, validated_steps
from semraft.results.analysis.variants import variants
from semraft.runs.outcome import Outcome
from semraft.runs.study_layout import study_of

type Groups = Mapping[str, Sequence[Run]]
"""The runs of each variant."""


class Plan(NamedTuple):
    """The base of a comparison, and the variant and the seed of each run that it needs, by folder."""

    base: str
    runs: Mapping[Path, tuple[str, int]]
    settings: Mapping[str, Mapping[str, Any]] = {}
    """The distinguishing settings of each variant of a study, even if it has no run."""


@dataclass(frozen=True, kw_only=True, slots=True)
class Breakdown:
    """What happened to the finished, the unfinished and the missing runs of a comparison."""

    run_outcomes: dict[Path, RunOutcome]
    """The outcome of each planned run, by its folder. `count` decides which of them are counted."""
    planned_base: str | None
    """The base, even if it has no scores. It is None if the user has left it out."""
    planned_settings: Mapping[str, Mapping[str, Any]]
    before: BeforeBreak | None = None
    """The comparisons before any run broke or got worse, if there are such a run and such a validation."""

    def count(self, groups: Groups) -> dict[Path, RunOutcome]:
        """Return all outcomes, with the runs of `groups` that enter the differences and the means."""
        counted = count_runs(groups)
        runs = {run.path: run for group in counted.values() for run in group.values()}
        done = {path for path, run in runs.items() if run.result_step or self.run_outcomes[path]["finished"]}
        matched = match_runs(counted, done, self.planned_base)
        in_means = {run.path for group in matched.values() for run in group.values()}
        return {
            path: outcome | {"counted": path in runs, "matched": path in in_means}
            for path, outcome in self.run_outcomes.items()
        }

    def attach(self, groups: Groups) -> dict[str, list[Run]]:
        """Give each run the outcomes of its variant, which its means and comparisons then carry."""
        outcomes = self.count(groups)
        attached = {}
        for name, runs in groups.items():
            # Runs that are left out can change the names that are derived from the settings.
            aliases = {outcomes[run.path]["variant"] for run in runs}
            planned = [
                entry | {"variant": name} for entry in outcomes.values() if entry["variant"] in aliases
            ]
            attached[name] = [replace(run, _variant_outcomes=planned) for run in runs]
        return attached


def find_breakdown(
    runs: Sequence[Run],
    base: str,
    against: Mapping[str, str],
    metric: str,
    plan: Plan | None = None,
) -> Breakdown:
    """Judge each run on its whole records, and compare the variants before the first run broke.

    Args:
        against: The reference of each variant that is not compared with `base`.
        plan: The runs of a study. By default, a variant lacks the seeds that another one has beyond its own.
    """
    complete_objects(runs, metric)
    groups = variants(runs)
    plan = plan or Plan(base, dict(find_lacking_seeds(groups)))
    outcomes = {path: describe_missing(*planned) for path, planned in plan.runs.items()}
    judged = []
    for name, group in groups.items():
        for run in group:
            if run.is_foreign:
                outcomes[run.path] = describe_facts(run.whole, name)
                continue
            outcome = judge_run(run.whole)
            judged.append(outcome)
            outcomes[run.path] = describe_outcome(run.whole, name, outcome)
    is_base_planned = any(entry["variant"] == plan.base for entry in outcomes.values())
    breakdown = Breakdown(
        run_outcomes=outcomes,
        planned_base=plan.base if is_base_planned else None,
        planned_settings=plan.settings,
    )
    has_chosen_step = any(run.whole is not run for run in runs)
    if has_chosen_step or not (step := _find_step_before_failures(runs, outcomes, judged)):
        return breakdown
    then = {
        name: [at_step(run, step) for run in group if step in validated_steps(run)]
        for name, group in groups.items()
    }
    results = _compare_all(breakdown.attach(then), base, against, metric)
    return replace(breakdown, before=BeforeBreak(step=step, results=results))


def find_lacking_seeds(groups: Groups) -> Iterator[tuple[Path, tuple[str, int]]]:
    """Yield a run for each seed that another variant has beyond a variant's own, except across studies."""
    seeds = {name: {run.seed for run in group} for name, group in groups.items() if not group[0].is_foreign}
    studies = {name: study_of(group[0].path) for name, group in groups.items()}
    for name, present in seeds.items():
        fuller = [
            seeds[other] for other in seeds if studies[other] == studies[name] and present < seeds[other]
        ]
        for seed in sorted(set().union(*fuller) - present):
            yield groups[name][0].path / f"{name}-seed{seed}", (name, seed)  # No other run has this path.


def _find_step_before_failures(
    runs: Sequence[Run], records: Mapping[Path, RunOutcome], outcomes: Sequence[Outcome]
) -> int | None:
    """Return the last validation before the first failure at which no curve of any run was in a rise."""
    ends = [run["first_step"] or 0 for run in records.values() if is_broken(run) or find_worsened(run)]
    ends += [run["healthy_step"] + 1 for run in records.values() if run["healthy_step"] is not None]
    first_step = min(ends, default=0)
    # A run that lags behind is left out.
    shared = [validated_steps(run) for run in runs if run.splits and run.last_step >= first_step]
    steps = set.intersection(*shared) if shared else set().union(*map(validated_steps, runs))
    courses = [main for outcome in outcomes for main, *_ in outcome.scores.values()]
    raised = {step for course in courses for step in course.raised_steps}
    return max((step for step in steps - raised if step < first_step), default=None)


def _compare_all(groups: Groups, base: str, against: Mapping[str, str], metric: str) -> list[JointComparison]:
    """Compare each variant with its reference and with the base, as a report does."""
    counted = count_runs(groups)
    with_reference = [(name, against.get(name, base)) for name in groups if name != base]
    with_base = [(name, base) for name, reference in with_reference if reference != base]
    splits = dict.fromkeys(split for group in groups.values() for run in group for split in run.splits)
    return [
        test
        for split in splits
        for pairs in (with_reference, with_base)
        for test in compare_jointly(pair_variants(pairs, split, counted), split, metric)
    ]
