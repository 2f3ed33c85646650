"""Draw the path of a drive from above."""

import math
from collections.abc import Sequence
from typing import NamedTuple

import numpy as np

SIDE = 400
"""The width and the height of the drawing, in the units of its SVG."""
MARGIN = 36
MAX_POINTS = 3000
MAX_BREAKS = 200
MIN_EXTENT_M = 1.0
"""A shorter path is not drawn."""

type Point = tuple[float, float]


class DriveMap(NamedTuple):
    """The parts of the drawing. The first heading points up."""

    measured: str
    """The data of an SVG path."""
    bridged: str
    """The same for the steps whose length is not known."""
    start: Point
    end: Point
    breaks: list[Point]
    """The places after which the path is not related to the path before."""
    marks: list[Point]
    bar: float
    """The length of the scale bar."""
    bar_label: str


def draw_map(rows: np.ndarray, marked: Sequence[int]) -> DriveMap | None:
    """Chain the steps of a drive's rows, and mark some of them. Return None if the camera has not moved."""
    headings = np.cumsum(rows["turn_rad"], dtype=np.float64) - rows["turn_rad"]
    # With east as the real axis and north as the imaginary axis, a turn to the right is negative.
    steps = (rows["right_m"] + 1j * rows["ahead_m"]) * np.exp(-1j * headings)
    places = np.concatenate([[0], np.cumsum(steps)])
    points = np.column_stack([places.real, -places.imag])
    extent_m = float(np.ptp(points, axis=0).max())
    if not extent_m >= MIN_EXTENT_M:
        return None
    scale = (SIDE - 2 * MARGIN) / extent_m
    center = (points.min(axis=0) + points.max(axis=0)) / 2
    drawn = ((points - center) * scale + SIDE / 2).round(1)

    def point(row: int) -> Point:
        return float(drawn[row, 0]), float(drawn[row, 1])

    paths: dict[bool, list[str]] = {False: [], True: []}
    stride = math.ceil(len(rows) / MAX_POINTS)
    was_bridged = None
    for first in range(0, len(rows), stride):
        is_bridged = bool(rows["is_bridged"][first : first + stride].mean() > 0.5)
        if is_bridged != was_bridged:
            paths[is_bridged].append("M{:g} {:g}".format(*point(first)))
        paths[is_bridged].append("L{:g} {:g}".format(*point(min(first + stride, len(rows)))))
        was_bridged = is_bridged
    decade = 10.0 ** math.floor(math.log10(extent_m / 3))
    bar_m = max((factor * decade for factor in (2, 5) if factor * decade <= extent_m / 3), default=decade)
    return DriveMap(
        measured="".join(paths[False]),
        bridged="".join(paths[True]),
        start=point(0),
        end=point(-1),
        breaks=[point(row) for row in np.flatnonzero(rows["is_broken"])[:MAX_BREAKS].tolist()],
        marks=[point(row) for row in marked],
        bar=round(bar_m * scale, 1),
        bar_label=f"{bar_m / 1000:g} km" if bar_m >= 1000 else f"{bar_m:g} m",
    )
