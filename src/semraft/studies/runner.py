"""Run a study: check it, train its start and its unfinished runs, and write its report.

What remains to do is derived only from the run directories, so a study can be resumed after any interruption.
"""

import fnmatch
from collections.abc import Sequence
from dataclasses import dataclass, replace
from itertools import accumulate
from pathlib import Path

from semraft.config import RunConfig
from semraft.engine.tasks import Engine
from semraft.notices import inform, option, warn
from semraft.results.analysis.summary import SUMMARY
from semraft.results.report.report import write_report
from semraft.runs.directory import CONFIG, ENVIRONMENT, has_results
from semraft.studies.folder import require_same_study
from semraft.studies.hardware import engine
from semraft.studies.job import Job, is_done
from semraft.studies.lock import lock_study
from semraft.studies.plan import jobs_of, plan_extensions, prepare, prepare_initial
from semraft.studies.progress import run_jobs
from semraft.studies.study import JOBS, START, Study, override
from semraft.training.resuming import restore_last_checkpoint


@dataclass(frozen=True, kw_only=True, slots=True)
class Execution:
    """How a study is run. The options of `semraft study run` describe the fields."""

    only: Sequence[str] = ()
    jobs: int | None = None
    ray: str = ""
    launcher: Sequence[str] = ()
    first_seed: bool = False
    extend: int | None = None
    details: bool = False


def run_study(study: Study, folder: Path, execution: Execution, is_start: bool = False) -> dict[str, str]:
    """Run a study and any study that it starts from, and return the error message of each failed run."""
    study = override(study, _with_architecture)
    variants = _select_variants(study, execution.only)
    require_same_study(folder, study)
    extensions = plan_extensions(study, folder, execution.extend)
    unfinished = [
        job
        for job in jobs_of(study, folder)
        if job.variant in variants and not is_done(replace(job, steps=job.steps + sum(extensions)))
    ]
    needs_start = not variants.isdisjoint(study.continuing)
    if unfinished:  # Check first, because the start and the base may train for days.
        from semraft.studies.data_checks import check_data, require_roots  # It imports torch.

        for job in unfinished if needs_start else ():
            require_roots(job.variant, study.variants[job.variant].data)
        check_data(study, folder, unfinished)
    with lock_study(folder, variants):
        jobs = prepare(study, folder, variants, extensions)
        if study.start and needs_start:
            of_start = replace(execution, only=["*"], extend=None)
            if failed := run_study(study.start, folder / START, of_start, is_start=True):
                return failed
        else:
            _store_starts(study, folder)
        jobs = [*prepare_initial(study, jobs), *jobs]
        _check_kept_files(jobs)
        chosen = engine(study, jobs=execution.jobs, ray=execution.ray, launcher=execution.launcher)
        inform(f"Study {study.name}: {study.question or study.about}")
        first = [job for job in jobs if job.seed == study.seeds[0]]
        for part in (first, jobs) if execution.first_seed else (jobs,):
            failed = _run_with_extensions(part, extensions, study.base, chosen)
            text = report(folder, study, execution.details)
            # A start shows only the path of its report, so that the command prints one answer.
            print(text.rpartition("\n")[2] if is_start else text)
    for name, why in failed.items():
        print(f"! {name} failed: {why} ({(folder / name).parent / JOBS / Path(name).name}.log)")
    return failed


def _select_variants(study: Study, patterns: Sequence[str]) -> set[str]:
    """Return the variants that match a pattern, or without patterns all that are not optional."""
    if not patterns:
        return set(study.variants) - set(study.optional)
    selected = set()
    for pattern in patterns:
        if not (matches := fnmatch.filter(study.variants, pattern)):
            raise ValueError(f"{option('only', pattern)}: the variants are {', '.join(study.variants)}")
        selected.update(matches)
    return selected


def _with_architecture(config: RunConfig) -> RunConfig:
    """Resolve the architecture from the weights. This also downloads and validates them once for all runs."""
    if config.model.arch != "auto" or config.model.weights == START:
        return config
    from semraft.models.weights import resolve_arch

    return replace(config, model=resolve_arch(config.model))


def _store_starts(study: Study, folder: Path) -> None:
    """Write the settings of a study's starts without running them, so that the stored study is complete."""
    if study.start:
        prepare(study.start, folder / START, ())
        _store_starts(study.start, folder / START)


def _check_kept_files(jobs: Sequence[Job]) -> None:
    """Restore the weights that a new run starts from, and name the runs that lack a file of the report."""
    for job in jobs:
        if has_results(job.run):
            for name in (CONFIG, ENVIRONMENT):
                if not (job.run / name).exists():
                    warn(
                        f"{job.run} has no {name}, so the report leaves it out: restore that file, or move "
                        "the folder away to train the run again"
                    )
        elif job.start and has_results(job.start.parents[1]):
            restore_last_checkpoint(job.start.parents[1])


def _run_with_extensions(
    jobs: Sequence[Job], extensions: Sequence[int], base: str, chosen: Engine
) -> dict[str, str]:
    """Train the planned steps and then each extension, so that an added run takes the path of the others."""
    failed = run_jobs(jobs, base, chosen)
    for added in accumulate(extensions):
        longer = [
            replace(job, steps=job.steps + added) for job in jobs if job.steps and job.name not in failed
        ]
        failed |= run_jobs(longer, base, chosen)
    return failed


def report(folder: Path, study: Study, details: bool = True) -> str:
    """Write summary.json and report.html for the finished runs, and return the text to print."""
    references = {study.base, *study.against.values()}
    if not any(job.variant in references and is_done(job) for job in jobs_of(study, folder)):
        return f"no report yet: no run of the base variant {study.base} has finished"
    page = folder.resolve() / "report.html"
    return (
        f"{write_report([folder], page, details=details)}\nsummary: {page.with_name(SUMMARY)}\nreport: {page}"
    )
