"""Compare runs at earlier validations than their last one."""

from collections.abc import Iterator, Sequence
from dataclasses import replace
from itertools import chain

from semraft.results.analysis.conclusion import MIN_SEEDS
from semraft.results.analysis.joint_tests import Paired, compare_jointly
from semraft.results.analysis.records import Basis, Comparison, DecidingInterval, StepResult
from semraft.results.analysis.runs import Run, add_conditions, load_step_scores
from semraft.results.analysis.statistics import CONFIDENCE
from semraft.system.notices import option

ONLY_SEEDS: Basis = "only-seeds"
"""The basis of an interval that ignores the variation between scenes, and therefore decides nothing."""


def validated_steps(run: Run) -> set[int]:
    """Return the steps after the start at which a run was validated on all of its validation sets."""
    steps = [set(run.logged[split]) for split in run.splits]
    if run.is_foreign:  # Other code may score a test set only once.
        steps = [logged for logged in steps if len(logged) > 1] or steps
    return set.intersection(*steps) - {run.start_step} if steps else set()


def require_step(runs: Sequence[Run], step: int) -> None:
    """Raise a ValueError unless at least one of the runs was validated at this step."""
    known = sorted({run_step for run in runs for run_step in validated_steps(run)})
    if step not in known:
        who = f"{runs[0].name} was not" if len(runs) == 1 else "no run was"
        remedy = f"choose from {', '.join(map(str, known))}" if known else "wait for the first validation"
        raise ValueError(f"{option('step', step)}: {who} validated after this training step; {remedy}")


def at_step(run: Run, step: int) -> Run:
    """Return a run whose result is its validation at `step`. Its curves stay complete.

    The images are dropped, because they belong to the last validation. Runs of releases before 0.6.0 have no
    scores per pair for their earlier validations.
    """
    require_step([run], step)
    if lacking := {split for split in run.splits if step not in run.logged[split]}:
        run = replace(
            run, logged={it: run.logged[it] for it in run.logged if it not in lacking}, _whole=run.whole
        )
    is_last = all(run.final(split)[0] == step for split in run.splits)
    if is_last and step == run.steps:
        return run
    kept = load_step_scores(run, step)
    if is_last and not kept:
        return run
    per_sample, scenes = kept or ({}, {})
    logged = dict(run.logged)
    for split in run.splits:
        metrics = dict(logged[split][step])
        add_conditions(per_sample, split, metrics)
        logged[split] = logged[split] | {step: metrics}
    return replace(run, logged=logged, per_sample=per_sample, scenes=scenes, pair_files={}, result_step=step)


def compare_each_step(paired: Paired, splits: Sequence[str], metric: str) -> Iterator[StepResult]:
    """Yield each variant's outcome at every step that all its seeds have reached.

    Each step is tested like the last one, without a correction for the number of steps.
    """
    runs = {run.path: run for pairs in paired.values() for pair in pairs for run in pair}
    validated = {path: validated_steps(run) for path, run in runs.items()}
    for step in sorted(set(chain(*validated.values()))):
        runs_at_step = {path: at_step(run, step) for path, run in runs.items() if step in validated[path]}
        complete = {
            names: [(runs_at_step[run.path], runs_at_step[other.path]) for run, other in pairs]
            for names, pairs in paired.items()
            if all(run.path in runs_at_step for run in chain(*pairs))
        }
        for split in splits:
            for test in compare_jointly(complete, split, metric):
                yield {**test, "step": step, "interval": test["interval"] or _over_only_seeds(test)}


def _over_only_seeds(entry: Comparison) -> DecidingInterval | None:
    if entry["seeds"] < MIN_SEEDS or entry["low"] is None or entry["high"] is None:
        return None
    return {"low": entry["low"], "high": entry["high"], "confidence": CONFIDENCE, "basis": ONLY_SEEDS}
