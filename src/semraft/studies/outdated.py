"""The runs of a study that have trained with other code than the present one."""

from contextlib import ExitStack
from itertools import count
from pathlib import Path

from semraft.plugins.records import describe_changes, describe_new_edits
from semraft.plugins.registry import use_plugins
from semraft.results.analysis.summary import SUMMARY
from semraft.runs.directory import ENVIRONMENT, has_results
from semraft.runs.schema import Environment
from semraft.runs.study_layout import EARLIER, INITIAL, START
from semraft.storage.own_code import find_edits
from semraft.storage.records import read_json
from semraft.studies.folder import started_runs
from semraft.studies.job import Job, if_idle
from semraft.studies.study import Study
from semraft.system.files import move_file, remove_file
from semraft.system.notices import inform


def find_outdated(study: Study, folder: Path) -> dict[Job, str]:
    """Return the change that outdates each run of a study, of its initial weights and of its start."""
    outdated = find_outdated(study.start, folder / START) if study.start else {}
    of_start = [change for job, change in outdated.items() if job.study == folder / START]
    edits = find_edits()
    with use_plugins(study.plugins):
        for place in (folder, folder / INITIAL):
            for variant, seed in started_runs(place):
                job = Job(study=place, variant=variant, seed=seed, steps=0)
                # A run without results starts again by itself.
                if variant in study.variants and has_results(job.run) and (job.run / ENVIRONMENT).exists():
                    environment = read_json(job.run / ENVIRONMENT, Environment)
                    changes = describe_changes(study.variants[variant], environment.get("plugins", []))
                    changes += describe_new_edits(edits, environment)
                    changes += of_start if variant in study.continuing else []
                    if changes:
                        outdated[job] = changes[0]
    return outdated


def set_aside(jobs: list[Job], folder: Path) -> None:
    """Move runs and the study's report into a new subfolder of EARLIER, so that the runs train again.

    Raises:
        ValueError: One of the runs is training.
    """
    place = next(path for number in count(1) if not (path := folder / EARLIER / str(number)).exists())
    with ExitStack() as locks:
        for job in jobs:
            if not locks.enter_context(if_idle(job)):
                raise ValueError(f"{job.run} is still training with the earlier code: stop it first")
        for path in (*(job.run for job in jobs), folder / SUMMARY, folder / "report.html"):
            if path.exists():
                target = place / path.relative_to(folder)
                target.parent.mkdir(parents=True, exist_ok=True)
                move_file(path, target)
        for job in jobs:
            remove_file(job.attempt)
    inform(f"moved the outdated runs and their report to {place}")
