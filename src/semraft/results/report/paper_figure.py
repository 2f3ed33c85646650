"""Draw the curves of a report as a figure for a paper, with the optional package Matplotlib."""

import io
import math
import textwrap
from collections import Counter
from collections.abc import Iterator, Sequence
from contextlib import contextmanager
from importlib.util import find_spec
from pathlib import Path
from typing import TYPE_CHECKING, Any, NamedTuple

import numpy as np

from semraft.results.analysis.conclusion import counted
from semraft.results.analysis.run_outcomes import is_broken
from semraft.results.analysis.runs import Run
from semraft.results.report.figures import Plotted, PlottedRun, make_chart, step_curves
from semraft.results.report.score_grids import describe_set, paper_label, paper_metrics
from semraft.results.report.tables import Table
from semraft.runs.outcome import TRAINING
from semraft.runs.scores import EPE
from semraft.storage.atomic import write_bytes
from semraft.storage.pages.charts import Curve
from semraft.system.extras import install_command

if TYPE_CHECKING:
    from matplotlib.axes import Axes
    from matplotlib.figure import Figure

FIGURE_FORMATS: dict[str, dict[str, None]] = {
    ".pdf": {"CreationDate": None},
    ".svg": {"Date": None},
    ".png": {},
}
"""The metadata of each format. Without a date, the same runs give the same file."""
STYLE: dict[Any, Any] = {
    "font.size": 7,
    **dict.fromkeys(
        ("axes.titlesize", "axes.labelsize", "xtick.labelsize", "ytick.labelsize", "legend.fontsize"), 7
    ),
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
WIDTH_IN, MAX_HEIGHT_IN = 3.25, 7.0
"""A figure fits one column of a paper, and leaves room for its caption."""
PANEL_HEIGHT_IN = 1.45
LEGEND_LINE_IN = 0.15
LINE_LENGTH = 50
"""The number of characters that fit into a line of the figure."""
MAX_TRAINING_POINTS = 100
HEADROOM = 0.25
"""The room for a rise, as a fraction of the range before it. A label gives the highest value beyond."""
LABEL_BOX = {"facecolor": "white", "edgecolor": "none", "pad": 1}


class Panel(NamedTuple):
    """The curves of one metric on one set."""

    title: str
    metric: str
    label: str
    curves: list[Curve]


def require_matplotlib(out: Path) -> None:
    """Raise a ValueError if a file is a figure, and that cannot be drawn."""
    if out.suffix.lower() in FIGURE_FORMATS and find_spec("matplotlib") is None:
        raise ValueError(f"{out}: a figure needs the extra `figures`: run `{install_command('figures')}`")


@contextmanager
def drawing(out: Path, height_in: float, layout: Any = "constrained") -> Iterator[Figure]:
    """Yield an empty figure for one column, and then write it in the format of the file's suffix."""
    from matplotlib import rc_context
    from matplotlib.figure import Figure

    content = io.BytesIO()
    suffix = out.suffix.lower()
    with rc_context(STYLE):
        figure = Figure(figsize=(WIDTH_IN, height_in), layout=layout)
        yield figure
        figure.savefig(content, format=suffix[1:], dpi=300, metadata=FIGURE_FORMATS[suffix])
    write_bytes(out, content.getvalue())


def write_figure(
    groups: Plotted, tables: Sequence[Table], scored: Sequence[Run], step: int | None, out: Path
) -> None:
    """Write the whole curves of the variants, with a line at the `step` of the scores if it is not the last.

    Raises:
        ValueError: No run has logged a value.
    """
    from matplotlib.lines import Line2D

    rows = _arrange_panels(groups, tables, scored)
    if not rows:
        raise ValueError(f"{out}: no run has logged a curve yet: wait for the first validation")
    keys = {}
    for color, (name, group) in enumerate(groups.items()):
        is_dotted = any(plotted.flaw and plotted.outcome["matched"] for plotted in group)
        keys[f"{name} ({_describe_seeds(group)})"] = Line2D([], [], **_style_of(color, is_dotted))
    if any(plotted.flaw for group in groups.values() for plotted in group):
        keys["failed or unfinished seed"] = Line2D(
            [], [], color="gray", linestyle=":", marker="x", markersize=3
        )
    if step:
        keys[f"scores of step {step}"] = Line2D([], [], color="gray", linestyle="--", linewidth=0.8)
    outcomes = [plotted.outcome for group in groups.values() for plotted in group]
    onset = min(
        (outcome["first_step"] or math.inf for outcome in filter(is_broken, outcomes)), default=math.inf
    )
    labels = [as_text(textwrap.fill(key, LINE_LENGTH)) for key in keys]
    columns = 2 if max(map(len, labels)) < LINE_LENGTH / 2 - 2 else 1
    legend_in = LEGEND_LINE_IN * (2 + sum(1 + label.count("\n") for label in labels) / columns)
    with drawing(out, min(PANEL_HEIGHT_IN * len(rows) + legend_in, MAX_HEIGHT_IN)) as figure:
        grid = figure.add_gridspec(len(rows), 2)
        for number, row in enumerate(rows):
            for column, panel in enumerate(row):
                axes = figure.add_subplot(grid[number, column if len(row) > 1 else slice(2)])
                _draw_panel(axes, panel, LINE_LENGTH // len(row) - 4, step, onset)
        has_bands = any(curve.interval for row in rows for panel in row for curve in panel.curves)
        title = "Mean and range over seeds" if has_bands else None
        figure.legend(
            keys.values(), labels, loc="outside lower center", ncols=columns, title=title, frameon=False
        )


def _describe_seeds(group: Sequence[PlottedRun]) -> str:
    """Count the seeds of a variant's mean, or all seeds if it has none, and those that are not sound."""
    matched = sum(plotted.outcome["matched"] for plotted in group)
    seeds = f"{matched} of " * (0 < matched < len(group)) + counted(len(group), "seed")
    flaws = Counter(plotted.flaw for plotted in group if plotted.flaw)
    return ", ".join(
        [
            seeds,
            *(f"{count} {flaw}" for flaw, count in flaws.items()),
            *["no mean"] * (not matched and len(group) > 1),
        ]
    )


def _arrange_panels(groups: Plotted, tables: Sequence[Table], scored: Sequence[Run]) -> list[list[Panel]]:
    """Return the rows of the figure. Each set's deciding metric comes first, and a lone one is wide."""
    deciding: list[Panel] = []
    others: list[Panel] = []
    for table in tables:
        for at, metric in enumerate(paper_metrics(table)):
            curves = step_curves(groups, table.split, metric, scored)
            title = table.title if at else describe_set(table)
            (others if at else deciding).append(
                Panel(title, metric, paper_label(metric, table.split), curves)
            )
    training = (
        Panel("training batches", EPE, "EPE (px)", step_curves(groups, "train", EPE)),
        Panel(TRAINING, EPE, "EPE (px)", step_curves(groups, TRAINING, EPE)),
        # Runs without ground truth have only their loss.
        Panel("training batches", "total_loss", "total loss", step_curves(groups, "train", "total_loss")),
    )
    panels = [panel for panel in (*deciding, *others) if panel.curves]
    panels += [panel for panel in training if panel.curves][:1]
    wide = int(len(deciding) == 1)
    return [[panel] for panel in panels[:wide]] + [panels[at : at + 2] for at in range(wide, len(panels), 2)]


def _draw_panel(axes: Axes, panel: Panel, title_length: int, step: int | None, onset: float) -> None:
    from matplotlib.ticker import EngFormatter, LogLocator, MaxNLocator, NullFormatter

    chart = make_chart(panel.title, "step", panel.metric, panel.curves, max_points=MAX_TRAINING_POINTS)
    curves = chart.curves if chart else panel.curves
    flawed = {curve.color for curve in curves if curve.is_dotted}
    for curve in curves:
        style = _style_of(curve.color, curve.is_dotted)
        marked: Any = math.ceil(curve.x.size / MAX_MARKERS) or 1
        if curve.kind != "variant":
            style |= {"marker": "x" if curve.is_dotted else "", "linewidth": 0.7 if curve.is_dotted else 0.4}
            marked = [at for at, value in enumerate(curve.y) if math.isfinite(value)][-1:]
        if curve.kind != "seed" or curve.color in flawed:  # The band stands for the seeds of a sound variant.
            axes.plot(curve.x, curve.y, markevery=marked, **style)
        if not curve.interval:
            continue
        low, high = curve.interval
        if curve.x.size == 1:
            axes.vlines(curve.x, low, high, color=style["color"], linewidth=0.8)
        else:
            axes.fill_between(curve.x, low, high, color=style["color"], alpha=0.15, linewidth=0)
    if step:
        axes.axvline(step, color="gray", linestyle="--", linewidth=0.8)
    top = _find_top(curves, onset)
    if chart and chart.logarithmic and 10 * axes.dataLim.ymin <= top:
        axes.set_yscale("log")
        is_steep = axes.dataLim.ymax > 100 * axes.dataLim.ymin
        axes.yaxis.set_major_locator(LogLocator(subs=(1,) if is_steep else (1, 2, 5), numticks=6))
        axes.yaxis.set_major_formatter("{x:,.10g}")
        axes.yaxis.set_minor_formatter(NullFormatter())
    if top < axes.dataLim.ymax:
        axes.set_ylim(axes.dataLim.ymin - 0.05 * min(top - axes.dataLim.ymin, axes.dataLim.ymin), top)
        axes.text(
            1, 1, f"↑ {axes.dataLim.ymax:.3g}", transform=axes.transAxes, ha="right", va="top", bbox=LABEL_BOX
        )
    averaged = f", means of {chart.stretch}" if chart and chart.stretch > 1 else ""
    title = textwrap.fill(panel.title + averaged, title_length)
    label = textwrap.fill(panel.label, 18)
    axes.set(title=as_text(title), xlabel="training step", ylabel=as_text(label))
    axes.xaxis.set_major_locator(MaxNLocator(3, integer=True, steps=[1, 2, 2.5, 5, 10]))
    axes.xaxis.set_major_formatter(EngFormatter(sep=""))
    axes.grid(linewidth=0.4, alpha=0.4)


def _find_top(curves: Sequence[Curve], onset: float) -> float:
    """Return the end of the value axis. It leaves out most of the rise that follows the first failure."""
    kept = [curve.y[curve.x < onset] if curve.is_dotted else curve.y for curve in curves]
    values = np.ma.masked_invalid(np.concatenate(kept)).compressed()
    if np.unique(values).size < 2:
        return math.inf
    return float(values.max() + HEADROOM * np.ptp(values))


def _style_of(color: int, is_dotted: bool) -> dict[str, Any]:
    """Give each variant a color and a marker, so that a print in gray still tells them apart."""
    marker = MARKERS[color % len(MARKERS)]
    line = {"linestyle": ":" if is_dotted else "-", "linewidth": 1.1}
    return {"color": COLORS[color % len(COLORS)], "marker": marker, "markersize": 3, **line}


def as_text(name: str) -> str:
    """Keep Matplotlib from reading a name as a formula."""
    return name.replace("$", r"\$")
