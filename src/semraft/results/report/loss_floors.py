"""Show how far each loss term can fall: its value on the prediction beside its value on the ground truth."""

from collections.abc import Iterator, Mapping, Sequence
from typing import NamedTuple

import numpy as np

from semraft.results.analysis.runs import Run
from semraft.results.analysis.variants import quoted
from semraft.results.diagnosis.record import Series, lines_with_floor, series
from semraft.results.report.figures import (
    INITIAL_COLOR,
    MAX_ITERATION_POINTS,
    Chart,
    Curve,
    losses_by_iteration,
    make_chart,
)
from semraft.runs.directory import HEALTH, PULSE
from semraft.runs.schema import StepLine
from semraft.storage.records import read_lines

V1 = "semantic-v1"

NEAR_FRAC = 0.5
"""A loss has little room to fall if its value on the ground truth is this fraction of its own, or more."""


class LossFloor(NamedTuple):
    """A variant's loss term on the ground truth (`floor`) and on the prediction."""

    variant: str
    term: str
    floor: float
    value: float
    chart: Chart | None
    steps: tuple[int, ...] = ()
    """The steps whose batches the two values were measured on."""

    @property
    def holds_v1_up(self) -> bool:
        """Whether the term is V1, and its value on the ground truth explains why it does not fall."""
        return self.term == V1 and self.floor >= NEAR_FRAC * self.value

    @property
    def text(self) -> str:
        """The explanation, in one sentence."""
        why = ", because the true flow varies inside a class" if self.term == V1 else ""
        start = f"The ground truth itself has a {self.term} loss of {self.floor:.3g}{why}"
        reached = f"the flow of {quoted(self.variant)} has {self.value:.3g}"
        if len(self.steps) > 1:
            reached += f" in steps {self.steps[0]} to {self.steps[-1]}"
        elif self.steps:
            reached += f" at step {self.steps[0]}"
        if self.value <= self.floor:
            return f"{start}; {reached}, so even exact flow would not lower the loss."
        fall_pct = 100 * (self.value - self.floor) / max(abs(self.value), abs(self.floor))
        only = "only " if self.floor >= NEAR_FRAC * self.value else ""
        return f"{start}; {reached}, so exact flow would lower the loss by {only}{fall_pct:.0f} %."


def loss_floors(groups: Mapping[str, Sequence[Run]]) -> Iterator[LossFloor]:
    """Yield an entry for each variant's terms that act on the flow and were evaluated on the ground truth."""
    for color, (variant, runs) in enumerate(groups.items()):
        terms = [term["name"] for term in runs[0].config.get("loss.terms", ())]
        logs = [(_read(run, HEALTH), _read(run, PULSE)) for run in runs if terms]
        for term in terms:
            records = [lines_with_floor(health, pulse, term) for health, pulse in logs]
            steps, floors, values = _mean_over_seeds(records, term)
            # Nothing was measured, or the term does not tell the prediction from the ground truth.
            if np.allclose(floors, values):
                continue
            curves = [
                Curve(f"prediction of {variant}", color, steps, values),
                Curve("ground truth", INITIAL_COLOR, steps, floors),
            ]
            if steps.tolist() == [1] and term == V1:
                curves = _from_training_log(runs, *curves)
            chart = make_chart(f"{term} loss of {variant}", "step", "", curves, (), MAX_ITERATION_POINTS)
            late = slice(len(steps) // 2, None)
            floor, value = float(floors[late].mean()), float(values[late].mean())
            yield LossFloor(variant, term, floor, value, chart, tuple(steps[late].tolist()))


def _read(run: Run, name: str) -> Series:
    """Read one of the monitor's files up to the reported step."""
    return series(read_lines(run.path / name, StepLine).records).between(0, run.result_step or run.steps)


def _mean_over_seeds(records: Sequence[Series], term: str) -> tuple[np.ndarray, ...]:
    """Return the measured steps, and a term's means on the ground truth and on the prediction."""
    measured = [record.finite(f"floor_{term}", f"value_{term}") for record in records]
    steps, *columns = (np.concatenate(parts) for parts in zip(*measured, strict=True))
    distinct, place, counts = np.unique(steps, return_inverse=True, return_counts=True)
    return distinct, *(np.bincount(place, column) / counts for column in columns)


def _from_training_log(runs: Sequence[Run], prediction: Curve, truth: Curve) -> list[Curve]:
    """Return V1's logged curve and a level line, for runs that evaluated the ground truth only once."""
    logged = losses_by_iteration([run.logged.get("train", {}) for run in runs], prediction.color)
    last = logged.get("semantic_loss", [prediction])[-1]
    level = truth._replace(label="ground truth (first batch)", x=last.x, y=np.full(len(last.x), truth.y[0]))
    return [prediction._replace(x=last.x, y=last.y), level]
