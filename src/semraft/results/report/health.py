"""Show the outcome of each run in the report's table of health and in its curves."""

import os
from collections.abc import Iterator, Mapping, Sequence
from pathlib import Path
from typing import NamedTuple
from urllib.parse import quote

from semraft.results.analysis.conclusion import capitalize
from semraft.results.analysis.records import RunOutcome, Summary
from semraft.results.analysis.run_outcomes import is_broken
from semraft.results.analysis.runs import Run
from semraft.results.diagnosis.diagnose import experiments_command
from semraft.results.report.figures import INITIAL_COLOR
from semraft.storage.pages.charts import Mark
from semraft.storage.pages.page import DIAGNOSIS

STYLES = {"sound": "well", "recovered": "well", "unfinished": ""}
"""The CSS class of each outcome that is not `ill`."""


class HealthRow(NamedTuple):
    """A run that has begun, with its outcome."""

    run: Run
    outcome: RunOutcome
    color: int

    @property
    def progress(self) -> str:
        """The step that the run has reached."""
        return f"{self.run.last_step} of {self.run.steps}"

    @property
    def style(self) -> str:
        """The CSS class of the outcome."""
        return STYLES.get(self.outcome["kind"], "ill")

    @property
    def details(self) -> list[str]:
        """The sentences that explain the outcome."""
        texts = [f"{capitalize(reason)}."] if (reason := self.outcome["reason"]) else []
        if not (self.outcome["finished"] or is_broken(self.outcome)):
            texts.append("It is unfinished, and has not failed.")
        return [*texts, *self.outcome["findings"]]

    @property
    def command(self) -> str:
        """The command for the run's remaining experiments, or "" if there are none."""
        return experiments_command(self.run.path) if self.outcome["awaits_experiments"] else ""

    def link(self, folder: Path, is_served: bool) -> str:
        """Return the address of the run's diagnosis from a page in a folder, or "" if it cannot be opened."""
        page = self.run.path.resolve() / DIAGNOSIS
        if page.is_relative_to(folder) and (is_served or page.is_file()):
            return quote(os.fsencode(page.relative_to(folder).as_posix()))
        return ""


def health_rows(groups: Mapping[str, Sequence[Run]], numbers: Summary) -> Iterator[HealthRow]:
    """Yield a row for each of the plotted runs."""
    for color, (name, group) in enumerate(groups.items()):
        for run in group:
            # Runs from different folders can have one name, and unfinished ones can rename a variant.
            named = [entry for entry in numbers["run_outcomes"] if entry["run"] == run.name]
            fitting = [entry for entry in named if (entry["variant"], entry["seed"]) == (name, run.seed)]
            yield HealthRow(run, (fitting or named)[0], color)


def outcome_marks(rows: Sequence[HealthRow], numbers: Summary) -> Iterator[Mark]:
    """Yield the steps that the curves mark."""
    for _, outcome, color in rows:
        if (step := outcome["first_step"]) is not None and outcome["kind"] != "unlearned":
            label = "a passing rise" if outcome["kind"] == "recovered" else outcome["kind"]
            yield Mark(step, f"{outcome['variant']} seed {outcome['seed']}: {label} from here", color)
    if step := numbers["step"]:
        yield Mark(step, "the step of this report", INITIAL_COLOR)
