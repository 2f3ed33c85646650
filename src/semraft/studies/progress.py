"""Run jobs on an engine, show their progress, and collect their errors."""

import sys
from collections.abc import Sequence
from concurrent.futures import FIRST_COMPLETED, Future, wait

from tqdm import tqdm

from semraft.engine.tasks import Engine
from semraft.results.analysis.initial import NAME
from semraft.results.analysis.study_file import INITIAL
from semraft.runs.scores import error_text, read_scores
from semraft.studies.job import Job, is_done, last_error, last_step
from semraft.studies.preflight import check_comparable, started_jobs

WATCH_S = 1.0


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
    return last_error(job) if future.result() else ""


def _watch(jobs: Sequence[Job], futures: dict[Future[int], Job], base: str) -> None:
    """Show a progress bar and a line for each job that ends, and check each run as soon as it has started."""
    checked = 0
    going = set(futures)
    jobs = [job for job in jobs if job.steps]
    done = sum(map(is_done, jobs))
    steps = sum(job.steps for job in jobs)
    with tqdm(total=steps, initial=sum(map(last_step, jobs)), unit="step", desc="study") as bar:
        while going:
            ended, going = wait(going, WATCH_S, FIRST_COMPLETED)
            if (count := len(started_jobs(jobs))) > checked or not going:
                checked = count
                check_comparable(jobs, base)
            failed = sum(f.done() and bool(job.steps and _failure(f, job)) for f, job in futures.items())
            if ended:
                done = sum(map(is_done, jobs))
            text = f"{done} of {len(jobs)} runs done"
            for future in filter(ended.__contains__, futures):
                job = futures[future]
                tqdm.write(f"{_finished_line(job, bool(_failure(future, job)))} ({text})")
                sys.stdout.flush()  # A pipe or a log file would otherwise show the line at the end.
            bar.set_postfix_str(f"{text}, {failed} failed" if failed else text, refresh=False)
            bar.update(sum(map(last_step, jobs)) - bar.n)
            if sys.stderr.isatty() or not going:  # In a log file, do not redraw only to update the clock.
                bar.refresh()
