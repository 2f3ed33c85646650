"""A study whose runs pause before their last step, where its report then compares them."""

import json
from collections.abc import Collection, Sequence
from dataclasses import replace
from pathlib import Path

from semraft.config.run_span import require_stop_step
from semraft.results.analysis.study_file import read_study
from semraft.runs.study_layout import STUDY
from semraft.storage.atomic import write_text
from semraft.studies.folder import stored_extensions
from semraft.studies.job import Job
from semraft.studies.study import Study
from semraft.system.notices import option


def check_pause(
    study: Study, folder: Path, variants: Collection[str], step: int | None, extend: int | None
) -> int | None:
    """Return the step after which the runs of some variants pause, or None if all have ended by then.

    Raises:
        ValueError: A run has no validation at that step, or the step lies in an extension.
    """
    if step is None:
        return None
    configs = [study.variants[name] for name in sorted(variants)]
    for config in configs:
        require_stop_step(config, step)
    stop = option("stop_after", step)
    if extend is not None:
        raise ValueError(f"{stop} ends the runs before {option('extend', extend)} begins: remove one of them")
    ends = [config.optim.steps for config in configs]
    if step >= max(ends) + sum(stored_extensions(folder)):
        return None
    if step > min(ends):
        raise ValueError(f"{stop}: expected at most {min(ends)}, which is the planned last step of a run")
    return step


def paused_jobs(jobs: Sequence[Job], step: int) -> list[Job]:
    """Let the jobs that train end after a step."""
    return [replace(job, steps=step, is_partial=True) if job.steps else job for job in jobs]


def record_pause(folder: Path, step: int | None) -> None:
    """Store the step at which a study's report compares its runs. None stands for their end."""
    stored = read_study(folder)
    if stored.pop("stop_after", None) != step:
        content = stored | ({"stop_after": step} if step else {})
        write_text(folder / STUDY, json.dumps(content, indent=2) + "\n")
