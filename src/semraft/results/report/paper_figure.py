"""Draw the curves of a report as a figure for a paper, with the optional package Matplotlib."""

import io
import math
import textwrap
from collections import Counter
from collections.abc import Iterator, Sequence
from contextlib import contextmanager
from importlib.util import find_spec
from itertools import accumulate, pairwise
from pathlib import Path
from typing import TYPE_CHECKING, Any

import numpy as np

from semraft.config.figures import FigureOptions
from semraft.results.analysis.conclusion import counted
from semraft.results.analysis.records import Summary
from semraft.results.analysis.runs import Run
from semraft.results.report.figure_panels import ITERATIONS, Panel, choose_panels
from semraft.results.report.figures import Plotted, PlottedRun, make_chart
from semraft.storage.atomic import write_bytes
from semraft.storage.pages.charts import Curve
from semraft.storage.suffixes import FIGURES
from semraft.system.extras import install_command

if TYPE_CHECKING:
    from matplotlib.axes import Axes
    from matplotlib.figure import Figure
    from matplotlib.lines import Line2D

METADATA: dict[str, dict[str, None]] = {".pdf": {"CreationDate": None}, ".svg": {"Date": None}}
"""The metadata of each format. Without a date, the same runs give the same file."""
STYLE: dict[Any, Any] = {
    "axes.spines.top": False,
    "axes.spines.right": False,
    "pdf.fonttype": 42,  # Publishers reject Type 3 fonts.
    "svg.fonttype": "none",
    "svg.hashsalt": "semraft",
    "text.usetex": False,
}
FONT_SIZES = (
    "font.size",
    "axes.titlesize",
    "axes.labelsize",
    "xtick.labelsize",
    "ytick.labelsize",
    "legend.fontsize",
)
COLORS = ("#0072b2", "#d55e00", "#009e73", "#cc79a7", "#e69f00", "#56b4e9", "#000000")
"""The palette of Okabe and Ito, which readers with color blindness can distinguish."""
MARKERS = "os^Dv"
MAX_MARKERS = 12
WIDTH_IN, MAX_HEIGHT_IN = 3.25, 7.0
"""By default, a figure fits one column of a paper. It leaves room for its caption."""
WIDE_IN = 4.5
"""A figure of this width stands in a text of one column, whose font is larger."""
PANEL_WIDTH_EM, PANEL_HEIGHTS_EM = 15, (11, 15, 22)
"""The smallest width of a panel, and its smallest, usual and largest height, in units of the font's size."""
LEGEND_LINE_EM = 1.55
LETTER_EM = 0.67
"""The room that a letter needs on average."""
MAX_TRAINING_POINTS = 100
HEADROOM = 0.25
"""The room for a rise, as a fraction of the range before it. A label gives the highest value beyond."""
STEP_LINE: dict[str, Any] = {"color": "gray", "linestyle": "--", "linewidth": 0.8}
LABEL_BOX = {"facecolor": "white", "edgecolor": "none", "pad": 1}


def require_matplotlib(out: Path) -> None:
    """Raise a ValueError if a file is a figure, and that cannot be drawn."""
    if out.suffix.lower() in FIGURES and find_spec("matplotlib") is None:
        raise ValueError(f"{out}: a figure needs the extra `figures`: run `{install_command('figures')}`")


def font_size_in(width_in: float) -> float:
    """Return the size of the font in a figure of some width."""
    return (8 if width_in >= WIDE_IN else 7) / 72


def count_letters(length_in: float, em_in: float) -> int:
    """Return the number of letters that fit into a line."""
    return int(length_in / (LETTER_EM * em_in))


@contextmanager
def drawing(out: Path, width_in: float, height_in: float, layout: Any = "constrained") -> Iterator[Figure]:
    """Yield an empty figure, and then write it in the format of the file's suffix."""
    from matplotlib import rc_context
    from matplotlib.figure import Figure

    content = io.BytesIO()
    suffix = out.suffix.lower()
    style: dict[Any, Any] = STYLE | dict.fromkeys(FONT_SIZES, 72 * font_size_in(width_in))
    with rc_context(style):
        figure = Figure(figsize=(width_in, height_in), layout=layout)
        yield figure
        figure.savefig(content, format=suffix[1:], dpi=300, metadata=METADATA.get(suffix))
    write_bytes(out, content.getvalue())


def write_figure(
    groups: Plotted, numbers: Summary, scored: Sequence[Run], options: FigureOptions, out: Path
) -> None:
    """Write the curves of the variants, with a line at the step of the scores if it is not the last.

    Raises:
        ValueError: No run has logged a value.
    """
    panels = choose_panels(groups, numbers, scored, options)
    if not panels:
        raise ValueError(f"{out}: no run has logged a curve yet: wait for the first validation")
    width_in = options.width or WIDTH_IN
    em_in = font_size_in(width_in)
    rows = _arrange(panels, int(width_in / (PANEL_WIDTH_EM * em_in)))
    every = [plotted for group in groups.values() for plotted in group]
    # The step of the scores and the dates of the runs count in the unit of the first validation set.
    counts_epochs = any(run.has_own_axis(split) for run, _ in every for split in run.splits[:1])
    dated = [panel for panel in panels if panel.has_own_axis == counts_epochs]
    steps = [step for panel in dated for curve in panel.curves for step in curve.x]
    step = numbers["step"] if steps and min(steps) <= (numbers["step"] or -1) < max(steps) else None
    onsets = [plotted.outcome["first_step"] or math.inf for plotted in every if plotted.flaw]
    onset = min(onsets) if onsets and not options.steps else math.inf
    keys = _make_keys(groups, panels, step, options.steps[1] if options.steps else math.inf)
    letters = count_letters(width_in, em_in)
    labels = [as_text(textwrap.fill(key, letters)) for key in keys]
    columns = max(1, min(len(labels), letters // (max(map(len, labels)) + 3)))
    legend_lines = 2 + math.ceil(sum(1 + label.count("\n") for label in labels) / columns)
    legend_in = LEGEND_LINE_EM * em_in * legend_lines
    lowest_in, usual_in, highest_in = (height * em_in for height in PANEL_HEIGHTS_EM)
    panel_in = np.clip(0.7 * width_in / len(rows[-1]), usual_in, highest_in)
    panel_in = max(min(panel_in, (MAX_HEIGHT_IN - legend_in) / len(rows)), lowest_in)
    with drawing(out, width_in, panel_in * len(rows) + legend_in) as figure:
        cells = math.lcm(*map(len, rows))
        grid = figure.add_gridspec(len(rows), cells)
        for number, row in enumerate(rows):
            span = cells // len(row)
            for column, panel in enumerate(row):
                axes = figure.add_subplot(grid[number, column * span : (column + 1) * span])
                is_dated = panel.has_own_axis == counts_epochs
                _draw_panel(axes, panel, letters // len(row) - 4, onset if is_dated else math.inf)
                if step and is_dated:
                    axes.axvline(step, **STEP_LINE)
        has_bands = any(curve.interval for panel in panels for curve in panel.curves)
        title = "Mean and range over seeds" if has_bands else None
        figure.legend(
            keys.values(), labels, loc="outside lower center", ncols=columns, title=title, frameon=False
        )


def _arrange(panels: Sequence[Panel], max_columns: int) -> list[Sequence[Panel]]:
    """Divide the panels evenly among rows. The first rows may have fewer, which are then wider."""
    count = math.ceil(len(panels) / max(max_columns, 1))
    if len(panels) == max_columns == 2:  # A column has more room below a panel than beside it.
        count = 2
    ends = accumulate((len(panels) + number) // count for number in range(count))
    return [panels[start:end] for start, end in pairwise([0, *ends])]


def _make_keys(groups: Plotted, panels: Sequence[Panel], step: int | None, end: float) -> dict[str, Line2D]:
    """Return the legend's entries by their labels. `end` is the last step that the figure may show."""
    from matplotlib.lines import Line2D

    curves = [curve for panel in panels if not panel.is_by_iteration for curve in panel.curves]
    keys = {}
    for color, (name, group) in enumerate(groups.items()):
        is_dotted = any(plotted.flaw and plotted.outcome["matched"] for plotted in group)
        if any(curve.color == color for curve in curves):
            keys[f"{name} ({_describe_seeds(group, end)})"] = Line2D([], [], **_style_of(color, is_dotted))
    if any(curve.is_dotted and curve.kind != "variant" for curve in curves):
        is_judged = any(plotted.outcome["kind"] for group in groups.values() for plotted in group)
        label = "failed or unfinished seed" if is_judged else "seed with a curve that got worse"
        keys[label] = Line2D([], [], color="gray", linestyle=":", marker="x", markersize=3)
    if any(curve.kind == "apart" and not curve.is_dotted for curve in curves):
        keys["seed outside the means"] = Line2D([], [], color="gray", linewidth=0.4)
    if any(panel.is_by_iteration for panel in panels):
        for label, color in zip(("first iteration", "last iteration"), _color_iterations(2), strict=True):
            keys[label] = Line2D([], [], color=color)
    if step:
        keys[f"scores of step {step}"] = Line2D([], [], **STEP_LINE)
    return keys


def _color_iterations(count: int) -> np.ndarray:
    """Return a color for each iteration, from light to dark."""
    from matplotlib import colormaps

    return colormaps["viridis"](np.linspace(0.9, 0, count))


def _describe_seeds(group: Sequence[PlottedRun], end: float) -> str:
    """Count the seeds of a variant's mean, or all seeds if it has none, and those that are not healthy."""
    matched = sum(plotted.outcome["matched"] for plotted in group)
    seeds = f"{matched} of " * (0 < matched < len(group)) + counted(len(group), "seed")
    flaws = Counter(it.flaw + " later" * ((it.outcome["first_step"] or 0) > end) for it in group if it.flaw)
    return ", ".join(
        [
            seeds,
            *(f"{count} {flaw}" for flaw, count in flaws.items()),
            *["no mean"] * (not matched and len(group) > 1),
        ]
    )


def _draw_variants(axes: Axes, curves: Sequence[Curve]) -> None:
    flawed = {curve.color for curve in curves if curve.is_dotted}
    for curve in curves:
        style = _style_of(curve.color, curve.is_dotted)
        marked: Any = math.ceil(curve.x.size / MAX_MARKERS) or 1
        if curve.kind != "variant":
            style |= {"marker": "x" if curve.is_dotted else "", "linewidth": 0.7 if curve.is_dotted else 0.4}
            marked = [at for at, value in enumerate(curve.y) if math.isfinite(value)][-1:]
        # The band stands for the seeds of a healthy variant.
        if curve.kind != "seed" or curve.color in flawed:
            axes.plot(curve.x, curve.y, markevery=marked, **style)
        if not curve.interval:
            continue
        low, high = curve.interval
        if curve.x.size == 1:
            axes.vlines(curve.x, low, high, color=style["color"], linewidth=0.8)
        else:
            axes.fill_between(curve.x, low, high, color=style["color"], alpha=0.15, linewidth=0)


def _draw_panel(axes: Axes, panel: Panel, title_length: int, onset: float) -> None:
    from matplotlib.ticker import EngFormatter, LogLocator, MaxNLocator, NullFormatter

    metric = panel.metric.removesuffix(ITERATIONS)
    chart = make_chart(panel.title, "step", metric, panel.curves, max_points=MAX_TRAINING_POINTS)
    curves = chart.curves if chart else panel.curves
    if panel.is_by_iteration:
        for curve, color in zip(curves, _color_iterations(len(curves)), strict=True):
            axes.plot(curve.x, curve.y, color=color, linewidth=0.8, marker="." * (curve.x.size == 1))
    else:
        _draw_variants(axes, curves)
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
    axis = "step or epoch, as logged" if panel.has_own_axis else "training step"
    axes.set(title=as_text(title), xlabel=axis, ylabel=as_text(label))
    axes.xaxis.set_major_locator(
        MaxNLocator(max(3, title_length // 9), integer=True, steps=[1, 2, 2.5, 5, 10])
    )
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
