"""The errors of a run beside those of zero flow, and the weight updates that are too large to beat it."""

from collections.abc import Iterator
from typing import NamedTuple

import numpy as np
from jaxtyping import Int64

from semraft.results.diagnosis.record import Record, Values
from semraft.results.diagnosis.symptoms import LEARNT_FRAC, Finding
from semraft.results.diagnosis.validation_symptoms import main_metric
from semraft.runs.evidence import find_fair_step
from semraft.runs.scores import error_text, zero_flow_name

OVERSIZED_FROM_SCRATCH, OVERSIZED_PRETRAINED = 0.5, 0.15
"""Limits of a weight update, relative to the norm of the weights. The largest update of a recipe is 0.12."""


class ZeroFlowCurve(NamedTuple):
    """The errors of a run on one set of pairs, next to the errors of zero flow on the same pairs."""

    name: str
    metric: str
    steps: Int64[np.ndarray, " N"]
    errors: Values
    zero_flow_errors: Values

    def text(self) -> str:
        """Describe the latest error and its zero-flow error."""
        latest = f"{error_text(self.metric, self.errors[-1])} at step {self.steps[-1]}"
        return f"{self.name}: {latest}, {self.zero_flow_errors[-1]:.2f} for zero flow"

    def is_below(self, fraction: float) -> bool:
        """Return whether the latest error is below a fraction of the zero-flow error."""
        return bool(self.errors[-1] < fraction * self.zero_flow_errors[-1])


def zero_flow_curves(record: Record) -> list[ZeroFlowCurve]:
    """Return a curve for each validation set that was scored after the first step.

    The fixed training pairs stand in if there is no such set. A set in which nothing moves
    is left out, because zero flow cannot be beaten there. A run with frozen flow has no curves.
    """
    if record.config.model.has_frozen_flow:
        return []
    curves = []
    for split, validations in (record.validation or {"training pairs": record.fixed_pairs}).items():
        metric = main_metric(validations)
        steps, errors, floors = validations.known(metric, zero_flow_name(metric))
        usable = (steps > 0) & np.isfinite(floors) & (floors > 0)
        if usable.any():
            curves.append(ZeroFlowCurve(split, metric, steps[usable], errors[usable], floors[usable]))
    return curves


def fair_steps(record: Record) -> int:
    """Return the step from which a run is expected to beat zero flow."""
    optim = record.config.optim
    return find_fair_step(optim.cycles[0].end, optim.warm_up_frac)


def largest_update(record: Record) -> float | None:
    """Estimate the largest weight update so far, relative to the norm of a module's initial weights.

    AdamW's first step moves every weight by the learning rate, so its measured size can be scaled to the
    highest learning rate that the run has reached. Returns None if the first step was not recorded.
    """
    first = record.health.between(1, 1)
    sizes = [values[0] for name, values in first.values.items() if name.startswith("moved_") and len(values)]
    if not sizes or not np.isfinite(sizes).all():
        return None
    optim = record.config.optim
    highest_rate = max(optim.rate_at(step - 1) for step in [1, *record.pulse.steps.tolist()])
    return float(max(sizes) * highest_rate / optim.rate_at(0))


def oversized_updates(record: Record) -> Iterator[Finding]:
    """Detect weight updates that overwrite what was learned, in a run that hardly beats zero flow."""
    size = largest_update(record)
    if size is None or size < (
        OVERSIZED_PRETRAINED if record.config.model.weights else OVERSIZED_FROM_SCRATCH
    ):
        return
    curves = zero_flow_curves(record)
    failed = [curve.text() for curve in curves if not curve.is_below(LEARNT_FRAC)]
    if failed or not curves:
        change = f"{size:.0f} times" if size >= 2 else f"{size:.1%} of"
        text = f"at the highest learning rate, one step can change the weights by {change} their norm"
        yield Finding("oversized-updates", 1, "; ".join([text, *failed[:1]]))
