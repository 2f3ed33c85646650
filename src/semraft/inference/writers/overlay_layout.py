"""The panels that an overlay shows beside the flow: a second network's flow, and the outputs of heads."""

import math
from typing import Literal, NamedTuple

import numpy as np

from semraft.inference.writers.comparison import Comparison
from semraft.inference.writers.flow_picture import Outlines, draw_flow, draw_planes
from semraft.inference.writers.overlay import Drawing
from semraft.inference.writers.panels import (
    OCCLUDED_COLOR,
    arrange,
    draw_class_legend,
    draw_classes,
    draw_difference,
    draw_title,
    tint,
)
from semraft.inference.writers.planes import Planes
from semraft.ops.classes import CLASSES
from semraft.sample import ClassList, Estimate, Image, Labels, required

Panel = Literal[
    "flow", "against", "difference", "class difference", "labels", "against labels", "occlusion", "frame"
]

MAX_PANELS = 4
WIDE_ASPECT = 1.8
"""Two panels of wider frames are stacked, and others lie side by side."""
DIFFERENCE_FRAC = 0.2
"""The difference that has the brightest color, as a fraction of the flow that has the full color."""
LINES_PER_PANEL = 16
"""A line of text is as high as a panel's shorter side divided by this."""
MIN_LINE_PX = 16
MAX_LEGEND_CLASSES = 40
"""With more classes, the legend shows the largest ones of each frame, in `LEGEND_LINES` lines."""
LEGEND_LINES = 4


class Layout(NamedTuple):
    """The panels of an overlay, row by row. Each has the size of a frame, and the first is the flow."""

    panels: tuple[Panel, ...]
    columns: int

    @classmethod
    def of(cls, others: list[Panel], size: tuple[int, ...]) -> Layout:
        """Arrange the flow and the first of some other panels, for frames of this height and width."""
        panels: list[Panel] = ["flow", *others]
        if len(panels) > 2:
            panels.append("frame")
            return cls(tuple(panels[:MAX_PANELS]), 2)
        return cls(tuple(panels), 1 if size[1] > WIDE_ASPECT * size[0] else len(panels))

    def draw(
        self,
        fastest_px: float,
        frame: Image,
        estimate: Estimate,
        outlines: Outlines,
        comparison: Comparison | None,
    ) -> Drawing:
        """Draw a pair's image for `OverlayParts.append`. Any thread may call this."""
        # Outlines in only one of two flows would look like a difference.
        planes = draw_planes(frame, estimate.flows[-1], fastest_px, outlines if comparison is None else ())
        top = 0
        if len(self.panels) > 1:
            titled = [("flow" if comparison is None else comparison.captions[0], planes.to_rgb())]
            titled += [
                _draw_panel(panel, fastest_px, frame, estimate, comparison) for panel in self.panels[1:]
            ]
            planes = Planes.from_rgb(self._join(titled, estimate, comparison))
            top = _line_px(frame.shape)
        return Drawing(planes, (0, top, frame.shape[1], top + frame.shape[0]))

    def _join(
        self, titled: list[tuple[str, Image]], estimate: Estimate, comparison: Comparison | None
    ) -> np.ndarray:
        size = titled[0][1].shape
        line_px = _line_px(size)
        tiles = [np.vstack([draw_title(title, size[1], line_px), image]) for title, image in titled]
        grid = arrange(tiles, self.columns)
        if "labels" not in self.panels:
            return grid
        rows = [grid, _draw_legend(required(estimate.labels1), estimate.classes, grid.shape[1], line_px)]
        if comparison is not None and comparison.further_classes(estimate):
            second = required(comparison.decoded)
            rows.append(_draw_legend(second.labels, second.classes, grid.shape[1], line_px))
        return np.vstack(rows)


TWO_DECODERS = Layout(("flow", "against", "difference", "class difference", "labels", "against labels"), 2)
"""The layout that compares two networks with decoders."""


def _draw_legend(labels: Labels, classes: ClassList, width: int, line_px: int) -> np.ndarray:
    """Draw a legend that has the same height in every frame."""
    count = len(classes or CLASSES)
    if count <= MAX_LEGEND_CLASSES:
        return draw_class_legend(range(count), width, line_px, classes)
    areas = np.bincount(labels.ravel())
    largest = np.argsort(-areas, kind="stable")[: np.count_nonzero(areas)].tolist()
    legend = np.full((LEGEND_LINES * line_px, width, 3), 255, np.uint8)
    drawn = draw_class_legend(largest, width, line_px, classes)[: len(legend)]
    legend[: len(drawn)] = drawn
    return legend


def _line_px(size: tuple[int, ...]) -> int:
    return max(math.ceil(min(size[:2]) / LINES_PER_PANEL), MIN_LINE_PX)


def _draw_panel(
    panel: Panel, fastest_px: float, frame: Image, estimate: Estimate, against: Comparison | None
) -> tuple[str, Image]:
    if panel == "against":
        return required(against).captions[1], draw_flow(frame, required(against).flow, fastest_px)
    if panel == "difference":
        comparison = required(against)
        largest_px = DIFFERENCE_FRAC * fastest_px
        return comparison.describe(largest_px), draw_difference(comparison.difference_px, largest_px)
    if panel == "against labels":
        return required(required(against).decoded).draw_second(frame)
    if panel == "class difference":
        return required(required(against).decoded).draw_difference(frame)
    owner = "" if against is None else " of A"
    if panel == "labels":
        return f"classes{owner}", draw_classes(frame, required(estimate.labels1), estimate.classes)
    if panel == "occlusion":
        return f"occlusion head{owner}, in magenta", tint(frame, required(estimate.occluded1), OCCLUDED_COLOR)
    return "frame", frame
