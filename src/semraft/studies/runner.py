"""Run the unfinished jobs of a study and monitor their progress.

The state of a study is derived only from its run directories, so it can be resumed after any interruption.
"""

import shutil
import sys
from collections.abc import Collection, Sequence
from concurrent.futures import FIRST_COMPLETED, Future, wait
from dataclasses import replace
from functools import partial
from pathlib import Path
from typing import Any

from tqdm import tqdm

from semraft.analysis.initial import NAME
from semraft.analysis.study_file import INITIAL, RUNS, STUDY, read_study, selected_variants, start_of
from semraft.analysis.summary import SUMMARY
from semraft.config import LossConfig, RunConfig, to_json
from semraft.engine.local import local_engine, share_cores, visible_gpus
from semraft.engine.ray_cluster import ray_engine
from semraft.engine.tasks import Engine
from semraft.notices import option, warn
from semraft.plugins.records import describe_changes, recorded_plugins, require_parts
from semraft.plugins.registry import active_plugins, use_plugins
from semraft.report.report import write_report
from semraft.runs.directory import write_text
from semraft.runs.scores import error_text, read_scores
from semraft.storage.records import DamagedFile
from semraft.studies.job import Job, complaint, is_done, is_running, last_step
from semraft.studies.preflight import check_comparable, started_jobs
from semraft.studies.study import JOBS, START, Study, settings_of, settle, started_variants
from semraft.system import linux_needed
from semraft.system.limits import usable_cores

WATCH_S = 1.0
SLURM_LAUNCHERS = ("srun", "salloc", "sbatch")
WORKERS_ON_RAY = 4
"""Data loader workers to reserve cores for when `data.workers` is `auto` and a job may use a GPU. A worker
loads about 10 VIPER samples per second, and a GPU consumes about 25."""


def jobs_of(study: Study, folder: Path) -> list[Job]:
    """Return all jobs of a study, ordered by seed, so that comparable runs finish early."""
    folder = folder.resolve()
    begins = jobs_of(study.start, folder / START) if study.start else []
    starts = {job.seed: job.last_checkpoint for job in begins}
    if len(begins) == 1:
        starts = dict.fromkeys(study.seeds, begins[0].last_checkpoint)
    return [
        Job(
            study=folder,
            variant=variant,
            seed=seed,
            steps=config.optim.steps,
            start=starts[seed] if variant in study.continuing else None,
            plugins=tuple(map(str, study.plugins)),
            micro_batch=config.optim.micro_batch,
            data_root=config.data.root,
        )
        for seed in study.seeds
        for variant, config in study.variants.items()
    ]


def resolve_plugins(study: Study, folder: Path) -> Study:
    """Add the active plugins to a study's plugins, under names that any process can import.

    A warning is printed for each plugin that has changed since a run in `folder` started.

    Raises:
        ValueError: A plugin is broken, or a variant names a part that no plugin defines.
    """
    with use_plugins(study.plugins):
        for variant, config in study.variants.items():
            try:
                require_parts(config)
            except ValueError as error:
                raise ValueError(f"variant {variant}: {error}") from error
        changes = {
            change
            for job in jobs_of(study, folder)
            for change in describe_changes(study.variants[job.variant], recorded_plugins(job.run))
        }
        for change in sorted(changes):
            warn(change)
        start = study.start and resolve_plugins(study.start, folder / START)
        return replace(study, plugins=tuple(plugin.name for plugin in active_plugins()), start=start)


def prepare(study: Study, folder: Path, only: Collection[str] | None = None) -> list[Job]:
    """Write study.json and the configuration of every job, and return the jobs of the variants in `only`.

    Raises:
        ValueError: If a run in the folder has a different protocol.
        StudyStopped: If the runs in the folder are not comparable.
    """
    settle(folder, study, only)
    jobs = jobs_of(study, folder)
    (folder / JOBS).mkdir(exist_ok=True)
    for job in jobs:
        write_text(job.config, to_json(study.job_config(job.variant, job.seed)))
    check_comparable(jobs, study.base)
    return [job for job in jobs if only is None or job.variant in only]


def prepare_initial(study: Study, jobs: Sequence[Job]) -> list[Job]:
    """Return one job for each distinct start of these jobs, which only scores the initial weights.

    Random initial weights are not scored, and neither is a frozen flow. Until a run has started, the settings
    may still change, so earlier scores are deleted.
    """

    def key(job: Job) -> tuple[Any, ...]:
        config = study.variants[job.variant]
        data = config.data
        trained = data.validate_on_train and (data.train, data.train_pairs)
        return job.start, start_of(settings_of(config)), data.validation, trained

    tuned = [name for name, c in study.variants.items() if c.model.weights and not c.model.has_frozen_flow]
    needed = {key(job) for job in jobs if job.variant in tuned}
    first = {key(job): job for job in reversed(jobs_of(study, jobs[0].study)) if job.variant in tuned}
    found = [replace(job, study=job.study / INITIAL, steps=0) for k, job in first.items() if k in needed]
    if not started_variants(jobs[0].study) and not any(map(is_running, found)):
        shutil.rmtree(jobs[0].study / INITIAL / RUNS, ignore_errors=True)
    for job in found:
        config = study.job_config(job.variant, job.seed)
        plain = replace(config, loss=LossConfig(), altered=(), tracker="tensorboard", when_worse="go-on")
        job.config.parent.mkdir(parents=True, exist_ok=True)
        write_text(job.config, to_json(plain))
    return found


def run_jobs(jobs: Sequence[Job], base: str, engine: Engine) -> dict[str, str]:
    """Run the unfinished jobs, and return the error message of each failed job by its name.

    Raises:
        ValueError, StudyStopped: If `check_comparable` rejects a run that has just started. All jobs are
            stopped.
        KeyboardInterrupt: If the study was asked to stop.
    """
    missing = [job for job in jobs if not is_done(job)]
    if not missing:
        return {}
    with engine() as submit:
        futures = {submit(job): job for job in missing}
        _watch(jobs, futures, base)
    failed = {job: why for future, job in futures.items() if (why := _failure(future, job))}
    return {job.name if job.steps else f"{INITIAL}/{job.name}": why for job, why in failed.items()}


def _finished_line(job: Job, has_failed: bool) -> str:
    """Describe a job that has ended, with the main scores of its last validation."""
    scores = [] if has_failed else read_scores(job.run).get(job.steps, [])
    texts = [f"{score.split} {error_text(score.metric, score.error)}" for score in scores]
    return ", ".join([f"{job.name if job.steps else NAME}: {'failed' if has_failed else 'done'}", *texts])


def _failure(future: Future[int], job: Job) -> str:
    if error := future.exception():
        return f"{type(error).__name__}: {error}"
    return complaint(job) if future.result() else ""


def _watch(jobs: Sequence[Job], futures: dict[Future[int], Job], base: str) -> None:
    """Show a progress bar and a line for each job that ends, and check each run as soon as it has started."""
    checked, going, jobs = 0, set(futures), [job for job in jobs if job.steps]
    steps = sum(job.steps for job in jobs)
    with tqdm(total=steps, initial=sum(map(last_step, jobs)), unit="step", desc="study") as bar:
        while going:
            ended, going = wait(going, WATCH_S, FIRST_COMPLETED)
            if (count := len(started_jobs(jobs))) > checked or not going:
                checked = count
                check_comparable(jobs, base)
            failed = sum(f.done() and bool(job.steps and _failure(f, job)) for f, job in futures.items())
            text = f"{sum(map(is_done, jobs))} of {len(jobs)} runs done"
            for future in filter(ended.__contains__, futures):
                job = futures[future]
                tqdm.write(f"{_finished_line(job, bool(_failure(future, job)))} ({text})")
                sys.stdout.flush()  # A pipe or a log file would otherwise show the line at the end.
            bar.set_postfix_str(f"{text}, {failed} failed" if failed else text, refresh=False)
            bar.update(sum(map(last_step, jobs)) - bar.n)
            if sys.stderr.isatty() or not going:  # In a log file, do not redraw only to update the clock.
                bar.refresh()


def engine(study: Study, *, jobs: int | None, ray: str, launcher: Sequence[str]) -> Engine:
    """Choose where the jobs of a study run: on this machine, or on the Ray cluster at the address `ray`.

    By default this machine runs one job per GPU or, without GPUs, as many jobs as it has cores for. The
    number depends only on the study and the machine, not on how many jobs remain, because the number of
    threads affects rounding. With a launcher, the launcher assigns the resources.

    Raises:
        ValueError: If `jobs` is less than 1, or `ray` is combined with `jobs` or `launcher`.
    """
    if jobs is not None and jobs < 1:
        raise ValueError(f"{option('jobs')} is {jobs}: expected 1 or more")
    if launcher and Path(launcher[0]).stem in SLURM_LAUNCHERS and (reason := linux_needed("SLURM")):
        raise ValueError(f"{reason}: omit {option('launcher')} to train on this machine")
    configs = study.variants.values()
    gpus = [] if launcher or all(config.device == "cpu" for config in configs) else visible_gpus()
    processes = 1 + max(_workers(config, bool(ray)) for config in configs)
    if ray:
        if launcher or jobs:
            raise ValueError(
                f"{option('ray')} schedules the runs itself: remove {option('launcher')} and {option('jobs')}"
            )
        return partial(ray_engine, ray, cores=processes, gpu=any(c.device != "cpu" for c in configs))
    cores = usable_cores()
    carried = 1 if launcher else len(gpus) or max(1, cores // processes)
    jobs = jobs or min(len(study.variants) * len(study.seeds), carried)
    threads = {} if launcher else share_cores(cores, jobs)
    return partial(local_engine, jobs, gpus, threads, launcher)


def _workers(config: RunConfig, on_ray: bool) -> int:
    """Return the number of loader workers to reserve cores for. Locally, `auto` adapts to the free cores."""
    if config.data.workers != "auto":
        return config.data.workers
    return WORKERS_ON_RAY if on_ray and config.device != "cpu" else 0


def report(folder: Path, study: Study) -> str:
    """Write summary.json and report.html for the finished runs, and return the text to print."""
    references = {study.base, *study.against.values()}
    if not any(job.variant in references and is_done(job) for job in jobs_of(study, folder)):
        return f"no report yet: no run of the base variant {study.base} has finished"
    page = folder.resolve() / "report.html"
    return f"{write_report([folder], page)}\nsummary: {page.with_name(SUMMARY)}\nreport: {page}"


def states(folder: Path) -> dict[str, dict[str, Any]]:
    """Return the status of each run of a study, by run name.

    Each entry has `state`, `step`, `steps` and, for a failed run, its error message in `said`. The states are
    `done`, `running`, `extended`, `failed`, `stopped` and `missing`.

    Raises:
        ValueError: If the folder does not contain a study.
    """
    found, rows = read_study(folder), {}
    for seed in found["seeds"]:
        for variant in selected_variants(found):
            steps = (found["protocol"] | found["differences"].get(variant, {})).get("optim.steps")
            if steps is None:
                raise DamagedFile(folder / STUDY, f"has no optim.steps of {variant}")
            job = Job(study=folder.resolve(), variant=variant, seed=seed, steps=steps)
            state = _state(job)
            step = steps if state == "done" else last_step(job)
            said = complaint(job) if state == "failed" else ""
            rows[job.name] = {"state": state, "step": step, "steps": steps, "said": said}
    return rows


def _state(job: Job) -> str:
    if is_done(job):
        return "done"
    if is_running(job):
        return "running"
    if last_step(job) > job.steps:
        return "extended"
    if not job.log.exists():  # The first release kept its logs in another folder.
        return "stopped" if job.last_checkpoint.exists() else "missing"
    said = complaint(job)
    return "failed" if said.startswith("semraft train:") and "stopped after step" not in said else "stopped"
