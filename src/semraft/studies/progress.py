"""Run jobs on an engine, show their progress, and collect their errors."""

from collections.abc import Sequence
from contextlib import suppress

from semraft.results.analysis.initial import NAME
from semraft.runs.directory import ENVIRONMENT
from semraft.runs.schema import Environment
from semraft.runs.scores import error_text, read_scores
from semraft.runs.study_layout import INITIAL
from semraft.runs.times import read_times
from semraft.storage.records import read_json
from semraft.studies.job import Job, is_done, last_step
from semraft.studies.job_queue import NO_GPU, JobQueue
from semraft.studies.preflight import check_comparable, find_versions, started_jobs
from semraft.system.engine.bytecode import cache_bytecode
from semraft.system.engine.tasks import Engine
from semraft.system.notices import warn
from semraft.system.progress_bar import ProgressBar, print_result

WATCH_S = 1.0


def run_jobs(jobs: Sequence[Job], base: str, engine: Engine, announced: Sequence[str] = ()) -> dict[str, str]:
    """Run the unfinished jobs, and return the error message of each failed job by its name.

    The warnings of each run's start are shown, unless they are part of a text in `announced`.

    Raises:
        ValueError, StudyStopped: If `check_comparable` rejects a run that has just started. All jobs are
            stopped.
        KeyboardInterrupt: If the study was asked to stop.
    """
    missing = [job for job in jobs if not is_done(job)]
    if not missing:
        return {}
    cache_bytecode()
    with engine() as submit:
        failed = _watch(jobs, missing, JobQueue(missing, submit), base, announced)
    # Another command may have finished a run that failed here.
    return {_path_of(job): failed[job] for job in missing if job in failed and not is_done(job)}


def _path_of(job: Job) -> str:
    return job.name if job.steps else f"{INITIAL}/{job.name}"


def _finished_line(job: Job, error: str) -> str:
    """Describe a job that has ended, with its error or the main scores of its last validation."""
    name = job.name if job.steps else NAME
    if error:
        return f"{name}: failed, {error}"
    scores = read_scores(job.run).get(job.steps, [])
    texts = [f"{score.split} {error_text(score.metric, score.error)}" for score in scores]
    return ", ".join([f"{name}: done", *texts])


def _waiting_notices(jobs: Sequence[Job]) -> set[str]:
    """Return the warnings of the runs that wait for their data, which otherwise only their logs show."""
    times = {job.name: read_times(job.run) for job in jobs}
    return {f"{name}: {record['notice']}" for name, record in times.items() if record and record["notice"]}


class _StartWarnings:
    """Shows each warning that the runs record at their start, once and with the first run's name."""

    def __init__(self, announced: Sequence[str]) -> None:
        self._shown = list(announced)
        self._read_sizes: dict[Job, int] = {}

    def show_new(self, job: Job) -> None:
        """Read a run's record again if it has changed. It lists all validation pairs, and can be large."""
        path = job.run / ENVIRONMENT
        with suppress(OSError, ValueError):  # The run has not started, or `check_comparable` reports it.
            size = path.stat().st_size
            if size == self._read_sizes.get(job):
                return
            for text in read_json(path, Environment).get("warnings", []):
                if not any(text in shown for shown in self._shown):
                    warn(f"{job.name}: {text}")
                    self._shown.append(text)
            self._read_sizes[job] = size


def _count_steps(jobs: Sequence[Job]) -> int:
    """Return how many of their steps the jobs have trained."""
    return sum(max(0, min(last_step(job), job.steps) - job.start_step) for job in jobs)


def _watch(
    jobs: Sequence[Job], missing: Sequence[Job], queue: JobQueue, base: str, announced: Sequence[str]
) -> dict[Job, str]:
    """Show the progress, check each run as soon as it has started, and return the errors of failed jobs."""
    checked: list[Job] = []
    warned: set[str] = set()
    start_warnings = _StartWarnings(announced)
    earlier_notices = _waiting_notices(missing)  # They may describe another machine.
    new_notices: set[str] = set()
    failed: dict[Job, str] = {}
    jobs = [job for job in jobs if job.steps]
    done = sum(map(is_done, jobs))
    steps = sum(job.steps - job.start_step for job in jobs)
    state = f"{done} of {len(jobs)} runs done"
    with ProgressBar(
        total=steps, initial=_count_steps(jobs), unit="step", desc="study", postfix=state
    ) as bar:
        while queue.has_jobs():
            ended = queue.advance(WATCH_S)
            failed |= {job: error for job, error in ended.items() if error}
            for job in missing:
                if job.steps:
                    start_warnings.show_new(job)
            if (started := started_jobs(jobs)) != checked or not queue.has_jobs():
                checked = started
                for subject, text in find_versions(jobs).items():
                    if subject not in warned:
                        warn(text)
                        warned.add(subject)
                check_comparable(jobs, base)
            if not new_notices and (new_notices := _waiting_notices(missing) - earlier_notices):
                warn(min(new_notices))  # One is enough, because the runs share their data.
            if ended:
                done = sum(map(is_done, jobs))
            text = f"{done} of {len(jobs)} runs done"
            for job, error in ended.items():
                if error == NO_GPU:  # These jobs share one line at the end.
                    continue
                print_result(f"{_finished_line(job, error)} ({text})")
            failures = sum(job in failed for job in jobs)
            bar.set_postfix_str(f"{text}, {failures} failed" if failures else text, refresh=False)
            bar.update(_count_steps(jobs) - bar.n)
            bar.refresh()
    return failed
