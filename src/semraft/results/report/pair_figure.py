"""Draw the flow and the error of several methods on some pairs, as a figure for one column of a paper."""

import math
import textwrap
from collections.abc import Mapping, Sequence
from pathlib import Path
from statistics import median_low
from typing import TYPE_CHECKING, NamedTuple

import numpy as np

from semraft.ops.color import color_wheel_legend
from semraft.results.analysis.conclusion import with_unit
from semraft.results.analysis.metric_names import metric_label
from semraft.results.analysis.runs import SavedPair
from semraft.results.report.pair_pictures import (
    change_colors,
    change_scale_px,
    error_colors,
    error_picture,
    error_scale_px,
    flow_picture,
    flow_scale_px,
    shrink,
)
from semraft.results.report.paper_figure import MAX_HEIGHT_IN, WIDTH_IN, as_text, drawing

if TYPE_CHECKING:
    from matplotlib.figure import Figure

MAX_ROWS = 18
"""The number of rows that fit on a page. A pair has one row for its frame, and one for each method."""
LINE_IN = 0.115
GAP_IN = 0.04
SCALES_IN = 0.5
CELL_IN = (WIDTH_IN - GAP_IN) / 2
TITLE_LENGTH = 27
SCORES_LENGTH = 62


class ScoredPair(NamedTuple):
    """A pair with the flow of one method, and the scores of that flow."""

    pair: SavedPair
    scores: Mapping[str, float]


class _Cell(NamedTuple):
    title: str
    picture: np.ndarray
    scores: str = ""


def write_pair_figure(
    pairs: Sequence[Mapping[str, ScoredPair]], out: Path, metric: str, references: Mapping[str, str]
) -> None:
    """Write the figure, given the result of each method on each pair. All images share one scale.

    Args:
        metric: The deciding metric, which each method's title gives first.
        references: The method that a variant is compared with. The variant shows its change in error.
    """
    every = [scored.pair for by_method in pairs for scored in by_method.values()]
    flow_px = max(map(flow_scale_px, every))
    # The middle method sets the scale, so that a poor one does not hide the differences between the others.
    error_px = median_low(
        error_scale_px([each[name].pair for each in pairs if name in each]) for name in pairs[0]
    )
    bases = [
        {name: each[base].pair for name, base in references.items() if {name, base} <= each.keys()}
        for each in pairs
    ]
    compared = [
        (each[name].pair, of_pair[name])
        for each, of_pair in zip(pairs, bases, strict=True)
        for name in of_pair
    ]
    change_px = change_scale_px(compared)
    rows = []
    for by_method, of_pair in zip(pairs, bases, strict=True):
        first = next(iter(by_method.values())).pair
        truth = flow_picture(first.flow_gt, first.valid, flow_px)
        rows.append([_Cell(first.id, shrink(first.image1)), _Cell("ground truth", truth)])
        for name, (pair, scores) in by_method.items():
            flow = flow_picture(pair.flow, np.isfinite(pair.flow).all(axis=2), flow_px)
            error = _Cell("error", error_picture(pair, error_px))
            if name in of_pair:
                error = _Cell(
                    f"change from {references[name]}", error_picture(pair, change_px, of_pair[name])
                )
            rows.append([_Cell(name, flow, _describe(scores, metric)), error])
    if len(rows) > MAX_ROWS:
        raise ValueError(
            f"{out} would have {len(rows)} rows of images, but a page holds {MAX_ROWS}: choose fewer pairs "
            "or methods"
        )
    ramp = np.linspace(0, 1, 256, dtype=np.float32)[None].repeat(12, 0)
    scales = [_Cell(f"error: 0 to {error_px:g} px or more", error_colors(ramp))]
    if compared:
        scales.append(
            _Cell(
                f"change: \N{MINUS SIGN}{change_px:g} (better) to +{change_px:g} px",
                change_colors(2 * ramp - 1),
            )
        )
    _lay_out(rows, scales, f"flow: up to {flow_px:g} px\ngray: no ground truth", out)


def _describe(scores: Mapping[str, float], metric: str) -> str:
    if not scores.get("valid"):
        return "no ground truth"
    texts = []
    for name in ("epe", "fl") if metric == "epe" else (metric, "epe"):
        value = scores.get(name, math.nan)
        texts.append(f"{metric_label(name)} {'infinite' if math.isinf(value) else with_unit(name, value)}")
    return textwrap.fill(", ".join(texts), SCORES_LENGTH)


def _lay_out(rows: Sequence[Sequence[_Cell]], scales: Sequence[_Cell], legend: str, out: Path) -> None:
    """Draw the rows of two images, and below them the color wheel with its legend, and the scales."""
    rows = [[cell._replace(title=textwrap.fill(cell.title, TITLE_LENGTH)) for cell in row] for row in rows]
    titles_in = [GAP_IN + LINE_IN * (1 + max(cell.title.count("\n") for cell in row)) for row in rows]
    scores_in = [LINE_IN * len(row[0].scores.splitlines()) + GAP_IN for row in rows]
    text_in = SCALES_IN + sum(titles_in) + sum(scores_in)
    heights_in = np.array([CELL_IN * row[0].picture.shape[0] / row[0].picture.shape[1] for row in rows])
    # On a full page, the images shrink and the text keeps its size.
    heights_in *= np.clip((MAX_HEIGHT_IN - text_in) / heights_in.sum(), 0.05, 1)
    bottom_in = text_in + heights_in.sum()
    with drawing(out, bottom_in, layout="none") as figure:
        for row, title_in, height_in, below_in in zip(rows, titles_in, heights_in, scores_in, strict=True):
            bottom_in -= title_in + height_in
            for left_in, cell in zip((0, CELL_IN + GAP_IN), row, strict=True):
                _draw_cell(figure, cell, (left_in, bottom_in, CELL_IN, height_in))
            figure.text(
                0, bottom_in - 0.02, as_text(row[0].scores), va="top", transform=figure.dpi_scale_trans
            )
            bottom_in -= below_in
        for scale, scale_in in zip(scales, (0.25, 0.02), strict=False):
            _draw_cell(figure, scale, (CELL_IN + GAP_IN, scale_in, CELL_IN, 0.08))
        _draw_cell(figure, _Cell("", color_wheel_legend(96)), (0, 0.1, 0.32, 0.32))
        figure.text(0.38, 0.26, legend, va="center", transform=figure.dpi_scale_trans)


def _draw_cell(figure: Figure, cell: _Cell, box_in: tuple[float, float, float, float]) -> None:
    """Draw an image below its title, given the left edge, the bottom, the width and the height."""
    left, bottom, width, height = np.divide(box_in, np.tile(figure.get_size_inches(), 2))
    axes = figure.add_axes((left, bottom, width, height), anchor="SW")
    axes.imshow(cell.picture, interpolation="none")
    axes.set_title(as_text(cell.title), loc="left", pad=2)
    axes.set(xticks=[], yticks=[], frame_on=bool(cell.title))
    axes.spines[:].set(visible=True, color="lightgray", linewidth=0.4)  # A slow flow is as white as the page.
