"""The table of where the time of each run went."""

from collections.abc import Sequence
from typing import NamedTuple

from semraft.results.analysis.runs import Run
from semraft.runs.times import format_shares, format_total, read_times


class TimeRow(NamedTuple):
    """The cells of one run by their titles, and its warning that it waits for its data."""

    name: str
    cells: dict[str, str]
    notice: str


def time_rows(runs: Sequence[Run]) -> list[TimeRow]:
    """Return a row for each run that has recorded its times."""
    rows = []
    for run in runs:
        if run.result_step is None and (times := read_times(run.path)):  # They include later steps.
            cells = {"total": format_total(times["seconds"]), **format_shares(times["seconds"])}
            rows.append(TimeRow(run.name, cells, times["notice"]))
    return rows
