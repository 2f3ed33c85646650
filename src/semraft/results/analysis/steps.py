"""Select an earlier validation of a run than its last one."""

from collections.abc import Sequence
from dataclasses import replace

from semraft.results.analysis.runs import Run, add_conditions, load_step_scores
from semraft.system.notices import option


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
