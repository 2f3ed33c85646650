"""Train the repetitions of `semraft diagnose --experiments` as the jobs of a queue.

A repetition is a run directory of its own, which resumes from a copy of the failed run's checkpoint. It drops
a term or lowers the rate as a rollback does, and keeps the schedule of the whole run.
"""

import os
import shutil
from collections.abc import Iterator, Mapping, Sequence
from contextlib import ExitStack, suppress
from dataclasses import asdict, replace
from pathlib import Path
from typing import Any

import torch

from semraft.config import RunConfig, changed, to_json
from semraft.config.resumable import with_settings
from semraft.plugins.records import recorded_plugins, require_parts
from semraft.plugins.registry import active_plugins
from semraft.results.diagnosis.changes import Change
from semraft.results.diagnosis.diagnose import Diagnosis, diagnose
from semraft.results.diagnosis.experiments import read_experiments
from semraft.results.diagnosis.rollback import Rollback, apply_rollbacks, read_rollbacks
from semraft.results.diagnosis.stretch import START, Stretch
from semraft.results.diagnosis.upsampling_checks import UNSCALED_MASK
from semraft.runs.directory import CONFIG, ENVIRONMENT, ROLLBACKS
from semraft.runs.evidence import DIVERGENCE
from semraft.runs.outcome import BROKEN
from semraft.runs.study_layout import study_of
from semraft.runs.times import format_total, read_times
from semraft.storage.atomic import append_line, atomic_write, write_text
from semraft.storage.paths import absolute_path
from semraft.storage.records import DamagedFile
from semraft.studies.hardware import engine, require_hardware, require_valid_options
from semraft.studies.job import Job, last_step
from semraft.studies.job_queue import JobQueue
from semraft.studies.lock import lock_study
from semraft.studies.plan import jobs_of
from semraft.studies.progress import WATCH_S
from semraft.studies.study import Study
from semraft.system.engine.bytecode import cache_bytecode
from semraft.system.engine.tasks import Submit
from semraft.system.files import link_file, remove_file
from semraft.system.notices import inform, warn
from semraft.system.progress_bar import ProgressBar
from semraft.training.state import load_checkpoint


class FailedRun:
    """A run with a failure to repeat, and the jobs that this command has made for it."""

    def __init__(self, diagnosis: Diagnosis, settings: Mapping[str, Any]) -> None:
        assert diagnosis.experiments is not None
        self.run = diagnosis.run
        self.record = diagnosis.record
        self.stretch: Stretch = diagnosis.experiments.stretch
        self.config = changed(
            with_settings(diagnosis.record.config, settings),
            output="",
            when_worse="go-on",
            validate_start=True,
            tracker="tensorboard",
            saved_pairs=0,
        )
        self.tried: set[str] = set()

    def pending(self) -> Sequence[Change]:
        """Return the changes whose results are missing."""
        return read_experiments(self.run, self.record, self.stretch).pending

    def as_study(self, runs: int = 1) -> Study:
        """Describe the repetitions as a study, from which the jobs and their hardware follow."""
        return Study(
            name="experiments",
            about="",
            variants={"run": self.config},
            base="run",
            seeds=tuple(range(runs)),
            plugins=[plugin.name for plugin in active_plugins()],
        )

    def describe_cost(self) -> str:
        """State the steps that remain, and their time at the run's own speed."""
        start, end = self.stretch.start, self.stretch.end
        count = len(self.pending())
        steps = sum(end - max(start, last_step(self._job_of(change))) for change in self.pending())
        text = f"{self.run}: repeating steps {start + 1} to {end} in {count} runs takes {steps} steps"
        if (times := read_times(self.run)) and self.record.last_step:
            seconds = sum(times["seconds"].values()) * steps / self.record.last_step
            text += f", or about {format_total({'all': seconds})} of one device"
        return f"{text}. If no change cures the run, a few more runs follow."

    def make_jobs(self) -> Iterator[Job]:
        """Prepare the pending repetitions that this command has not tried yet."""
        for change in self.pending():
            if change.name not in self.tried:
                self.tried.add(change.name)
                job = self._job_of(change)
                if not job.config.exists():
                    self._prepare(job, change)
                yield job

    def _job_of(self, change: Change) -> Job:
        (job,) = jobs_of(self.as_study(), self.stretch.folder)
        return replace(
            job, variant=change.name, seed=self.config.seed, steps=self.stretch.end, is_partial=True
        )

    def _prepare(self, job: Job, change: Change) -> None:
        """Write the files of a repetition. The job's configuration comes last, and marks them as complete."""
        config = changed(self.config, **change.settings)
        start = self.stretch.start
        remedy = Rollback(
            step=start,
            seen_at=self.stretch.end,
            first_step=start + 1,
            cause=DIVERGENCE,
            evidence="experiment",
        )
        rollbacks = [*read_rollbacks(self.run), *(replace(remedy, dropped=term) for term in change.dropped)]
        if change.rate_frac != 1:
            rollbacks.append(replace(remedy, rate_frac=change.rate_frac))
        # This alteration has already changed the weights in the checkpoint of step 0.
        needs_other_weights = not start and UNSCALED_MASK in set(self.config.altered) - set(config.altered)
        if self.stretch.checkpoint is None or needs_other_weights:
            config = apply_rollbacks(config, rollbacks)
        else:
            self._copy_start(self.stretch.checkpoint, job, config, rollbacks)
        job.config.parent.mkdir(parents=True, exist_ok=True)
        write_text(job.config, to_json(config))

    def _copy_start(self, checkpoint: Path, job: Job, config: RunConfig, rollbacks: list[Rollback]) -> None:
        start = self.stretch.folder / START
        job.last_checkpoint.parent.mkdir(parents=True, exist_ok=True)
        if not start.exists():
            # The partial sums of the logs have one value per iteration, and a change may vary their number.
            saved = {**load_checkpoint(checkpoint), "window": {}, "pulses": []}
            with atomic_write(start) as file:
                torch.save(saved, file)
        link_file(start, job.last_checkpoint)
        shutil.copyfile(self.run / ENVIRONMENT, job.run / ENVIRONMENT)
        remove_file(job.run / ROLLBACKS)
        for rollback in rollbacks:
            append_line(job.run / ROLLBACKS, asdict(rollback))
        write_text(job.run / CONFIG, to_json(config))


def choose_runs(runs: Sequence[Path]) -> list[Diagnosis]:
    """Return the runs that have failed. Of a study's variant, return only one."""
    failed: dict[object, list[Diagnosis]] = {}
    for run in runs:
        with suppress(DamagedFile):  # The diagnosis that follows the experiments reports the file.
            if (diagnosis := diagnose(run)).experiments:
                variant = (
                    (study, absolute_path(run).name.rpartition("-seed")[0])
                    if (study := study_of(run))
                    else run
                )
                failed.setdefault(variant, []).append(diagnosis)

    def effort(diagnosis: Diagnosis) -> tuple[bool, bool, int]:
        assert diagnosis.experiments is not None
        stretch = diagnosis.experiments.stretch
        return not stretch.folder.exists(), diagnosis.outcome not in BROKEN, stretch.end - stretch.start

    return [min(seeds, key=effort) for seeds in failed.values()]


def run_experiments(folders: Sequence[Path], settings: Mapping[str, Any], jobs: int | None, ray: str) -> bool:
    """Train the missing repetitions of failed runs, and return whether all of them could be trained.

    Args:
        settings: New values for some of RESUMABLE_FIELDS, such as the device.
        jobs: The number of repetitions to train at once on this machine.
        ray: The address of a Ray cluster that shares the runs' folders.
    """
    require_valid_options(jobs, ray, ())
    diagnoses = choose_runs(folders)
    if not diagnoses:
        inform("there is nothing to repeat, because the flow of no run has failed")
    runs = [
        FailedRun(diagnosis, settings)
        for diagnosis in diagnoses
        if diagnosis.experiments and diagnosis.experiments.pending
    ]
    if not runs:
        return True
    for run in runs:
        inform(run.describe_cost())
    for run in runs:
        if not os.access(run.run, os.W_OK):
            raise ValueError(f"{run.run} is read-only, so it cannot hold its experiments: examine a copy")
        require_parts(run.config, recorded_plugins(run.run))
        require_hardware(run.as_study(), ray, ())
    cache_bytecode()
    study = runs[0].as_study(sum(len(run.pending()) for run in runs))
    with ExitStack() as held:
        for run in runs:
            held.enter_context(lock_study(run.stretch.folder, ()))
        train_repetitions(runs, held.enter_context(engine(study, jobs=jobs, ray=ray, launcher=())()))
    return not any(run.pending() for run in runs)


def train_repetitions(runs: Sequence[FailedRun], submit: Submit) -> None:
    """Train the pending repetitions, and then those that their results call for."""
    while owners := {job: run for run in runs for job in run.make_jobs()}:
        _watch(owners, submit)


def _watch(owners: Mapping[Job, FailedRun], submit: Submit) -> None:
    """Show the progress of jobs until none is needed any more, and report those that could not be trained."""

    def count_steps() -> int:
        steps = ((job.steps if job in ended else last_step(job), run) for job, run in owners.items())
        return sum(max(0, step - run.stretch.start) for step, run in steps)

    ended: set[Job] = set()
    needed = set(owners)
    queue = JobQueue(list(owners), submit)
    total = sum(job.steps - run.stretch.start for job, run in owners.items())
    with ProgressBar(total=total, initial=count_steps(), unit="step", desc="experiments") as bar:
        while needed:
            errors = queue.advance(WATCH_S)
            ended.update(errors)
            if errors:
                pending = {run: {change.name for change in run.pending()} for run in set(owners.values())}
                needed = {job for job in needed if job.variant in pending[owners[job]]}
            # A loss that is not finite also ends a job with an error, but it is a result.
            for job in needed & errors.keys():
                warn(f"{job.run} could not be trained: {errors[job]}")
            needed -= ended
            bar.set_postfix_str(f"{len(ended)} of {len(owners)} runs done", refresh=False)
            bar.update(count_steps() - bar.n)
