"""Lay out the plot of each run's error on all pixels against its error on people and vehicles."""

from collections.abc import Iterator, Sequence
from typing import NamedTuple

from semraft.metrics import OBJECTS, metric_name, split_metric_name
from semraft.results.analysis.conclusion import METRIC
from semraft.results.report.forest import linear_ticks, short_number
from semraft.results.report.tables import Row, Table

WIDTH, HEIGHT = 520, 250
LEFT, RIGHT, TOP, BOTTOM = 58, 508, 8, 210
"""The size of the plot and the edges of its data, in SVG units."""

SHAPES = (
    "M-1 0a1 1 0 1 0 2 0a1 1 0 1 0 -2 0Z",
    "M-.9 -.9h1.8v1.8h-1.8Z",
    "M0 -1.25l1.25 1.25l-1.25 1.25l-1.25 -1.25Z",
    "M0 -1.25l1.15 2h-2.3Z",
    "M0 1.25l1.15 -2h-2.3Z",
    "M-.4 -1.2h.8v.8h.8v.8h-.8v.8h-.8v-.8h-.8v-.8h.8Z",
)
"""The markers, which tell variants apart where their colors are alike."""


class Axis(NamedTuple):
    """An axis that maps the values from `low` to `high` to the positions from `start` to `end`."""

    metric: str
    low: float
    high: float
    start: int
    end: int

    def at(self, value: float) -> float:
        """Return the position of a value, in SVG units."""
        return round(self.start + (self.end - self.start) * (value - self.low) / (self.high - self.low), 1)

    def ticks(self) -> list[tuple[float, str]]:
        """Return the position and label of each tick."""
        return [(self.at(value), short_number(value)) for value in linear_ticks(self.low, self.high, 6)]


class TradePlot(NamedTuple):
    """The runs and the variants' means of one validation set. `base` is the mean that the lines mark."""

    split: str
    x: Axis
    y: Axis
    runs: list[Row]
    means: list[Row]
    base: Row | None


def trade_plots(tables: Sequence[Table], base: str) -> Iterator[TradePlot]:
    """Yield a plot for each validation set on which several variants were scored on the same objects.

    It shows the measure of the deciding metric, such as Fl, or else the EPE.
    """
    for table in tables:
        measure = split_metric_name(table.deciding)[0]
        covers_objects = metric_name(measure, OBJECTS) in table.metrics and measure != "iou_pct"
        overall = measure if covers_objects else METRIC
        on_objects = metric_name(overall, OBJECTS)
        # The initial weights are left out, because their distance would squeeze the runs into a corner.
        trained = [row for row in table.rows if row.counted and not row.is_initial]
        rows = [row for row in trained if {overall, on_objects} <= row.metrics.keys()]
        means = [row for row in rows if row.is_variant]
        if table.comparable and len(means) > 1:
            yield TradePlot(
                split=table.split,
                x=_axis(overall, rows, LEFT, RIGHT),
                y=_axis(on_objects, rows, BOTTOM, TOP),
                runs=[row for row in rows if not row.is_variant],
                means=means,
                base=next((row for row in means if row.variant == base), None),
            )


def _axis(metric: str, rows: Sequence[Row], start: int, end: int) -> Axis:
    values = [row.metrics[metric] for row in rows]
    # The least margin keeps the ticks distinct if the runs are nearly equal.
    margin = max(0.08 * (max(values) - min(values)), 0.001 * max(values)) or 1.0
    return Axis(metric, min(values) - margin, max(values) + margin, start, end)
