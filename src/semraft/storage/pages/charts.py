"""The data of the charts that charts.js draws."""

import json
import math
from collections.abc import Sequence
from typing import Literal, NamedTuple

import numpy as np
from jaxtyping import Float64, Shaped

TABLE_STEPS = 4
"""The number of steps in the table that replaces a chart when scripts are disabled."""


class Curve(NamedTuple):
    """One metric of a mean (kind `variant`), of a run in that mean (`seed`), or of another run (`apart`).

    `color` is the index of the variant. `opacity` tells apart the curves of one variant's iterations.
    `interval` holds the lower and the upper ends of a band, which are the extreme seeds of a mean.
    """

    label: str
    color: int
    x: Shaped[np.ndarray, " points"]
    y: Float64[np.ndarray, " points"]
    kind: Literal["seed", "apart", "variant"] = "variant"
    spread: Float64[np.ndarray, " points"] = np.empty(0)
    """The standard deviation of a measurement, which is drawn as a band too."""
    opacity: float = 1.0
    interval: tuple[Float64[np.ndarray, " points"], ...] = ()
    is_dotted: bool = False
    """Whether it shows a run that has failed or is unfinished."""


class Mark(NamedTuple):
    """The step at which a run went wrong, with a description and the index of the run's variant."""

    step: float
    label: str
    color: int


class Chart(NamedTuple):
    """The curves of one metric over steps, iterations or "time". Each point averages `stretch` values."""

    title: str
    unit: str
    x_label: str
    logarithmic: bool
    stretch: int
    curves: list[Curve]
    marks: list[Mark]
    shaded: Sequence[tuple[float, float]] = ()
    """The ranges of the horizontal axis that have a gray background."""

    def to_json(self) -> str:
        """Serialize the curves for charts.js. Values are rounded to five digits, or null if not finite."""
        lines = [
            {
                "label": curve.label,
                "color": curve.color,
                "kind": curve.kind,
                **({"opacity": curve.opacity} if curve.opacity < 1 else {}),
                "x": [float(f"{step:.6g}") for step in curve.x],
                "y": [_rounded(value) for value in curve.y],
                "spread": [_rounded(value) for value in curve.spread] if curve.spread.any() else [],
                **({"dotted": True} if curve.is_dotted else {}),
                **({"interval": [[*map(_rounded, end)] for end in curve.interval]} if curve.interval else {}),
            }
            for curve in self.curves
        ]
        marks = [mark._asdict() for mark in self.marks]
        contents: dict[str, object] = {
            "axis": self.x_label,
            "logarithmic": self.logarithmic,
            "lines": lines,
            "marks": marks,
        }
        if self.shaded:
            contents["shaded"] = self.shaded
        return json.dumps(contents, separators=(",", ":"))

    def table(self) -> tuple[list[str], list[tuple[str, list[str]]]]:
        """Return a few steps, including the first and last, and the values of each curve at these steps."""
        steps = np.unique(np.concatenate([curve.x for curve in self.curves]))
        places = np.linspace(0, steps.size - 1, min(TABLE_STEPS, steps.size)).round().astype(int)
        shown = steps[places].tolist()
        rows = []
        for curve in self.curves:
            values = dict(zip(curve.x.tolist(), curve.y.tolist(), strict=True))
            row_values = [_rounded(values.get(step, math.nan)) for step in shown]
            rows.append((curve.label, ["-" if value is None else f"{value:g}" for value in row_values]))
        return [f"{step:g}" if step < 1e6 else str(int(step)) for step in shown], rows


def format_clock(seconds: float, decimals: int = 1) -> str:
    """Write a time as a video player does: 1:05.2, or 1:01:05.2 from an hour on."""
    minutes, rest = divmod(round(seconds, decimals), 60)
    hours, minutes = divmod(int(minutes), 60)
    start = f"{hours}:{minutes:02}" if hours else str(minutes)
    return f"{start}:{rest:0{3 + decimals if decimals else 2}.{decimals}f}"


def _rounded(value: float) -> float | None:
    return float(f"{value:.5g}") if math.isfinite(value) else None
