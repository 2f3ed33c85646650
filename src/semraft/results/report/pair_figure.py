"""Draw the flow and the error of several methods on some pairs, as a figure for print."""

import math
import textwrap
from collections.abc import Mapping, Sequence
from itertools import batched, chain
from pathlib import Path
from statistics import median_low
from typing import TYPE_CHECKING, NamedTuple

import numpy as np

from semraft.ops.classes import THINGS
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
from semraft.results.report.paper_figure import (
    MAX_HEIGHT_IN,
    WIDTH_IN,
    as_text,
    count_letters,
    drawing,
    font_size_in,
)

if TYPE_CHECKING:
    from matplotlib.figure import Figure

MAX_ROWS = 18
"""The number of rows that fit below each other. A pair has one for its frame, and one for each method."""
MIN_PAIR_IN = 2.7
"""The width that a pair needs to stand beside another."""
GAP_IN = 0.04
LINE_EM, SCALES_EM = 1.18, 5.2
"""The heights of a line and of the color scales, in units of the font's size."""
TITLE_BOX = {"facecolor": "white", "edgecolor": "none", "alpha": 0.85, "pad": 0.8}


class ScoredPair(NamedTuple):
    """A pair with the flow of one method, and the scores of that flow."""

    pair: SavedPair
    scores: Mapping[str, float]


class _Cell(NamedTuple):
    title: str
    picture: np.ndarray
    scores: str = ""
    outlined: np.ndarray | None = None
    """The mask of the people and vehicles."""


type _Row = tuple[_Cell, _Cell]


def write_pair_figure(
    pairs: Sequence[Mapping[str, ScoredPair]],
    out: Path,
    metric: str,
    references: Mapping[str, str],
    width_in: float | None = None,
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
    blocks: list[list[_Row]] = []
    for by_method, of_pair in zip(pairs, bases, strict=True):
        first = next(iter(by_method.values())).pair
        truth = flow_picture(first.flow_gt, first.valid, flow_px)
        rows = [(_Cell(first.id, shrink(first.image1)), _Cell("ground truth", truth))]
        objects = None if first.labels1 is None else np.isin(shrink(first.labels1, nearest=True), THINGS)
        for name, (pair, scores) in by_method.items():
            flow = flow_picture(pair.flow, np.isfinite(pair.flow).all(axis=2), flow_px)
            error = _Cell("error", error_picture(pair, error_px))
            if name in of_pair:
                change = error_picture(pair, change_px, of_pair[name])
                outlined = objects if objects is not None and objects.any() else None
                error = _Cell(f"change from {references[name]}", change, outlined=outlined)
            rows.append((_Cell(name, flow, _describe(scores, metric)), error))
        blocks.append(rows)
    width_in = width_in or WIDTH_IN
    per_column = math.ceil(len(blocks) / max(int(width_in / MIN_PAIR_IN), 1))
    columns = [list(chain(*column)) for column in batched(blocks, per_column, strict=False)]
    if (count := max(map(len, columns))) > MAX_ROWS:
        raise ValueError(
            f"{out} would have {count} rows of images, but a page holds {MAX_ROWS}: choose fewer pairs "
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
    legend = [f"flow: up to {flow_px:g} px", "gray: no ground truth"]
    if any(error.outlined is not None for _, error in chain(*blocks)):
        legend.append("lines: people, vehicles")
    _lay_out(columns, scales, "\n".join(legend), width_in, out)


def _describe(scores: Mapping[str, float], metric: str) -> str:
    if not scores.get("valid"):
        return "no ground truth"
    texts = []
    for name in ("epe", "fl") if metric == "epe" else (metric, "epe"):
        value = scores.get(name, math.nan)
        texts.append(f"{metric_label(name)} {'infinite' if math.isinf(value) else with_unit(name, value)}")
    return ", ".join(texts)


def _lay_out(
    columns: Sequence[Sequence[_Row]], scales: Sequence[_Cell], legend: str, width_in: float, out: Path
) -> None:
    """Draw columns with rows of two images, and below them the color wheel, its legend and the scales."""
    em_in = font_size_in(width_in)
    cell_in = (width_in + 3 * GAP_IN) / len(columns) / 2 - 2 * GAP_IN
    letters = count_letters(cell_in, 0.9 * em_in)  # Digits and spaces are narrower than the average.
    columns = [[(_wrap(left, letters), _wrap(right, letters)) for left, right in rows] for rows in columns]
    heights_in = [np.array([_measure(row, cell_in, em_in) for row in rows]) for rows in columns]
    room_in = MAX_HEIGHT_IN - SCALES_EM * em_in
    # On a full page, the titles move into the images, and then the images shrink. The text keeps its size.
    is_full = max(each.sum() for each in heights_in) > room_in
    for each in heights_in:
        each[:, 0] *= not is_full
    factor = min((room_in - each[:, ::2].sum()) / each[:, 1].sum() for each in heights_in)
    for each in heights_in:
        each[:, 1] *= np.clip(factor, 0.05, 1)
    top_in = max(each.sum() for each in heights_in) + SCALES_EM * em_in
    with drawing(out, width_in, top_in, layout="none") as figure:
        inches = figure.dpi_scale_trans
        for number, (rows, of_rows) in enumerate(zip(columns, heights_in, strict=True)):
            left_in, bottom_in = number * 2 * (cell_in + 2 * GAP_IN), top_in
            for row, (title_in, height_in, below_in) in zip(rows, of_rows, strict=True):
                bottom_in -= title_in + height_in
                for shift_in, cell in zip((0, cell_in + GAP_IN), row, strict=True):
                    _draw_cell(figure, cell, (left_in + shift_in, bottom_in, cell_in, height_in), is_full)
                figure.text(left_in, bottom_in - 0.02, as_text(row[0].scores), va="top", transform=inches)
                bottom_in -= below_in
        half_in = (width_in + GAP_IN) / 2
        for scale, bottom_em in zip(scales, (2.6, 0.2), strict=False):
            _draw_cell(figure, scale, (half_in, bottom_em * em_in, width_in - half_in, 0.8 * em_in))
        _draw_cell(figure, _Cell("", color_wheel_legend(96)), (0, em_in, 3.2 * em_in, 3.2 * em_in))
        figure.text(3.7 * em_in, 2.6 * em_in, legend, va="center", transform=inches)


def _wrap(cell: _Cell, letters: int) -> _Cell:
    """Break the title into lines of a cell's width, and the scores into those of two cells."""
    return cell._replace(
        title=textwrap.fill(cell.title, letters), scores=textwrap.fill(cell.scores, int(2.3 * letters))
    )


def _measure(row: _Row, cell_in: float, em_in: float) -> tuple[float, float, float]:
    """Return the heights of a row's titles, of its images and of its scores."""
    height, width = row[0].picture.shape[:2]
    titles = max(len(cell.title.splitlines()) for cell in row)
    scores = len(row[0].scores.splitlines())
    return GAP_IN + LINE_EM * em_in * titles, cell_in * height / width, GAP_IN + LINE_EM * em_in * scores


def _draw_cell(
    figure: Figure, cell: _Cell, box_in: tuple[float, float, float, float], has_title_inside: bool = False
) -> None:
    """Draw an image with its title, given the left edge, the bottom, the width and the height."""
    left, bottom, width, height = np.divide(box_in, np.tile(figure.get_size_inches(), 2))
    axes = figure.add_axes((left, bottom, width, height), anchor="SW")
    axes.imshow(cell.picture, interpolation="none")
    if cell.outlined is not None:
        axes.contour(cell.outlined, [0.5], colors="white", linewidths=0.4)
    if has_title_inside:
        axes.set_title(as_text(cell.title), loc="left", x=0.01, y=1, pad=-1, va="top", bbox=TITLE_BOX)
    else:
        axes.set_title(as_text(cell.title), loc="left", pad=2)
    axes.set(xticks=[], yticks=[], frame_on=bool(cell.title))
    axes.spines[:].set(visible=True, color="lightgray", linewidth=0.4)  # A slow flow is as white as the page.
