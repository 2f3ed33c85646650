"""The end of a job that a release up to 0.8.0 ran, which only its log records."""

from semraft.studies.job import Attempt, Job, last_error


def attempt_from_log(job: Job) -> Attempt:
    """Recognize a failure by the wording that those releases used."""
    error = last_error(job)
    if error.startswith("semraft train:") and "stopped after step" not in error:
        return Attempt(state="failed", error=error)
    return Attempt(state="stopped", error="")
