"""The outcome of each run of a comparison, and how the variants stood before any of them broke."""

from collections import Counter
from collections.abc import Iterator, Mapping, Sequence
from dataclasses import dataclass, replace
from pathlib import Path
from typing import NamedTuple, cast

from semraft.results.analysis.broken_runs import Break, find_break, find_worse_validations, read_error_curves
from semraft.results.analysis.comparability import count_runs
from semraft.results.analysis.further_outcomes import compare_pairs
from semraft.results.analysis.outcome import Outcome
from semraft.results.analysis.records import BeforeBreak, BrokenRun, RunOutcome, WorseValidation
from semraft.results.analysis.run_outcomes import is_broken
from semraft.results.analysis.runs import Run, complete_objects, is_finished
from semraft.results.analysis.steps import at_step, validated_steps
from semraft.results.analysis.variants import variants

Groups = Mapping[str, Sequence[Run]]
"""The runs of each variant."""


class Plan(NamedTuple):
    """The base of a comparison, and the variant and the seed of each run that it needs, by folder."""

    base: str
    runs: Mapping[Path, tuple[str, int]]


@dataclass(frozen=True, kw_only=True, slots=True)
class Breakdown:
    """What happened to the finished, the unfinished and the missing runs of a comparison."""

    run_outcomes: dict[Path, RunOutcome]
    """The outcome of each planned run, by its folder. `count` decides which of them are counted."""
    worse_validations: list[WorseValidation]
    planned_base: str | None
    """The base, even if it has no scores. It is None if the user has left it out."""
    step: int | None = None
    """The last validation before any run broke, or None if there is no such validation or no broken run."""
    outcomes: list[Outcome] | None = None
    """The comparisons at that step, or None if the earlier validations do not concern the scores."""

    @property
    def broken(self) -> list[BrokenRun]:
        """The runs that broke."""
        return [_as_broken_run(outcome) for outcome in self.run_outcomes.values() if is_broken(outcome)]

    @property
    def recovered(self) -> list[BrokenRun]:
        """The runs whose errors end well despite their diagnosis."""
        outcomes = self.run_outcomes.values()
        return [_as_broken_run(outcome) for outcome in outcomes if outcome["kind"] == "recovered"]

    @property
    def seeds(self) -> dict[str, int]:
        """The number of planned seeds of each variant that has begun."""
        begun = {outcome["variant"] for outcome in self.run_outcomes.values() if outcome["kind"] != "missing"}
        return Counter(entry["variant"] for entry in self.run_outcomes.values() if entry["variant"] in begun)

    def count(self, groups: Groups) -> dict[Path, RunOutcome]:
        """Return all outcomes, of which only the runs that enter the statistics of `groups` are counted."""
        counted = {run.path for runs in count_runs(groups).values() for run in runs.values()}
        return {path: outcome | {"counted": path in counted} for path, outcome in self.run_outcomes.items()}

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

    def before_to_json(self) -> BeforeBreak | None:
        """Return the comparisons before the break as an entry of the summary."""
        if self.step is None:
            return None
        return BeforeBreak(
            step=self.step,
            chosen_afterwards=True,
            results=[{**outcome.deciding, **outcome.to_json()} for outcome in self.outcomes or ()],
        )


def _as_broken_run(outcome: RunOutcome) -> BrokenRun:
    fields = cast("dict[str, object]", outcome)
    return cast(BrokenRun, {name: fields[name] for name in BrokenRun.__annotations__})


def find_breakdown(
    runs: Sequence[Run],
    base: str,
    against: Mapping[str, str],
    metric: str,
    scored: Sequence[Run] = (),
    plan: Plan | None = None,
) -> Breakdown:
    """Decide the outcome of each run, and compare the variants before the first run broke.

    Args:
        against: The reference of each variant that is not compared with `base`.
        scored: Runs that have only scored their initial weights.
        plan: The runs of a study. By default, a variant lacks the seeds that another one has beyond its own.
    """
    complete_objects(runs, metric)
    groups = variants(runs)
    plan = plan or Plan(base, dict(_find_lacking_seeds(groups)))
    outcomes = {path: _outcome_of(path.name, *planned, None, None) for path, planned in plan.runs.items()}
    worse_validations: list[WorseValidation] = []
    for name, group in groups.items():
        for run in group:
            errors = read_error_curves(run)
            run_break = find_break(run, errors, scored)
            outcomes[run.path] = _outcome_of(run.name, name, run.seed, run, run_break)
            if run_break is None:
                worse_validations += find_worse_validations(name, run, errors)
    is_base_planned = any(outcome["variant"] == plan.base for outcome in outcomes.values())
    breakdown = Breakdown(
        run_outcomes=outcomes,
        worse_validations=worse_validations,
        planned_base=plan.base if is_base_planned else None,
        outcomes=[],
    )
    first_steps = [entry["first_step"] for entry in breakdown.broken]
    if not first_steps or not (step := _last_step_before(runs, min(first_steps))):
        return breakdown
    then = {
        name: [at_step(run, step) for run in group if step in validated_steps(run)]
        for name, group in groups.items()
    }
    return replace(breakdown, step=step, outcomes=_compare_all(breakdown.attach(then), base, against, metric))


def _find_lacking_seeds(groups: Groups) -> Iterator[tuple[Path, tuple[str, int]]]:
    seeds = {name: {run.seed for run in group} for name, group in groups.items()}
    for name, present in seeds.items():
        for seed in sorted(
            {seed for others in seeds.values() if present < others for seed in others - present}
        ):
            yield groups[name][0].path / f"{name}-seed{seed}", (name, seed)  # No other run has this path.


def _outcome_of(name: str, variant: str, seed: int, run: Run | None, run_break: Break | None) -> RunOutcome:
    has_finished = run is not None and (run.result_step is not None or is_finished(run))
    outcome = RunOutcome(
        run=name,
        variant=variant,
        seed=seed,
        kind="missing" if run is None else "sound" if has_finished else "unfinished",
        first_step=None,
        splits=[],
        finished=has_finished,
        counted=False,
    )
    if run and run_break:
        splits = [split for split in run.splits if split in run_break.splits]
        outcome["kind"] = run_break.kind
        outcome["first_step"] = run_break.first_step
        outcome["splits"] = splits if len(splits) < len(run.splits) else []
    return outcome


def _last_step_before(runs: Sequence[Run], first_step: int) -> int | None:
    """Return the last earlier validation of all runs that got as far. A run that lags behind is left out."""
    shared = [validated_steps(run) for run in runs if run.splits and run.last_step >= first_step]
    steps = set.intersection(*shared) if shared else set().union(*map(validated_steps, runs))
    return max((step for step in steps if step < first_step), default=None)


def _compare_all(groups: Groups, base: str, against: Mapping[str, str], metric: str) -> list[Outcome]:
    """Compare each variant with its reference and with the base, as a report does."""
    counted = count_runs(groups)
    with_reference = [(name, against.get(name, base)) for name in groups if name != base]
    with_base = [(name, base) for name, reference in with_reference if reference != base]
    splits = dict.fromkeys(split for group in groups.values() for run in group for split in run.splits)
    return [
        outcome
        for split in splits
        for pairs in (with_reference, with_base)
        for outcome in compare_pairs(pairs, split, counted, metric, ())
    ]
