"""Read the JSON files of ClearML: the scalars that its SDK returns, and a plot from its web page."""

import math
import re
from collections.abc import Iterator
from pathlib import Path

import msgspec

from semraft.runs.foreign.logged import Logged, Point
from semraft.runs.foreign.names import SEED
from semraft.runs.foreign.tags import parse_tag
from semraft.runs.scores import EPE, IMAGE_MEAN
from semraft.storage.records import parse_json, validate_schema
from semraft.storage.table_rows import read_lines

MAX_STEP = 1e11
"""A larger x is a time in milliseconds."""


class _Trace(msgspec.Struct, rename="camel"):
    x: list[float | str]
    y: list[float | None]
    name: str = ""
    task: str = ""
    color_key: str = ""
    """Only a comparison that is grouped by metric has it. Its names are "series - task"."""


def read_clearml(file: Path) -> Iterator[Logged]:
    """Yield the curves of a file, which is named after its run, or after its plot if it was downloaded."""
    curves = list(_read_curves(file))
    # ClearML stores NaN and infinity as 0, which no error is. A share or a loss term may really be 0.
    totals = {
        (curve.place, curve.task, point.step): point.value
        for curve in curves
        if parse_tag(curve.tag) == ("train", "total_loss")
        for point in curve.points
    }
    for curve in curves:
        _, metric = parse_tag(curve.tag) or ("", "")
        has_acted = False
        for at, point in enumerate(curve.points):
            total = totals.get((curve.place, curve.task, point.step), 0 if metric == "flow_loss" else 1)
            is_lost_term = metric.endswith("loss") and has_acted and not abs(total) > 0
            if not point.value and (is_lost_term or metric in (EPE, IMAGE_MEAN, "fl", "total_loss")):
                curve.points[at] = point._replace(value=math.nan)
            has_acted |= bool(point.value)
        yield curve


def _read_curves(file: Path) -> Iterator[Logged]:
    content = parse_json(file, "".join(read_lines(file)).encode())
    if not isinstance(content, list):
        for title, plot in validate_schema(file, content, dict[str, dict[str, _Trace]]).items():
            if not title.startswith(":monitor:"):  # The machine's load is logged by seconds.
                yield from (_to_curve(file, file.stem, title, name, trace) for name, trace in plot.items())
        return
    traces = validate_schema(file, content, list[_Trace])
    if SEED.match(file.stem):
        raise ValueError(f"{file}: give this plot its title as its name, and put it into its run's folder")
    title, _, shown = re.sub(r"( - +Iterations)?( ?\(\d+\))?$", "", file.stem).partition(" - ")
    is_one_task = len({trace.task for trace in traces}) == 1 and traces[0].task
    for trace in traces:
        if trace.color_key:
            series, _, run = trace.name.partition(" - ")
            yield _to_curve(file, run, title, series, trace)
        elif is_one_task and not SEED.match(trace.name):
            yield _to_curve(file, "", title, trace.name, trace)
        else:
            yield _to_curve(file, trace.name, title, shown or title, trace)


def _to_curve(file: Path, run: str, title: str, series: str, trace: _Trace) -> Logged:
    """Restore TensorBoard's tag, which ClearML splits at its last slash or else repeats."""
    steps = [int(x) for x in trace.x if isinstance(x, float) and x.is_integer() and x < MAX_STEP]
    if not len(steps) == len(trace.x) == len(trace.y):
        raise ValueError(f"{file}: {series} has no step for each value: export it over the axis Iterations")
    tag = series if title in (series, "Scalars") else f"{title}/{series}"
    points = [Point(0, step, math.nan if y is None else y) for step, y in zip(steps, trace.y, strict=True)]
    return Logged(file, file.parent / run.lstrip("/"), tag, points, task=trace.task)
