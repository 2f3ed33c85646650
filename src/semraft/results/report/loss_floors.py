"""Show how far each loss term can fall: its value on the prediction beside its value on the ground truth."""

from collections.abc import Iterator, Sequence
from typing import NamedTuple

import numpy as np

from semraft.results.analysis.runs import Run
from semraft.results.analysis.variants import quoted
from semraft.results.diagnosis.record import Series, lines_with_floor, series
from semraft.results.report.figures import (
    INITIAL_COLOR,
    MAX_ITERATION_POINTS,
    Plotted,
    list_matched,
    make_chart,
)
from semraft.runs.directory import HEALTH, PULSE
from semraft.runs.schema import StepLine
from semraft.storage.pages.charts import Chart, Curve
from semraft.storage.records import read_lines

V1 = "semantic-v1"

NEAR_FRAC = 0.5
"""A loss has little room to fall if its value on the ground truth is this fraction of its own, or more."""
SLIGHT_FALL = 0.2
"""A loss that has lost less than this fraction of its first value has hardly fallen."""
FIRST_LINES = 5
"""Number of log lines whose mean is the first value of a loss. A heavy term falls within a few more."""


class LossFloor(NamedTuple):
    """A variant's loss term on the ground truth (`floor`) and on the prediction."""

    variant: str
    term: str
    floor: float
    value: float
    chart: Chart | None
    steps: tuple[int, ...]
    """The steps whose batches the two values were measured on."""
    course: tuple[float, float] | None
    """The loss at the start and at the end of the training, if enough of it was logged."""

    @property
    def holds_v1_up(self) -> bool:
        """Whether the term is V1, has hardly fallen, and its value on the ground truth explains that."""
        has_stayed = self.course is not None and self.course[1] > (1 - SLIGHT_FALL) * self.course[0]
        return self.term == V1 and has_stayed and self.floor >= NEAR_FRAC * self.value

    @property
    def text(self) -> str:
        """The measured values, with the steps that they belong to."""
        course = ""
        if self.course:
            first, last = self.course
            change = f"{'fell' if last < first else 'rose'} by {_format_pct(100 * abs(last / first - 1))}"
            change += f", from {first:.3g} to {last:.3g}"
            course = f"The {self.term} loss of {quoted(self.variant)} {change}. "
        when = f"At step {self.steps[0]}"
        if len(self.steps) > 1:
            when = f"In steps {self.steps[0]} to {self.steps[-1]}"
        why = ", because the true flow varies inside a class" if self.term == V1 else ""
        start = f"{course}{when}, the ground truth itself has a {self.term} loss of {self.floor:.3g}{why}"
        reached = f"the flow of {quoted(self.variant)} has {self.value:.3g} there"
        if self.value <= self.floor:
            return f"{start}; {reached}, so even exact flow would not lower the loss."
        fall_pct = 100 * (self.value - self.floor) / max(abs(self.value), abs(self.floor))
        only = "only " if self.floor >= NEAR_FRAC * self.value and fall_pct >= 1 else ""
        return f"{start}; {reached}, so exact flow would lower the loss by {only}{_format_pct(fall_pct)}."


def _format_pct(size_pct: float) -> str:
    return f"{size_pct:.0f} %" if size_pct >= 1 else "less than 1 %"


def loss_floors(groups: Plotted, step: int | None) -> Iterator[LossFloor]:
    """Yield an entry for each variant's terms that act on the flow and were evaluated on the ground truth."""
    for color, variant, runs in list_matched(groups):
        terms = [term["name"] for term in runs[0].config.get("loss.terms", ())]
        logs = [(_read(run, HEALTH, step), _read(run, PULSE, step)) for run in runs if terms]
        for term in terms:
            records = [lines_with_floor(health, pulse, term) for health, pulse in logs]
            steps, floors, values = _mean_over_seeds(records, f"floor_{term}", f"value_{term}")
            # Nothing was measured, or the term does not tell the prediction from the ground truth.
            if np.allclose(floors, values):
                continue
            logged_steps, logged = _mean_over_seeds([pulse for _, pulse in logs], f"value_{term}")
            if not len(logged):
                logged_steps, logged = steps, values
            curves = [
                Curve(f"prediction of {variant}", color, steps, values),
                Curve("ground truth", INITIAL_COLOR, steps, floors),
            ]
            if len(steps) == 1:
                level = np.full(len(logged), floors[0])
                curves = [
                    curves[0]._replace(x=logged_steps, y=logged),
                    Curve(f"ground truth at step {steps[0]}", INITIAL_COLOR, logged_steps, level),
                ]
            chart = make_chart(f"{term} loss of {variant}", "step", "", curves, (), MAX_ITERATION_POINTS)
            late = slice(len(steps) // 2, None)
            floor, value = float(floors[late].mean()), float(values[late].mean())
            measured = tuple(steps[late].tolist())
            yield LossFloor(variant, term, floor, value, chart, measured, _find_course(logged))


def _find_course(losses: np.ndarray) -> tuple[float, float] | None:
    """Return the means of the first few and of the last quarter of some losses."""
    quarter = max(len(losses) // 4, 1)
    first = float(losses[: min(FIRST_LINES, quarter)].mean())
    return (first, float(losses[-quarter:].mean())) if len(losses) > 1 and first > 0 else None


def _read(run: Run, name: str, step: int | None) -> Series:
    """Read one of the monitor's files up to the reported step."""
    return series(read_lines(run.path / name, StepLine).records).between(0, step or run.steps)


def _mean_over_seeds(records: Sequence[Series], *names: str) -> tuple[np.ndarray, ...]:
    """Return the steps at which some statistics were measured, and the mean of each."""
    measured = [record.finite(*names) for record in records]
    steps, *columns = (np.concatenate(parts) for parts in zip(*measured, strict=True))
    distinct, place, counts = np.unique(steps, return_inverse=True, return_counts=True)
    return distinct, *(np.bincount(place, column) / counts for column in columns)
