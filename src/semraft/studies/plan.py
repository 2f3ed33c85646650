"""The jobs of a study, and the files that they start from."""

import os
import sys
from collections.abc import Collection, Sequence
from dataclasses import replace
from operator import attrgetter
from pathlib import Path
from typing import Any

from semraft.config import LossConfig, RunConfig, changed, load_config, to_json
from semraft.config.resumable import RESUMABLE_FIELDS, protocol_changes, settings_of
from semraft.plugins.records import require_parts
from semraft.plugins.registry import active_plugins, use_plugins
from semraft.results.analysis.initial import initial_alterations
from semraft.results.analysis.runs import load_run
from semraft.results.analysis.study_file import start_of
from semraft.results.analysis.study_runs import shared_extensions
from semraft.runs.directory import has_results
from semraft.runs.study_layout import INITIAL, START, STUDY
from semraft.storage.atomic import write_text
from semraft.studies.folder import store_study, stored_extensions
from semraft.studies.job import Job, clear_initial_scores, if_idle, is_running
from semraft.studies.precision import clear_other_precisions, with_first_precision
from semraft.studies.preflight import check_comparable, require_recorded_protocol, started_jobs
from semraft.studies.stored_study import started_runs, started_variants
from semraft.studies.study import Study
from semraft.system.notices import option
from semraft.training.records.resuming import find_latest_checkpoint


def jobs_of(study: Study, folder: Path) -> list[Job]:
    """Return all jobs of a study, ordered by seed, so that comparable runs finish early."""
    folder = folder.resolve()
    begins = jobs_of(study.start, folder / START) if study.start else []
    starts = {job.seed: job.last_checkpoint for job in begins}
    if len(begins) == 1:
        starts = dict.fromkeys(study.seeds, begins[0].last_checkpoint)
    has_safe_path = os.getcwd() not in map(os.path.abspath, sys.path)
    return [
        Job(
            study=folder,
            variant=variant,
            seed=seed,
            steps=config.optim.steps,
            start_step=config.start_step,
            start=starts[seed] if variant in study.continuing else None,
            plugins=tuple(map(str, study.plugins)),
            micro_batch=config.optim.micro_batch,
            data_root=config.data.root,
            settings=tuple((name, attrgetter(name)(config)) for name in RESUMABLE_FIELDS),
            _has_safe_path=has_safe_path,
        )
        for seed in study.seeds
        for variant, config in study.variants.items()
    ]


def resolve_plugins(study: Study) -> Study:
    """Add the active plugins to a study's plugins, under names that any process can import.

    Raises:
        ValueError: A plugin is broken, or a variant names a part that no plugin defines.
    """
    with use_plugins(study.plugins):
        for variant, config in study.used_variants.items():
            try:
                require_parts(config)
            except ValueError as error:
                raise ValueError(f"variant {variant}: {error}") from error
        start = study.start and resolve_plugins(study.start)
        return replace(study, plugins=tuple(plugin.name for plugin in active_plugins()), start=start)


def prepare(
    study: Study, folder: Path, only: Collection[str] | None = None, extensions: Sequence[int] | None = None
) -> list[Job]:
    """Write study.json and the configuration of every job, and return the requested jobs of `only`.

    Raises:
        ValueError: If a run in the folder has a different protocol.
        StudyStopped: If the runs in the folder are not comparable.
    """
    jobs = jobs_of(study, folder)
    # Without the study's own record, only the run can refuse a wrong setting before it is stored.
    unrecorded = [job for job in jobs if not (job.config.exists() and (folder / STUDY).exists())]
    require_recorded_protocol(study, unrecorded)
    store_study(folder, study, only, extensions)
    jobs = with_first_precision(study, jobs)
    clear_other_precisions(study, jobs)
    for job in jobs:
        _write_config(job, study.job_config(job.variant, job.seed))
    check_comparable(jobs, study.base)
    return select_jobs(study, jobs, study.variants if only is None else only)


def select_jobs(study: Study, jobs: Sequence[Job], only: Collection[str]) -> list[Job]:
    """Return the jobs of the variants in `only` that have a requested seed."""
    return [job for job in jobs if job.variant in only and job.seed in study.requested_seeds(job.variant)]


def _write_config(job: Job, config: RunConfig) -> None:
    """Write the file that a job starts from, unless a run of another command may be about to read it."""
    with if_idle(job) as is_idle:
        if is_idle or not job.config.exists() or _has_other_protocol(job, config):
            write_text(job.config, to_json(config))


def _has_other_protocol(job: Job, config: RunConfig) -> bool:
    return bool(protocol_changes(settings_of(load_config(job.config)), settings_of(config)))


def find_initial_jobs(study: Study, jobs: Sequence[Job]) -> list[Job]:
    """Return one job for each distinct start of these jobs, which only scores the initial weights.

    Random initial weights are not scored, and neither is a frozen flow.
    """

    def key(job: Job) -> tuple[Any, ...]:
        config = study.job_config(job.variant, job.seed)
        data = config.data
        trained = data.validate_on_train and (data.train, data.train_pairs)
        settings = settings_of(config)
        return job.start, start_of(settings), initial_alterations(settings), tuple(data.validation), trained

    tuned = [name for name, c in study.variants.items() if c.model.weights and not c.model.has_frozen_flow]
    needed = {key(job) for job in jobs if job.variant in tuned}
    all_jobs = with_first_precision(study, jobs_of(study, jobs[0].study))
    first_jobs = {key(job): job for job in reversed(all_jobs) if job.variant in tuned}
    return [_initial_job(job) for k, job in first_jobs.items() if k in needed]


def prepare_initial(study: Study, jobs: Sequence[Job]) -> list[Job]:
    """Write the configurations of `find_initial_jobs`, and return these jobs.

    Earlier scores are deleted if their variant has changed, or if no run has started, because the data may
    have changed too.
    """
    initial_jobs = find_initial_jobs(study, jobs)
    all_jobs = jobs_of(study, jobs[0].study)
    started = started_variants(jobs[0].study)
    if not started and not any(map(is_running, [*initial_jobs, *all_jobs])):
        initial = jobs[0].study / INITIAL
        for variant, seed in started_runs(initial):
            earlier = Job(study=initial, variant=variant, seed=seed, steps=0)
            with if_idle(earlier) as is_idle:
                if is_idle:
                    clear_initial_scores(earlier.run)
    for job in initial_jobs:
        initial_config = _initial_config(study.job_config(job.variant, job.seed))
        with if_idle(job) as is_idle:
            if is_idle and _is_outdated(job, initial_config, started):
                clear_initial_scores(job.run)
        _write_config(job, initial_config)
    return initial_jobs


def _initial_config(config: RunConfig) -> RunConfig:
    """Remove the settings that only training uses."""
    if config.data.classes == "native":  # It needs a loss term that trains the decoder.
        config = changed(config, data={"classes": "auto"})
    config = replace(config, altered=initial_alterations(settings_of(config)), start_step=0)
    return replace(config, loss=LossConfig(), tracker="tensorboard", when_worse="go-on")


def _initial_job(job: Job) -> Job:
    settings = dict(job.settings) | {"tracker": "tensorboard"}
    return replace(job, study=job.study / INITIAL, steps=0, settings=tuple(settings.items()))


def _is_outdated(job: Job, config: RunConfig, started: Collection[str]) -> bool:
    """Return whether the scores of initial weights lack a file, or belong to a variant that has changed."""
    if not started_jobs([job]):
        return True
    if job.variant in started or not job.config.exists():
        return False
    return _has_other_protocol(job, config)


def plan_extensions(study: Study, folder: Path, total_steps: int | None) -> list[int]:
    """Return the steps of each extension, with a new one if the stored ones add fewer than `total_steps`.

    A stored extension that no run has begun gives way to a smaller `total_steps`.

    Raises:
        ValueError: The runs cannot all be extended in the same way.
    """
    stored = stored_extensions(folder)
    if total_steps is None or total_steps == sum(stored):
        return stored
    runs = [load_run(job.run) for job in started_jobs(jobs_of(study, folder))]
    begun = max((shared_extensions(run, stored) for run in runs), default=0)
    while total_steps < sum(stored) and len(stored) > begun:
        stored.pop()
    if total_steps == sum(stored):
        return stored
    if total_steps < sum(stored):
        raise ValueError(
            f"{option('extend', total_steps)}: expected {sum(stored)} or more, because it counts all steps "
            f"that are added to the plan of {folder}"
        )
    extensions = [*stored, total_steps - sum(stored)]
    for run in runs:
        if shared_extensions(run, extensions) < min(
            len(extensions), len(run.environment.get("extensions", []))
        ):
            raise ValueError(
                f"{run.path} was extended in another way, to {run.steps} steps: move its folder away to "
                f"train it again, or omit {option('extend')}"
            )
        if has_results(run.path):
            find_latest_checkpoint(run.path)
    return extensions
