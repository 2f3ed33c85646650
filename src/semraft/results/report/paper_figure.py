"""Draw the curves of a report as a figure for a paper, with the optional package Matplotlib."""

import io
import math
from collections.abc import Iterator, Mapping, Sequence
from dataclasses import replace
from importlib.util import find_spec
from pathlib import Path
from typing import TYPE_CHECKING, Any, NamedTuple

from semraft.results.analysis.conclusion import counted
from semraft.results.analysis.initial import from_start
from semraft.results.analysis.runs import Run
from semraft.results.report.figures import make_chart, step_curves
from semraft.results.report.score_grids import MEANS, paper_label, paper_metrics
from semraft.results.report.tables import Table
from semraft.runs.scores import EPE
from semraft.storage.atomic import write_bytes
from semraft.storage.pages.charts import Curve
from semraft.system.extras import install_command

if TYPE_CHECKING:
    from matplotlib.axes import Axes

FIGURE_FORMATS: dict[str, dict[str, None]] = {
    ".pdf": {"CreationDate": None},
    ".svg": {"Date": None},
    ".png": {},
}
"""The metadata of each format. Without a date, the same runs give the same file."""
STYLE: dict[Any, Any] = {
    "font.size": 8,
    "axes.titlesize": 8,
    "axes.spines.top": False,
    "axes.spines.right": False,
    "pdf.fonttype": 42,  # Publishers reject Type 3 fonts.
    "svg.fonttype": "none",
    "svg.hashsalt": "semraft",
    "text.usetex": False,
}
COLORS = ("#0072b2", "#d55e00", "#009e73", "#cc79a7", "#e69f00", "#56b4e9", "#000000")
"""The palette of Okabe and Ito, which readers with color blindness can distinguish."""
MARKERS = "os^Dv"
MAX_MARKERS = 12
WIDTH_IN, PANEL_HEIGHT_IN, LEGEND_LINE_IN = 6.9, 1.9, 0.18
"""The figure spans both columns of a paper."""
COLUMNS = 3
MAX_TRAINING_POINTS = 100


class Panel(NamedTuple):
    """The curves of one metric on one set."""

    title: str
    metric: str
    curves: list[Curve]


def require_matplotlib(out: Path) -> None:
    """Raise a ValueError if the figure cannot be drawn."""
    if find_spec("matplotlib") is None:
        raise ValueError(f"{out}: a figure needs the extra `figures`: run `{install_command('figures')}`")


def write_figure(
    groups: Mapping[str, Sequence[Run]], tables: Sequence[Table], scored: Sequence[Run], out: Path
) -> None:
    """Write the validation and the training curves of the variants, in the format of the file's suffix.

    Raises:
        ValueError: No run has logged a value.
    """
    from matplotlib import rc_context
    from matplotlib.figure import Figure
    from matplotlib.lines import Line2D

    panels = [panel for panel in _list_panels(groups, tables, scored) if panel.curves]
    if not panels:
        raise ValueError(f"{out}: no run has logged a curve yet: wait for the first validation")
    columns = 2 if len(panels) == 4 else min(len(panels), COLUMNS)
    rows = math.ceil(len(panels) / columns)
    curves = [curve for panel in panels for curve in panel.curves]
    keys = {}
    for color, name in enumerate(groups):
        seeds = {curve.label for curve in curves if (curve.color, curve.kind) == (color, "seed")}
        keys[f"{name} ({counted(len(seeds) or 1, 'seed')})"] = Line2D([], [], **_style_of(color))
    if any(curve.kind == "unfinished" for curve in curves):
        keys["failed or unfinished seed"] = Line2D([], [], color="gray", linestyle=":", linewidth=0.8)
    key_columns = max(1, min(4, 100 // (8 + max(map(len, keys)))))  # About 100 characters fit into a line.
    height_in = PANEL_HEIGHT_IN * rows + LEGEND_LINE_IN * (1 + math.ceil(len(keys) / key_columns))
    content = io.BytesIO()
    with rc_context(STYLE):
        figure = Figure(figsize=(WIDTH_IN, height_in), layout="constrained")
        for number, panel in enumerate(panels, 1):
            _draw_panel(figure.add_subplot(rows, columns, number), panel)
        title = MEANS.capitalize() if any(curve.spread.size for curve in curves) else None
        labels = list(map(_as_text, keys))
        figure.legend(keys.values(), labels, loc="outside lower center", ncols=key_columns, title=title)
        figure.legends[0].set_frame_on(False)
        suffix = out.suffix.lower()
        figure.savefig(content, format=suffix[1:], dpi=300, metadata=FIGURE_FORMATS[suffix])
    write_bytes(out, content.getvalue())


def _list_panels(
    groups: Mapping[str, Sequence[Run]], tables: Sequence[Table], scored: Sequence[Run]
) -> list[Panel]:
    """Order the panels so that two validation sets and the training curve each have a column."""
    panels = []
    for table in tables:
        started = {name: [from_start(run, table.split, scored) for run in groups[name]] for name in groups}
        for row, metric in enumerate(paper_metrics(table)):
            panels.append((row, Panel(table.split, metric, step_curves(started, table.split, metric))))
    ordered = [panel for _, panel in sorted(panels, key=lambda entry: entry[0])]
    if training := next((panel for panel in _training_panels(groups) if panel.curves), None):
        ordered.insert(max(len(tables), 2), training)
    return ordered


def _training_panels(groups: Mapping[str, Sequence[Run]]) -> Iterator[Panel]:
    """Yield the choices of a training curve. Runs without ground truth have only their loss."""
    yield Panel("training batches", EPE, step_curves(groups, "train", EPE))
    fixed = {
        name: [replace(run, logged=run.logged | {"": run.fixed_pairs}) for run in groups[name]]
        for name in groups
    }
    yield Panel("training pairs", EPE, step_curves(fixed, "", EPE))
    yield Panel("training batches", "total_loss", step_curves(groups, "train", "total_loss"))


def _draw_panel(axes: Axes, panel: Panel) -> None:
    from matplotlib.ticker import EngFormatter, LogFormatter, MaxNLocator

    chart = make_chart(panel.title, "step", panel.metric, panel.curves, max_points=MAX_TRAINING_POINTS)
    for curve in chart.curves if chart else panel.curves:
        style = _style_of(curve.color)
        if curve.kind == "unfinished":
            axes.plot(curve.x, curve.y, color=style["color"], linestyle=":", linewidth=0.8)
        elif curve.kind == "variant":
            axes.plot(curve.x, curve.y, markevery=math.ceil(curve.x.size / MAX_MARKERS) or 1, **style)
        if curve.spread.size == 1:
            axes.errorbar(curve.x, curve.y, curve.spread, color=style["color"], linewidth=0.8, capsize=2)
        elif curve.spread.size:
            ends = curve.y - curve.spread, curve.y + curve.spread
            axes.fill_between(curve.x, *ends, color=style["color"], alpha=0.15, linewidth=0)
    if chart and chart.logarithmic and axes.dataLim.ymin > 0:
        axes.set_yscale("log")
        axes.yaxis.set_major_formatter("{x:g}")
        axes.yaxis.set_minor_formatter(LogFormatter(minor_thresholds=(2, 0.4)))
    averaged = f", means of {chart.stretch}" if chart and chart.stretch > 1 else ""
    label = "total loss" if panel.metric == "total_loss" else paper_label(panel.metric)
    axes.set(title=_as_text(panel.title + averaged), xlabel="training step", ylabel=label)
    axes.xaxis.set_major_locator(MaxNLocator(4, integer=True, steps=[1, 2, 2.5, 5, 10]))
    axes.xaxis.set_major_formatter(EngFormatter(sep=""))
    axes.grid(linewidth=0.4, alpha=0.4)


def _style_of(color: int) -> dict[str, Any]:
    """Give each variant a color and a marker, so that a print in gray still tells them apart."""
    marker = MARKERS[color % len(MARKERS)]
    return {"color": COLORS[color % len(COLORS)], "marker": marker, "markersize": 3, "linewidth": 1.1}


def _as_text(name: str) -> str:
    """Keep Matplotlib from reading a name as a formula."""
    return name.replace("$", r"\$")
