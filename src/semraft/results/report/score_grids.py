"""Lay out the means and the differences of a summary as cells of text, for the terminal and for papers."""

from collections.abc import Iterator, Sequence
from typing import NamedTuple

from semraft.results.analysis.answer import Entry
from semraft.results.analysis.conclusion import OUTCOMES, counted, format_change
from semraft.results.analysis.metric_names import metric_label
from semraft.results.analysis.records import Change, Summary
from semraft.results.analysis.variants import definition, format_value
from semraft.results.report.changes import change_tables, count_seeds, tested_changes
from semraft.results.report.tables import Row, Table
from semraft.results.report.text_layout import WIDTH, align, footnotes, with_marks

UNITS = {"px": " (px)", "per cent": " (%)"}
"""What follows the name of a metric in a heading."""
GAP = 2
"""The number of characters between two columns."""


class Grid(NamedTuple):
    """A table of plain text. Its first `key_columns` identify a row."""

    title: str
    heading: list[str]
    rows: list[list[str]]
    key_columns: int
    name_columns: int = 1
    """The number of leading columns that hold names, and are aligned to the left."""
    best: frozenset[tuple[int, int]] = frozenset()
    """The row and the column of each best mean."""
    remarks: Sequence[str] = ()
    """For each row, the runs behind it that broke or are missing."""

    def marked(self) -> "Grid":
        """Append a column that marks the rows with a remark."""
        heading, *rows = with_marks([self.heading, *self.rows], ["", *self.remarks])
        return self._replace(heading=heading, rows=rows)

    def split(self, width: int) -> list["Grid"]:
        """Divide the columns among grids that are at most `width` characters wide, if the keys leave room."""
        widths = [GAP + max(map(len, column)) for column in zip(self.heading, *self.rows, strict=True)]
        keys = list(range(self.key_columns))
        groups: list[list[int]] = []
        for column in range(self.key_columns, len(widths)):
            if not groups or sum(widths[at] for at in (*groups[-1], column)) > width:
                groups.append(list(keys))
            groups[-1].append(column)
        return [self._select(columns) for columns in groups] or [self]

    def to_text(self) -> str:
        """Format the grid for the terminal."""
        blocks = []
        for part in map(Grid.marked, self.split(WIDTH - GAP * any(self.remarks))):
            lines = [part.heading, *part.rows]
            widths = [max(len(line[at]) for line in lines) for at in range(self.name_columns)]
            blocks.append(align([[*map(str.ljust, line, widths), *line[len(widths) :]] for line in lines]))
        return "\n".join([self.title, "\n\n".join(blocks), *footnotes(self.remarks)])

    def _select(self, columns: Sequence[int]) -> "Grid":
        return self._replace(
            heading=[self.heading[at] for at in columns],
            rows=[[row[at] for at in columns] for row in self.rows],
            best=frozenset((row, columns.index(at)) for row, at in self.best if at in columns),
        )


def score_grids(table: Table) -> Iterator[Grid]:
    """Yield each variant's means and standard deviations over seeds, for the flow and for the heads."""
    title = f"{table.split}, {counted(table.pairs, 'pair')}" if table.pairs else table.split
    if not table.comparable:
        title += " (the runs are not comparable)"
    keys = ["variant", "seeds", "step"]
    for metrics, every_row in table.parts():
        rows = [row for row in every_row if row.is_variant]
        has_spread = any(row.spread for row in rows)
        yield Grid(
            title=f"{title}: mean ± standard deviation over seeds" if has_spread else title,
            heading=[*keys, *map(_heading, metrics)],
            rows=[[*_keys_of(row), *(_mean(row, metric) for metric in metrics)] for row in rows],
            key_columns=len(keys),
            best=frozenset(
                (number, column)
                for number, row in enumerate(rows)
                for column, metric in enumerate(metrics, len(keys))
                if metric in row.best
            ),
            remarks=[row.remark for row in rows],
        )


def _heading(metric: str) -> str:
    known = definition(metric)
    return metric_label(metric) + UNITS.get(known.unit if known else "", "")


def _keys_of(row: Row) -> list[str]:
    step = str(row.step) if row.seeds or row.is_initial else "-"
    return [row.variant, str(len(row.seeds) or "-"), step]


def _mean(row: Row, metric: str) -> str:
    spread = f" ± {format_value(metric, row.spread[metric])}" if metric in row.spread else ""
    return row.text(metric) + spread


def difference_grids(numbers: Summary, split: str) -> Iterator[Grid]:
    """Yield for each metric of the answer the differences from the references, the base and the controls."""
    by_metric: dict[str, list[tuple[Entry, Change]]] = {}
    for entry in (
        entry for table in change_tables(numbers) if table.split == split for entry, _ in table.rows
    ):
        for change in tested_changes(numbers, entry):
            by_metric.setdefault(change["metric"], []).append((entry, change))
    heading = ["variant", "against", "seeds", "difference", "relative", "95 % interval", "verdict"]
    for metric, changes in by_metric.items():
        yield Grid(
            title=f"{split}: paired differences in {_heading(metric)}",
            heading=heading,
            rows=[
                [entry["variant"], entry["against"], str(count_seeds(numbers, entry)), *_describe(change)]
                for entry, change in changes
            ],
            key_columns=len(heading),
            name_columns=2,
            remarks=[entry.get("remark", "") for entry, _ in changes],
        )


def _describe(change: Change) -> list[str]:
    metric = change["metric"]
    span = "-"
    if interval := change["interval"]:
        span = " to ".join(format_value(metric, end, True) for end in (interval["low"], interval["high"]))
        remarks = {
            "corrected": f" ({100 * interval['confidence']:.4g} %)",
            "without-best-scene": " (without that scene)",
        }
        span += remarks.get(interval["basis"], "")
    relative = format_change(change, change["difference"]) if change["means"][0] else "-"
    return [format_value(metric, change["difference"], True), relative, span, verdict_of(change)]


def verdict_of(change: Change) -> str:
    """Return the verdict in one metric, as the page words it."""
    return OUTCOMES[change["reason"] or change["state"]]
