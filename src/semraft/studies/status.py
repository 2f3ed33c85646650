"""The state of each run of a study."""

from dataclasses import replace
from pathlib import Path
from typing import Literal, TypedDict

from semraft.results.analysis.study_file import planned_runs, read_study
from semraft.runs.study_layout import STUDY
from semraft.storage.records import DamagedFile, read_json
from semraft.studies.job import Attempt, Job, is_done, is_running, last_error, last_step

JobState = Literal["done", "extended", "paused", "running", "failed", "unfinished", "missing"]
FINISHED: tuple[JobState, ...] = ("done", "extended")
"""The states of a run that has a result for its study. An extended run has trained further."""


class JobStatus(TypedDict):
    """A row of `semraft study status`."""

    state: JobState
    step: int
    steps: int
    said: str
    """The error message of a failed run."""


def states(folder: Path) -> dict[str, JobStatus]:
    """Return the status of each run of a study, by run name.

    Raises:
        ValueError: If the folder does not contain a study.
    """
    study = read_study(folder)
    rows = {}
    for variant, seed in sorted(planned_runs(study), key=lambda run: study["seeds"].index(run[1])):
        steps = (study["protocol"] | study["differences"].get(variant, {})).get("optim.steps")
        if steps is None:
            raise DamagedFile(folder / STUDY, f"has no optim.steps of {variant}")
        steps += sum(study.get("extensions", []))
        job = Job(study=folder.resolve(), variant=variant, seed=seed, steps=steps)
        rows[job.name] = _status_of(job, study.get("stop_after"))
    return rows


def _status_of(job: Job, stop_after: int | None) -> JobStatus:
    status = JobStatus(state="unfinished", step=last_step(job), steps=job.steps, said="")
    if is_done(job):
        status["state"] = "extended" if status["step"] > job.steps else "done"
        status["step"] = max(status["step"], job.steps)
    elif is_running(job):
        status["state"] = "running"
    elif status["step"] == stop_after and is_done(replace(job, steps=status["step"])):
        status["state"] = "paused"
    elif job.attempt.exists() or job.log.exists():
        attempt = read_json(job.attempt, Attempt) if job.attempt.exists() else _attempt_from_log(job)
        if attempt["state"] == "failed":
            status["state"] = "failed"
            status["said"] = attempt["error"]
    elif not job.last_checkpoint.exists():  # The first release kept its logs in another folder.
        status["state"] = "missing"
    return status


def _attempt_from_log(job: Job) -> Attempt:
    """Read the end of a job from its log, which is its only record in releases up to 0.8.0."""
    error = last_error(job)
    if error.startswith("semraft train:") and "stopped after step" not in error:
        return Attempt(state="failed", error=error)
    return Attempt(state="stopped", error="")
