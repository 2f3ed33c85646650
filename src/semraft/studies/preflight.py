"""Checks that the runs of a study are comparable: same protocol, same data, and seeds that really differ.

The checks run as soon as a run has started, so a fault is found within minutes instead of after days.
"""

from collections.abc import Mapping, Sequence
from contextlib import suppress
from dataclasses import replace
from itertools import combinations
from pathlib import Path
from typing import Any

from semraft.config import load_config
from semraft.config.resumable import settings_of
from semraft.results.analysis.comparability import (
    find_duplicate_seeds,
    find_unpaired_runs,
    require_settings,
    without_fingerprints,
)
from semraft.results.analysis.earlier_run import schedule_before
from semraft.results.analysis.inputs import data_differences, describe_versions, with_study_weights
from semraft.results.analysis.runs import Run, load_without_pairs
from semraft.results.analysis.study_file import WITHIN_STUDY
from semraft.runs.directory import CONFIG, ENVIRONMENT
from semraft.studies.inputs import InputsChanged
from semraft.studies.job import Job
from semraft.studies.study import Study
from semraft.system.notices import option

SETTLED = ("precision", "model.batch_norm")
"""The fields whose value `auto` is resolved by each run, depending on its machine and weights."""


class StudyStopped(RuntimeError):
    """Raised when runs of a study are not comparable. The message names the runs and the reason."""


def started_jobs(jobs: Sequence[Job]) -> list[Job]:
    """Return the jobs whose runs have recorded how they started."""
    return [job for job in jobs if (job.run / ENVIRONMENT).exists() and (job.run / CONFIG).exists()]


def require_recorded_protocol(study: Study, jobs: Sequence[Job]) -> None:
    """Raise a ValueError if a run has recorded other settings than its variant has."""
    for job in started_jobs(jobs):
        _same_protocol(job, load_without_pairs(job.run), settings_of(study.job_config(job.variant, job.seed)))


def find_versions(jobs: Sequence[Job]) -> dict[str, str]:
    """Return the result of `describe_versions` for the runs that have started."""
    with suppress(OSError, ValueError):  # `check_comparable` reports it.
        return describe_versions(
            [with_study_weights(load_without_pairs(job.run)) for job in started_jobs(jobs)]
        )
    return {}


def check_comparable(jobs: Sequence[Job], base: str) -> None:
    """Check that the runs that have started are comparable.

    Raises:
        ValueError: If a run has a different protocol or different data, or has recorded no fingerprints.
        StudyStopped: If two seeds produced the same run, or variants with the same seed differ in their
            initial weights or batches.
    """
    while True:
        started = started_jobs(jobs)
        try:
            return _compare(started, base)
        except OSError, ValueError:
            # A run that starts again loses its records, possibly while they are read.
            if started_jobs(started) == started:
                raise


def _compare(started: Sequence[Job], base: str) -> None:
    runs = {job: with_study_weights(load_without_pairs(job.run)) for job in started}
    wanted = {job: settings_of(load_config(job.config)) for job in runs}
    for job, run in runs.items():
        _same_protocol(job, run, wanted[job])
    for field in SETTLED:
        _require_same_choice(field, [run for job, run in runs.items() if wanted[job][field] == "auto"])
    if bare := without_fingerprints(list(runs.values())):
        raise ValueError(
            f"{', '.join(bare)}: no fingerprints in {ENVIRONMENT}; remove these runs to repeat them"
        )
    for run in runs.values():
        if not {"train", "validation"} <= run.environment.get("data", {}).keys():
            raise ValueError(
                f"{run.path / ENVIRONMENT} does not describe the run's data: restore that file, or move the "
                "run's folder away to train it again"
            )
    for mismatch in data_differences(list(runs.values())):
        raise InputsChanged(
            f"{mismatch}: give all variants the same data settings and choose another {option('out')}, or "
            "restore the dataset's files and remove the run that started without them"
        )
    groups: dict[str, list[Run]] = {}
    for job, run in runs.items():
        groups.setdefault(job.variant, []).append(run)
    for duplicate in find_duplicate_seeds(groups):
        raise StudyStopped(
            f"{duplicate.variant}: seeds {duplicate.of} and {duplicate.seed} have the same "
            f"{' and '.join(duplicate.same)}: duplicate runs cannot count as different seeds"
        )
    for name in [base, *groups]:
        for unpaired in find_unpaired_runs(groups, {other: name for other in groups if other != name}):
            raise StudyStopped(
                f"seed {unpaired.seed}: {unpaired.variant} and {name} differ in their "
                f"{' and '.join(unpaired.differs)}, although they have the same seed"
            )


def _require_same_choice(field: str, runs: Sequence[Run]) -> None:
    """Raise a ValueError if `auto` has different values in two runs, without a reason in the variants."""

    def reasons(run: Run) -> tuple[Any, ...]:
        if field == "model.batch_norm":
            return bool(run.config["model.weights"]), run.config["model.freeze"]
        return ()

    for first, second in combinations(runs, 2):
        if first.config[field] != second.config[field] and reasons(first) == reasons(second):
            raise ValueError(
                f"`{field}` differs between runs ({first.name} with {first.config[field]}, {second.name} "
                f"with {second.config[field]}): set it for the study and choose another {option('out')}"
            )


def _same_protocol(job: Job, run: Run, wanted: Mapping[str, Any]) -> None:
    settings = settings_of(load_config(job.run / CONFIG)) | schedule_before(run, 0)
    settings["model.weights"] = with_study_weights(run).config.get("model.weights", "")
    # Compare only the end of the path to the start's checkpoint, because the study may have been moved.
    has_same_start = (
        job.start and job.start.parts[-WITHIN_STUDY:] == Path(settings["model.weights"]).parts[-WITHIN_STUDY:]
    )
    if has_same_start:
        settings["model.weights"] = wanted["model.weights"]
    require_settings(replace(run, config=settings), wanted)
