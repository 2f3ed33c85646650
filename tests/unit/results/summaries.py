"""Load and summarize a study as `semraft report` does."""

from pathlib import Path

from semraft.results.analysis.records import Summary
from semraft.results.analysis.runs import Run, is_finished
from semraft.results.analysis.study_selection import begun_runs, select_runs
from semraft.results.analysis.summary import summarize_selection


def finished_runs(study: Path) -> list[Run]:
    return [run for run in begun_runs(study) if is_finished(run)]


def summarize_study(study: Path, step: int | None = None, store: bool = True) -> tuple[list[Run], Summary]:
    return summarize_selection(study, select_runs(study, step), store and step is None)
