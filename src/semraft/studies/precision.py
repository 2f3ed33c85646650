"""The precision of a study's runs. `auto` depends on the device, but comparable runs must agree on it."""

from collections.abc import Sequence
from contextlib import suppress
from dataclasses import replace

from semraft.config import load_config
from semraft.runs.directory import CONFIG, has_results
from semraft.storage.records import DamagedFile
from semraft.studies.job import Job, clear_empty_run, if_idle, is_running
from semraft.studies.study import Study


def fixes_precision(job: Job) -> bool:
    """Return whether a run must keep its precision. One that ended before its first checkpoint need not."""
    return is_running(job) or has_results(job.run)


def with_first_precision(study: Study, jobs: Sequence[Job]) -> list[Job]:
    """Give the jobs with the precision `auto` the value that one of them has fixed."""
    automatic = [job for job in jobs if study.variants[job.variant].precision == "auto"]
    fixed_precisions = (
        recorded_precision
        for job in automatic
        if (recorded_precision := _recorded_precision(job)) and fixes_precision(job)
    )
    precision = next(fixed_precisions, "")
    return [replace(job, precision=precision) if job in automatic else job for job in jobs]


def clear_other_precisions(study: Study, jobs: Sequence[Job]) -> None:
    """Clear the runs without results whose precision the study may not use, because they would conflict."""
    for job in jobs:
        if _recorded_precision(job) not in ("", job.precision or study.variants[job.variant].precision):
            with if_idle(job) as is_idle:
                if is_idle:
                    clear_empty_run(job.run)


def _recorded_precision(job: Job) -> str:
    # Another command may be starting the run again. A corrupt file fails only its own run, which reports it.
    with suppress(FileNotFoundError, DamagedFile):
        if (job.run / CONFIG).exists():
            return load_config(job.run / CONFIG).precision
    return ""
