"""The runs that a command will train, resume and reuse."""

from collections.abc import Collection, Iterator, Sequence
from dataclasses import dataclass, replace
from pathlib import Path

from semraft.config import changed
from semraft.runs.directory import has_results
from semraft.runs.study_layout import START
from semraft.studies.job import Job, is_done, last_step
from semraft.studies.plan import jobs_of, select_jobs
from semraft.studies.study import Study


@dataclass(frozen=True, kw_only=True, slots=True)
class Stage:
    """The work on a study or on one of its starts. Each job has the step at which it will end."""

    study: Study
    folder: Path
    pending: list[Job]
    """The requested runs that are unfinished, in the order in which they are trained."""
    resumed: dict[Job, int]
    """The last logged step of each pending run that has a checkpoint."""
    reused: list[Job]
    """The finished runs, which are all reported, even if the command does not select them."""


def find_stages(
    study: Study,
    folder: Path,
    variants: Collection[str],
    added_steps: int = 0,
    stop_after: int | None = None,
    outdated: Collection[Path] = (),
) -> list[Stage]:
    """Return the stages of a command in their order. It only reads the folder.

    Args:
        outdated: The runs that the command will set aside.
    """
    leaving = {run.resolve() for run in outdated}
    jobs = [replace(job, steps=stop_after or job.steps + added_steps) for job in jobs_of(study, folder)]
    kept = [job for job in jobs if job.run.resolve() not in leaving and has_results(job.run)]
    reused = [job for job in kept if is_done(job)]
    pending = [job for job in select_jobs(study, jobs, variants) if job not in reused]
    stage = Stage(
        study=study,
        folder=folder,
        pending=pending,
        resumed={job: last_step(job) for job in pending if job in kept},
        reused=reused,
    )
    if study.start is None or set(variants).isdisjoint(study.continuing):
        return [stage]
    return [*find_stages(study.start, folder / START, study.start.variants, outdated=outdated), stage]


def describe_plan(stages: Sequence[Stage]) -> Iterator[str]:
    """Yield the number of runs of each kind, their names, and how the unfinished ones start."""
    folder = stages[-1].folder.resolve()

    def name(job: Job) -> str:
        return (job.study / job.name).relative_to(folder).as_posix()

    trained = [name(job) for stage in stages for job in stage.pending if job not in stage.resumed]
    resumed = [
        f"{name(job)} (step {step} of {job.steps})" for stage in stages for job, step in stage.resumed.items()
    ]
    reused = [name(job) for stage in stages for job in stage.reused]
    runs = "run" if len(trained) == 1 else "runs"
    yield f"Plan: train {len(trained)} {runs}, resume {len(resumed)} and reuse {len(reused)}."
    for verb, names in (("train", trained), ("resume", resumed), ("reuse", reused)):
        if names:
            yield f"  {verb}: {', '.join(names)}"
    by_start: dict[str, list[str]] = {}
    for stage in stages:
        for job in stage.pending:
            by_start.setdefault(_describe_job(stage, job), []).append(name(job))
    for text, names in by_start.items():
        yield f"  {', '.join(names) if len(by_start) > 1 else 'each run'}: {text}"


def _describe_job(stage: Stage, job: Job) -> str:
    from semraft.training.checks.start_plan import describe_start  # It imports torch.

    config = stage.study.job_config(job.variant, job.seed)
    if job.start:
        file = stage.folder / job.start.relative_to(job.study)
        config = changed(config, model={"weights": str(file), "arch": stage.study.arch_of(job.variant)})
    added_steps = job.steps - config.optim.steps
    return describe_start(config, job.steps) + (f", then {added_steps} more steps" if added_steps > 0 else "")
