"""Train the repetitions of `semraft diagnose --experiments` as the jobs of a queue.

A repetition is a run directory of its own, which resumes from a copy of the failed run's checkpoint. It drops
a term or lowers the rate as a rollback does, and keeps the schedule of the whole run.
"""

import os
import shutil
from collections.abc import Mapping, Sequence
from contextlib import suppress
from dataclasses import asdict, replace
from pathlib import Path
from typing import Any

import torch

from semraft.config import RunConfig, changed, load_config, to_json
from semraft.config.resumable import protocol_changes, settings_of, with_settings
from semraft.plugins.records import plugin_files, recorded_plugins, require_parts
from semraft.plugins.registry import active_plugins
from semraft.results.diagnosis.changes import UNCHANGED, Change
from semraft.results.diagnosis.diagnose import Diagnosis, diagnose
from semraft.results.diagnosis.experiments import read_experiments
from semraft.results.diagnosis.rollback import Rollback, apply_rollbacks, read_rollbacks
from semraft.results.diagnosis.stretch import EXPERIMENTS, START, Stretch
from semraft.results.diagnosis.upsampling_checks import UNSCALED_MASK
from semraft.runs.code import accept_changes, find_changed_files
from semraft.runs.directory import CONFIG, ENVIRONMENT, ROLLBACKS
from semraft.runs.evidence import DIVERGENCE
from semraft.runs.outcome import BROKEN
from semraft.runs.study_layout import JOBS, RUNS, study_of, variant_of
from semraft.runs.times import read_times
from semraft.storage.atomic import append_line, atomic_write, write_text
from semraft.storage.identity import ACCEPTS_EDITS, require_accepted
from semraft.storage.output_folder import move_aside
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
    """A run with a failure to repeat, and the settings that its repetitions share."""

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

    def pending(self) -> Sequence[Change]:
        """Return the changes whose results are missing."""
        experiments = read_experiments(self.run, self.record, self.stretch)
        return experiments.pending if experiments.stretch.start == self.stretch.start else ()

    def go_back(self) -> bool:
        """Move on to a longer stretch if the results call for it, and return whether they do."""
        stretch = self.stretch
        self.stretch = read_experiments(self.run, self.record, stretch).stretch
        return self.stretch.start != stretch.start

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

    def forget_other_code(self) -> None:
        """Set aside the repetitions that had other code than the present one, unless the run had too."""
        files = plugin_files()
        repetitions = self.run.glob(f"{EXPERIMENTS}/*/{RUNS}/*/")
        if ACCEPTS_EDITS.get() or not find_changed_files(self.run, files):
            for repetition in [folder for folder in repetitions if find_changed_files(folder, files)]:
                with lock_study(repetition.parents[1], ()):
                    _set_aside(repetition)

    def describe_cost(self) -> str:
        """State the steps that remain, and their time at the run's own speed."""
        start, end = self.stretch.start, self.stretch.end
        changes = self.pending()
        count = len(changes)
        steps = sum(max(0, end - max(start, last_step(self._job_of(change)))) for change in changes)
        text = f"{self.run}: repeating steps {start + 1} to {end} in {count} runs takes {steps} steps"
        trained_steps = self.record.last_step - self.config.start_step
        if (times := read_times(self.run)) and trained_steps > 0:
            minutes = sum(times["seconds"].values()) * steps / trained_steps / 60
            duration = f"{minutes:.1f} min" if minutes < 120 else f"{minutes / 60:.1f} h"
            text += f", or about {duration} of one device"
        return f"{text}. If no change cures the run, a few more runs follow. The same command resumes."

    def make_job(self, change: Change) -> Job:
        """Return the job of a repetition, and write its files unless an earlier command has."""
        job = self._job_of(change)
        wanted = settings_of(self._configure(change)[0])
        if job.config.exists() and protocol_changes(settings_of(load_config(job.config)), wanted):
            # The run was extended since, or an earlier release has lowered the decay with the rate.
            _set_aside(job.run)
        if not job.config.exists():
            self._prepare(job, change)
        if ACCEPTS_EDITS.get():
            accept_changes(job.run, plugin_files())
        return job

    def _job_of(self, change: Change) -> Job:
        (job,) = jobs_of(self.as_study(), self.stretch.folder)
        return replace(
            job, variant=change.name, seed=self.config.seed, steps=self.stretch.end, is_partial=True
        )

    def _prepare(self, job: Job, change: Change) -> None:
        """Write the files of a repetition. The job's configuration comes last, and marks them as complete."""
        config, checkpoint, rollbacks = self._configure(change)
        if checkpoint is not None:
            self._copy_start(checkpoint, job, config, rollbacks)
        job.config.parent.mkdir(parents=True, exist_ok=True)
        write_text(job.config, to_json(config))

    def _configure(self, change: Change) -> tuple[RunConfig, Path | None, list[Rollback]]:
        """Return a repetition's configuration, the checkpoint that it resumes, and its rollbacks."""
        config = change.settings_for(self.config)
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
            return apply_rollbacks(config, rollbacks), None, []
        return config, self.stretch.checkpoint, rollbacks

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


def _set_aside(repetition: Path) -> None:
    folder = repetition.parents[1]
    names = f"{RUNS}/{repetition.name}", f"{JOBS}/{repetition.name}.json"
    move_aside(folder, [name for name in names if (folder / name).exists()])


def choose_runs(runs: Sequence[Path]) -> list[Diagnosis]:
    """Return the runs that have failed. Of a study's variant, return only one."""
    failed: dict[Path, list[Diagnosis]] = {}
    for run in runs:
        with suppress(DamagedFile):  # The diagnosis that follows the experiments reports the file.
            if (diagnosis := diagnose(run)).experiments:
                variant = variant_of(absolute_path(run))
                failed.setdefault(study / variant if (study := study_of(run)) else run, []).append(diagnosis)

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
    failed = [FailedRun(diagnosis, settings) for diagnosis in choose_runs(folders)]
    if not failed:
        inform("there is nothing to repeat, because the flow of no run has failed")
    for run in failed:
        run.forget_other_code()
    runs = [run for run in failed if run.pending()]
    for run in runs:
        if not os.access(run.run, os.W_OK):
            raise ValueError(f"{run.run} is read-only, so it cannot hold its experiments: examine a copy")
        require_parts(run.config, recorded_plugins(run.run))
        if files := ", ".join(find_changed_files(run.run, plugin_files())):
            require_accepted(f"{run.run} cannot be repeated exactly, because the code of {files} has changed")
        require_hardware(run.as_study(), ray, ())
    for run in runs:
        inform(run.describe_cost())
    for run in runs:
        cache_bytecode()
        while run.pending():
            open_engine = engine(run.as_study(len(run.pending())), jobs=jobs, ray=ray, launcher=())
            # Leaving the engine stops the repetitions that a result has made needless.
            with lock_study(run.stretch.folder, ()), open_engine() as submit:
                train_repetitions(run, submit)
            if not run.go_back():
                break
            inform(f"no change cures the run, so its checkpoint may be damaged. {run.describe_cost()}")
    return not any(run.pending() for run in runs)


def train_repetitions(run: FailedRun, submit: Submit) -> None:
    """Train the pending repetitions of a run, and then those that their results call for."""
    tried: list[Change] = []
    while changes := [change for change in run.pending() if change not in tried]:
        tried += changes
        _watch(run, [run.make_job(change) for change in changes], submit)


def _watch(run: FailedRun, jobs: Sequence[Job], submit: Submit) -> None:
    """Show the progress of jobs until none is needed any more, and report those that could not be trained."""
    start = run.stretch.start
    ended: set[Job] = set()

    def count_steps() -> int:
        return sum(max(0, (job.steps if job in ended else last_step(job)) - start) for job in jobs)

    needed = set(jobs)
    queue = JobQueue(jobs, submit)
    total = len(jobs) * (run.stretch.end - start)
    with ProgressBar(total=total, initial=count_steps(), unit="step", desc=run.run.name) as bar:
        while needed - ended:
            if errors := queue.advance(WATCH_S):
                ended.update(errors)
                # A loss that is not finite also ends a job with an error, but it is a result.
                pending = {change.name for change in run.pending()}
                needed = {job for job in needed if job.variant in pending}
            for job in needed & errors.keys():
                warn(f"{job.run} could not be trained: {errors[job]}")
                if job.variant == UNCHANGED.name:  # No other result can be judged without it.
                    return
            bar.set_postfix_str(f"{len(ended)} of {len(jobs)} runs done", refresh=False)
            bar.update(count_steps() - bar.n)
