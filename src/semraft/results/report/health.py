"""Show the outcome of each run in the report's table of health and in its curves."""

import os
from collections.abc import Iterator, Sequence
from pathlib import Path
from typing import NamedTuple
from urllib.parse import quote

from semraft.results.analysis.conclusion import capitalize
from semraft.results.analysis.curve_answer import describe_foreign_runs
from semraft.results.analysis.records import RunOutcome, Summary
from semraft.results.analysis.run_findings import describe_worse_scores
from semraft.results.analysis.run_outcomes import is_pending
from semraft.results.analysis.runs import Run
from semraft.results.diagnosis.diagnose import experiments_command
from semraft.results.report.figures import INITIAL_COLOR, Plotted
from semraft.runs.cut_files import MAX_NAMED
from semraft.storage.pages.charts import Mark
from semraft.storage.pages.page import DIAGNOSIS
from semraft.storage.pages.places import hide_in_command
from semraft.system.notices import join_some

STYLES = {"sound": "well", "recovered": "well", "unfinished": "", "missing": "", None: ""}
"""The CSS class of each outcome that is not `ill`."""
MARKS = {"sound": "a worse score", "recovered": "a passing rise", None: "a worse curve"}


class HealthRow(NamedTuple):
    """A planned run with its outcome. `run` is None if it has not begun."""

    run: Run | None
    outcome: RunOutcome
    cut_files: Sequence[str] = ()

    @property
    def progress(self) -> str:
        """The step that the run has reached."""
        if self.run is None:
            return "-"
        return f"{self.run.last_step}" + f" of {self.run.steps}" * (not self.run.is_foreign)

    @property
    def first_step(self) -> int | None:
        """The step from which the run has failed, or else from which a score has got worse."""
        worse_steps = (score["first_step"] for score in self.outcome["worse_scores"])
        return self.outcome["first_step"] or min(worse_steps, default=None)

    @property
    def style(self) -> str:
        """The CSS class of the outcome."""
        return STYLES.get(self.outcome["kind"], "ill")

    @property
    def details(self) -> list[str]:
        """The sentences that explain the outcome."""
        texts = [f"{capitalize(reason)}."] if (reason := self.outcome["reason"]) else []
        describe = describe_worse_scores if self.outcome["kind"] else describe_foreign_runs
        texts += describe([self.outcome], {})
        if self.cut_files:
            texts.append(f"Truncated: {join_some(self.cut_files, MAX_NAMED)}.")
        elif is_pending(self.outcome):
            texts.append("It is unfinished, and has not failed." if self.run else "It has no records.")
        return [*texts, *self.outcome["findings"]]

    @property
    def command(self) -> str:
        """The command for the run's remaining experiments, or "" if there are none."""
        return (
            hide_in_command(experiments_command(self.run.path))
            if self.run and self.outcome["awaits_experiments"]
            else ""
        )

    def link(self, folder: Path, is_served: bool) -> str:
        """Return the address of the run's diagnosis from a page in a folder, or "" if it cannot be opened."""
        page = self.run and not self.run.is_foreign and self.run.path.resolve() / DIAGNOSIS
        if page and page.is_relative_to(folder) and (is_served or page.is_file()):
            return quote(os.fsencode(page.relative_to(folder).as_posix()))
        return ""


def health_rows(groups: Plotted, numbers: Summary) -> list[HealthRow]:
    """Return a row for each planned run."""
    rows = [HealthRow(*plotted) for group in groups.values() for plotted in group]
    rows += [HealthRow(None, entry) for entry in numbers["run_outcomes"] if entry["kind"] == "missing"]
    return [row._replace(cut_files=_select_files(row, numbers.get("cut_files", ()))) for row in rows]


def _select_files(row: HealthRow, files: Sequence[str]) -> list[str]:
    """Return the files that lie in a row's run, by their paths from there."""
    folder = f"/{row.run.path.resolve().name if row.run else row.outcome['run']}/"
    return list(filter(None, (f"/{file}".partition(folder)[2] for file in files)))


def outcome_marks(groups: Plotted, numbers: Summary) -> Iterator[Mark]:
    """Yield the steps that the curves mark."""
    for color, group in enumerate(groups.values()):
        for run, outcome in group:
            step = HealthRow(run, outcome).first_step
            # Every chart gets the marks, so a date in epochs would be misplaced.
            if (
                step is not None
                and outcome["kind"] != "unlearned"
                and not any(map(run.has_own_axis, run.logged))
            ):
                label = MARKS.get(outcome["kind"], outcome["kind"])
                yield Mark(step, f"{outcome['variant']} seed {outcome['seed']}: {label} from here", color)
    if step := numbers["step"]:
        yield Mark(step, "the step of this report", INITIAL_COLOR)
