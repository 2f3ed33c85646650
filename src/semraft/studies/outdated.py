"""What `semraft study run` does with the runs that have trained with other code than the present one."""

from collections.abc import Collection, Iterator
from contextlib import ExitStack, contextmanager
from itertools import count
from pathlib import Path

from semraft.results.analysis.summary import SUMMARY
from semraft.runs.study_layout import EARLIER, parse_run_name
from semraft.studies.job import Job, if_idle
from semraft.system.files import move_file, remove_file
from semraft.system.notices import inform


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
