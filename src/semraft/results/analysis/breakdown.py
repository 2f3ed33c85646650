"""The broken runs of a comparison, and how the variants stood at the last validation before they broke."""

from collections.abc import Mapping, Sequence
from dataclasses import dataclass, replace
from pathlib import Path

from semraft.results.analysis.broken_runs import find_break, find_worse_validations, read_error_curves
from semraft.results.analysis.comparability import count_runs
from semraft.results.analysis.further_outcomes import compare_pairs
from semraft.results.analysis.outcome import Outcome
from semraft.results.analysis.records import BeforeBreak, BrokenRun, WorseValidation
from semraft.results.analysis.runs import Run, complete_objects
from semraft.results.analysis.steps import at_step, validated_steps
from semraft.results.analysis.variants import variants


@dataclass(frozen=True, kw_only=True, slots=True)
class Breakdown:
    """What went wrong among the finished and the unfinished runs of a comparison."""

    broken: dict[Path, BrokenRun]
    """The runs that broke, by their folder."""
    recovered: list[BrokenRun]
    worse_validations: list[WorseValidation]
    seeds: dict[str, int]
    """The number of seeds of each variant."""
    step: int | None
    """The last validation before any run broke, or None if there is no such validation or no broken run."""
    outcomes: list[Outcome]
    """The comparisons at that step."""

    def mark(self, run: Run) -> Run:
        """Return a run with its `_broken_since`, which the comparisons read."""
        if (entry := self.broken.get(run.path)) is None:
            return run
        return replace(run, _broken_since=dict.fromkeys(entry["splits"] or run.splits, entry["first_step"]))

    def before_to_json(self) -> BeforeBreak | None:
        """Return the comparisons before the break as an entry of the summary."""
        if self.step is None:
            return None
        return BeforeBreak(
            step=self.step,
            chosen_afterwards=True,
            results=[{**outcome.deciding, **outcome.to_json()} for outcome in self.outcomes],
        )


def find_breakdown(
    runs: Sequence[Run], base: str, against: Mapping[str, str], metric: str, planned_seeds: int = 0
) -> Breakdown:
    """Find the broken runs, and compare the variants before the first of them broke.

    Args:
        against: The reference of each variant that is not compared with `base`.
        planned_seeds: The number of a study's seeds, some of which may have no run yet.
    """
    complete_objects(runs, metric)
    groups = variants(runs)
    broken: dict[Path, BrokenRun] = {}
    recovered: list[BrokenRun] = []
    worse_validations: list[WorseValidation] = []
    for name, group in groups.items():
        for run in group:
            errors = read_error_curves(run)
            entry = find_break(name, run, errors)
            if entry is None:
                worse_validations += find_worse_validations(name, run, errors)
            elif entry["kind"] == "recovered":
                recovered.append(entry)
            else:
                broken[run.path] = entry
    step = _last_step_before(runs, min(entry["first_step"] for entry in broken.values())) if broken else None
    return Breakdown(
        broken=broken,
        recovered=recovered,
        worse_validations=worse_validations,
        seeds={name: max(len(group), planned_seeds) for name, group in groups.items()},
        step=step,
        outcomes=_compare_at(step, groups, base, against, metric) if step else [],
    )


def _last_step_before(runs: Sequence[Run], first_step: int) -> int | None:
    """Return the last earlier validation of all runs that got as far. A run that lags behind is left out."""
    shared = [validated_steps(run) for run in runs if run.splits and run.last_step >= first_step]
    steps = set.intersection(*shared) if shared else set().union(*map(validated_steps, runs))
    return max((step for step in steps if step < first_step), default=None)


def _compare_at(
    step: int, groups: Mapping[str, Sequence[Run]], base: str, against: Mapping[str, str], metric: str
) -> list[Outcome]:
    """Compare each variant with its reference and with the base, as the report of that step does."""
    then = {
        name: [at_step(run, step) for run in group if step in validated_steps(run)]
        for name, group in groups.items()
    }
    counted = count_runs(then)
    with_reference = [(name, against.get(name, base)) for name in groups if name != base]
    with_base = [(name, base) for name, reference in with_reference if reference != base]
    splits = dict.fromkeys(split for group in then.values() for run in group for split in run.splits)
    return [
        outcome
        for split in splits
        for pairs in (with_reference, with_base)
        for outcome in compare_pairs(pairs, split, counted, metric, ())
    ]
