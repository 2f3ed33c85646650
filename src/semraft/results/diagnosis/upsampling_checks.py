"""The checks of a run's convex upsampling, which apply the rule of `upsampling.py` to its record."""

from collections.abc import Iterator

import numpy as np
from jaxtyping import Float64
from numpy.lib.stride_tricks import sliding_window_view

from semraft.results.diagnosis.invariants import Check
from semraft.results.diagnosis.record import Record, Values
from semraft.results.diagnosis.symptoms import Finding
from semraft.results.diagnosis.update_size import oversized_updates
from semraft.results.diagnosis.upsampling import (
    MEAN_LOGIT,
    REMEDY,
    SATURATED,
    TOP_LOGIT,
    TOP_WEIGHT,
    UpsamplingCurve,
    find_rise,
    find_saturation,
)

HALF_SOFTMAX = "half-softmax"
UNSCALED_MASK = "unscaled-mask"
MIN_LEVELS = 15
"""Number of levels without a runaway from which the check is conclusive."""
LEVEL_LINES = 5
"""Number of log lines whose median is a level, because the logits vary between batches."""


def read_curve(record: Record) -> UpsamplingCurve | None:
    """Return the first log line and the later levels of a run, or None if it records no upsampling."""
    steps, *figures = record.pulse.finite(TOP_LOGIT, MEAN_LOGIT, TOP_WEIGHT)
    if not len(steps):
        return None
    top, mean, weight = map(_levels, figures)
    ends = np.append(steps[0], steps[LEVEL_LINES - 1 :])
    return UpsamplingCurve(steps=ends, top_logit=top, mean_logit=mean, top_weight=weight)


def _levels(values: Values) -> Float64[np.ndarray, " L"]:
    if len(values) < LEVEL_LINES:
        return values[:1]
    return np.append(values[0], np.median(sliding_window_view(values, LEVEL_LINES), axis=1))


def may_round(record: Record) -> bool:
    """Return whether a run's softmax can have been rounded. semraft's networks compute it in float32."""
    config = record.config
    return HALF_SOFTMAX in config.altered or (record.has_own_network and config.precision != "float32")


def saturated_upsampling(record: Record) -> Iterator[Finding]:
    """Detect weights that are saturated at the end of a record, whatever the cause."""
    curve = read_curve(record)
    if curve and (since := find_saturation(curve)) is not None:
        evidence = (
            f"one of nine neighbors gets {curve.top_weight[-1]:.0%} of the upsampling's weight, so the flow "
            f"consists of blocks (the mean logit is {curve.mean_logit[-1]:z.1f})"
        )
        yield Finding(SATURATED, int(curve.steps[since]), evidence)


def upsampling_collapse(record: Record) -> Check | None:
    """Check that no rounded softmax drives the logits up."""
    if (curve := read_curve(record)) is None:
        return None
    if not may_round(record):
        return Check("the upsampling's softmax runs in float32")
    if (rise := find_rise(curve)) is None:
        return Check(
            f"{_describe_mean(curve)}, without a runaway", is_conclusive=len(curve.steps) >= MIN_LEVELS
        )
    weights = f"its weights have not collapsed (the largest averages {curve.top_weight[-1]:.2f})"
    if (saturation := find_saturation(curve)) is not None:
        weights = f"its weights have been saturated since step {curve.steps[saturation]}"
    remedy = f"in the network's code, {REMEDY}"
    if HALF_SOFTMAX in record.config.altered:
        remedy = f"remove --altered {HALF_SOFTMAX} to compute the softmax in float32"
    return Check(f"{_describe_mean(curve)}, and {weights}; {remedy}", int(curve.steps[rise]))


def initial_weights(record: Record) -> Check | None:
    """Check that a saturation of the upsampling was not already in the weights that the run began with."""
    if (curve := read_curve(record)) is None:
        return None
    start = f"the largest weight averages {curve.top_weight[0]:.2f} at the start"
    if find_saturation(curve) != 0:
        return Check(f"the upsampling has not been saturated throughout: {start}")
    config = record.config
    # The first line of a long run covers many steps, in which large updates may have saturated the weights.
    if curve.steps[0] > record.first_step and (not config.model.weights or any(oversized_updates(record))):
        return None
    weights = f"the initial weights {config.model.weights}".strip()
    if UNSCALED_MASK in config.altered and not config.start_step:
        why = f"--altered {UNSCALED_MASK} makes their logits four times as large"
        return Check(f"the upsampling of {weights} is saturated ({start}); {why}", record.first_step)
    advice = "start from an earlier checkpoint, or from other weights"
    return Check(f"the upsampling of {weights} had already collapsed ({start}); {advice}", record.first_step)


def upsampling_notes(record: Record) -> Iterator[str]:
    """Describe the states of the upsampling that do not count as symptoms."""
    if (curve := read_curve(record)) is None:
        return
    if find_rise(curve) is not None and not may_round(record):
        yield f"{_describe_mean(curve)}, although no setting of the run rounds its softmax"
    if curve.is_flat and record.last_step >= record.fair_step:
        yield (
            f"the upsampling is flat (its largest weight averages {curve.top_weight[-1]:.2f}): the mask head "
            "has not learned, so the flow consists of blocks"
        )


def _describe_mean(curve: UpsamplingCurve) -> str:
    start, end = curve.mean_logit[[0, -1]]
    return f"the upsampling's mean logit {'rose' if end > start else 'went'} from {start:z.1f} to {end:z.1f}"
