"""Keep the page in a study's folder in step with the runs."""

import re
from collections.abc import Iterable, Sequence
from contextlib import suppress
from pathlib import Path

from semraft.results.analysis.records import RunOutcome
from semraft.results.analysis.study_selection import select_runs
from semraft.results.analysis.summary import NothingToCompare
from semraft.results.report.report import write_report
from semraft.storage.atomic import write_text
from semraft.storage.pages.page import render_message
from semraft.storage.pages.places import hide_places
from semraft.storage.records import parse_json
from semraft.studies.folder import open_report
from semraft.system.notices import warn


def refresh_page(folder: Path, without_pictures: Sequence[str] = ()) -> None:
    """Write a study's page again if it has one, and that shows other runs or outcomes than it has."""
    page = open_report(folder, overwrite=False)
    if not page.path.is_file():
        return
    try:
        if _read_states(page.path) != _list_states(select_runs(folder).breakdown.run_outcomes.values()):
            with page.writing() as path:
                _write_page(folder, path, without_pictures)
    except (OSError, ValueError) as error:  # The user may have edited the page, or may only read the study.
        warn(f"{page.path} is out of date: {error}")


def _write_page(folder: Path, path: Path, without_pictures: Sequence[str]) -> None:
    try:
        write_report([folder], path, without_pictures)
    except NothingToCompare as error:
        write_text(path, render_message(folder.resolve().name, hide_places(str(error))))


def _read_states(page: Path) -> list[tuple[str, str | None]]:
    """Return the states in the summary that a page holds, or none if it has no such summary."""
    with suppress(IndexError, KeyError, ValueError):
        summary = re.findall(rb'id="summary">(.*?)</script>', page.read_bytes())[0]
        return _list_states(parse_json(page, summary)["run_outcomes"])
    return []


def _list_states(outcomes: Iterable[RunOutcome]) -> list[tuple[str, str | None]]:
    return [(outcome["run"], outcome["kind"]) for outcome in outcomes]
