"""What `semraft study run` does with the runs that have trained with other code than the present one."""

from collections.abc import Collection, Iterator
from contextlib import ExitStack, contextmanager
from itertools import count
from pathlib import Path

from semraft.plugins.records import plugin_files
from semraft.plugins.registry import use_plugins
from semraft.results.analysis.summary import SUMMARY
from semraft.runs.code import find_outdated
from semraft.runs.study_layout import EARLIER, START, parse_run_name, variant_of
from semraft.storage.identity import ACCEPTS_EDITS
from semraft.studies.job import Job, if_idle
from semraft.studies.study import Study
from semraft.system.files import move_file, remove_file
from semraft.system.notices import inform


def find_plugin_files(study: Study) -> dict[str, Path]:
    """Return the file of each part of the plugins of a study and of its starts."""
    with use_plugins(study.plugins):
        files = plugin_files()
    return (find_plugin_files(study.start) if study.start else {}) | files


def find_affected_runs(
    study: Study, folder: Path, variants: set[str], retrain: bool
) -> dict[Path, list[str]]:
    """Return the outdated runs that a command for these variants must deal with, and their changed files."""
    everywhere = find_outdated(folder, find_plugin_files(study))
    needs_start = not variants.isdisjoint(study.continuing)
    affected = set(variants)
    if retrain and needs_start and any(run.is_relative_to(folder / START) for run in everywhere):
        affected.update(study.continuing)  # They could not tell afterwards that their start was replaced.
    if ACCEPTS_EDITS.get() and not retrain:
        affected.update(study._ignored)  # Their file may be gone, so that no command could select them.
    return {
        run: changed
        for run, changed in everywhere.items()
        if (needs_start if run.is_relative_to(folder / START) else variant_of(run) in affected)
    }


@contextmanager
def holding(runs: Collection[Path]) -> Iterator[list[Job]]:
    """Yield the jobs of some runs, which nobody can start meanwhile. Raise a ValueError if one is running."""
    names = ((run.parents[1], *parse_run_name(run)) for run in runs)
    jobs = [Job(study=study, variant=variant, seed=int(seed), steps=0) for study, variant, seed in names]
    with ExitStack() as locks:
        for job in jobs:
            if not locks.enter_context(if_idle(job)):
                raise ValueError(f"{job.run} is still training with the earlier code: stop it first")
        yield jobs


def set_aside(runs: Collection[Path], folder: Path) -> None:
    """Move runs and the study's report into a new subfolder of EARLIER, so that the runs train again."""
    place = next(path for number in count(1) if not (path := folder / EARLIER / str(number)).exists())
    with holding(runs) as jobs:
        for path in filter(Path.exists, (*runs, folder / SUMMARY, folder / "report.html")):
            target = place / path.relative_to(folder)
            target.parent.mkdir(parents=True, exist_ok=True)
            move_file(path, target)
        for job in jobs:
            remove_file(job.attempt)
    inform(f"moved the outdated runs and their report to {place}")
