"""The size of a run's weight updates, and the symptom of updates that overwrite what was learned."""

from collections.abc import Iterator

import numpy as np

from semraft.results.diagnosis.record import Record, evidence_of
from semraft.results.diagnosis.symptoms import Finding

OVERSIZED_FROM_SCRATCH, OVERSIZED_PRETRAINED = 0.5, 0.15
"""Limits of a weight update, relative to the norm of the weights. The largest update of a recipe is 0.12."""
LEARNED_FRAC = 0.8
"""A run whose errors are below this fraction of zero flow's has learned despite its updates."""


def largest_update(record: Record) -> float | None:
    """Estimate the largest weight update so far, relative to the norm of a module's initial weights.

    AdamW's first step moves every weight by the learning rate, so its measured size can be scaled to the
    highest learning rate that the run has reached. With estimated moments, the first step has the usual size.
    Returns None if the first step was not recorded.
    """
    first = record.health.between(record.first_step, record.first_step)
    sizes = [values[0] for name, values in first.values.items() if name.startswith("moved_") and len(values)]
    if not sizes or not np.isfinite(sizes).all():
        return None
    optim = record.config.optim
    rates = [optim.rate_at(step - 1) for step in [record.first_step, *record.pulse.steps.tolist()]]
    return float(max(sizes) * max(rates) / rates[0])


def oversized_updates(record: Record) -> Iterator[Finding]:
    """Detect weight updates that overwrite what was learned, in a run that hardly beats zero flow."""
    size = largest_update(record)
    if size is None or size < (
        OVERSIZED_PRETRAINED if record.config.model.weights else OVERSIZED_FROM_SCRATCH
    ):
        return
    evidence = evidence_of(record)
    ratios = [
        curve.errors[-1] / curve.zero_flow
        for curve in (evidence.validations or evidence.curves).values()
        if curve.steps[-1] > curve.initial_step and curve.zero_flow > 0
    ]
    if max(ratios, default=1) >= LEARNED_FRAC:
        change = f"{size:.0f} times" if size >= 2 else f"{size:.1%} of"
        text = f"at the highest learning rate, one step can change the weights by {change} their norm"
        yield Finding("oversized-updates", record.first_step, text)
