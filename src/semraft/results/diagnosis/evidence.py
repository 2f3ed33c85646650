"""Facts for or against a cause, each stated as one sentence with its measured values.

`ranking` weighs the facts. A fact is omitted if the record lacks the values for it.
"""

from collections.abc import Iterator
from typing import NamedTuple

import numpy as np
from numpy.lib.stride_tricks import sliding_window_view

from semraft.results.diagnosis.invariants import HALF_RANGE, HEAVY_SHARE_PCT, largest_loss_share_pct
from semraft.results.diagnosis.record import (
    Record,
    Series,
    has_lengths,
    lines_with_floor,
    lines_with_truth,
    with_truth,
)
from semraft.results.diagnosis.symptoms import INACTIVE_PCT, LEARNT_FRAC, SPIKE_LINES, first, relative_error
from semraft.results.diagnosis.validation_symptoms import UNDONE_FRAC, refinement_errors
from semraft.results.diagnosis.zero_flow import largest_update, update_limit, update_text, zero_flow_curves

MIN_VALIDATIONS = 4
"""Number of validations without a rise that speak against overfitting."""
MOVED_TIMES = 2.0
"""Minimum ratio between update sizes that counts as an increase."""
LARGE_UPDATE_FRAC = 1 / 3
"""Fraction of the update limit above which the learning rate may explain a poor result."""
GRADIENT_TIMES = 3.0
BACK_TIMES = 1.3
"""Maximum ratio to the earlier error that counts as a recovery."""
BACK_LINES = 5
HARD_TIMES = 1.5
"""Minimum ratio between a batch's motion and the usual motion that counts as a hard batch."""
CHANGED_FRAC = 0.05
"""Minimum relative change of the training error that counts as evidence."""
NEAR_RANGE_FRAC = 0.25
EARLY_FRAC, LATE_FRAC = 0.5, 0.2
"""The fraction of the peak learning rate above which it may be too high, and below which it cannot be."""
COSINE = 0.05
"""Minimum absolute cosine that counts as evidence. Below it, two gradients are nearly orthogonal."""


class Fact(NamedTuple):
    """One sentence of evidence, and whether it supports or contradicts a cause."""

    text: str
    supports: bool


def medians_around(series: Series, name: str, onset: int | None) -> tuple[float, float] | None:
    """Return a statistic's median before step `onset` and its median afterward, or None if one is unknown.

    Step 1 is left out, because its learning rate is small and its weights are untrained.
    """
    steps, values = series.known(name)
    if onset is None:
        return None
    before, after = values[(steps < onset) & (steps > 1)], values[steps >= onset]
    return (float(np.median(before)), float(np.median(after))) if len(before) and len(after) else None


def active_context(record: Record) -> Iterator[Fact]:
    """Report the largest percentage of inactive context channels, if it is in the normal range."""
    _, share = record.health.finite("inactive_context_pct")
    if len(share) > 1 and share.max() <= INACTIVE_PCT:
        yield Fact(f"at most {share.max():.0f}% of the context channels are 0 for an entire batch", False)


def beats_zero_flow(record: Record) -> Iterator[Fact]:
    """Report the errors of a run that is clearly better than zero flow on every set."""
    curves = zero_flow_curves(record)
    if all(curve.is_below(LEARNT_FRAC) for curve in curves):
        yield from (Fact(curve.text(), False) for curve in curves)


def update_size(record: Record) -> Iterator[Fact]:
    """Report the size of the largest weight update."""
    if (size := largest_update(record)) is not None:
        yield Fact(update_text(size), size > LARGE_UPDATE_FRAC * update_limit(record))


def stable_validations(record: Record) -> Iterator[Fact]:
    """Report that the validation error has not risen, if there are enough validations to detect a rise."""
    counts = [int((validations.finite("epe")[0] > 0).sum()) for validations in record.validation.values()]
    if counts and min(counts) >= MIN_VALIDATIONS:
        yield Fact(f"the error did not rise significantly in {min(counts)} validations", False)


def stable_iterations(record: Record) -> Iterator[Fact]:
    """Report that the last iteration is about as accurate as the best iteration in the latest validation."""
    errors = [refinement_errors(validations)[1] for validations in record.validation.values()]
    if errors and all(len(px) and px[-1, -1] <= (1 + UNDONE_FRAC) * px[-1].min() for px in errors):
        yield Fact(f"in validation, the last iteration is within {UNDONE_FRAC:.0%} of the best one", False)


def step_statistics(record: Record, onset: int | None) -> Iterator[Fact]:
    """Report how the update size, gradient norm, iteration errors and learning rate behave from `onset`."""
    moved = {
        name.removeprefix("moved_"): pair
        for name in record.health.values
        if name.startswith("moved_") and (pair := medians_around(record.health, name, onset)) and pair[0] > 0
    }
    if moved:
        module = max(moved, key=lambda name: moved[name][1] / moved[name][0])
        before, after = moved[module]
        times = f"{after / before:.2g} times as large as before"
        text = f"updates of the {module} module are {times} ({before:.2g} -> {after:.2g} of the weight norm)"
        yield Fact(text, after > MOVED_TIMES * before)

    trained = record.pulse if record.lacks_ground_truth else lines_with_truth(record.pulse)
    before, after = medians_around(trained, "gradient_norm", onset) or (0.0, 0.0)
    longer = after / before if before > 0 else np.nan
    if longer > GRADIENT_TIMES or longer < GRADIENT_TIMES / 2:
        text = f"the gradient norm is {longer:.2g} times as large as before ({before:.3g} -> {after:.3g})"
        yield Fact(text, longer > GRADIENT_TIMES)

    steps, *errors_px = with_truth(record.pulse, "first_epe_px", "epe_px")
    if (since := steps >= (onset or 1)).any():
        first_px, last_px = (float(np.median(error_px[since])) for error_px in errors_px)
        how = "better" if last_px < first_px else "no better"
        text = f"the last iteration is {how} than the first (EPE {last_px:.2f} px vs. {first_px:.2f} px)"
        yield Fact(text, last_px >= first_px)

    steps, rate = record.health.known("learning_rate")
    if onset is not None and len(rate):
        near = int(np.abs(steps - onset).argmin())
        part = float(rate[near]) / record.config.optim.cycle_at(int(steps[near]) - 1).peak
        if part > EARLY_FRAC or part < LATE_FRAC:
            text = f"at step {steps[near]} the learning rate is {part:.0%} of its peak"
            yield Fact(text, part > EARLY_FRAC)


def recovery(record: Record, onset: int | None) -> Iterator[Fact]:
    """Report whether the error recovered after a rise, and whether the batches at the rise were hard."""
    steps, error = relative_error(record)
    if onset is None:
        if len(error) > SPIKE_LINES:
            yield Fact("the training error shows no spike and no lasting rise", False)
        return
    place = int(np.searchsorted(steps, onset))
    if place == 0 or len(error) < max(place + 1, SPIKE_LINES) + BACK_LINES:
        return
    usual = float(np.median(error[max(0, place - SPIKE_LINES) : place]))
    later = error[place + 1 :]
    windows = np.median(sliding_window_view(later, BACK_LINES), axis=1)
    # A small rise must be undone at least by half, and a few easy batches are no recovery.
    limit = min(BACK_TIMES * usual, (usual + float(error[place : place + SPIKE_LINES].mean())) / 2)
    is_back = np.median(later[len(later) // 2 :]) < limit
    if not is_back or (back := first(windows < limit)) is None:
        yield Fact(f"the error has not recovered after {steps[-1] - steps[place]} steps", False)
    else:
        yield Fact(f"the error recovers at step {steps[place + 1 + back]}", True)
    if not has_lengths(record.pulse):
        return
    lengths = with_truth(record.pulse, "true_length_px", "epe_px")[1]  # The same lines as in `error`.
    times = float(lengths[place : place + 3].mean() / max(np.median(lengths[:place]), 1e-6))
    yield Fact(f"the motion in these batches is {times:.2g} times as large as usual", times > HARD_TIMES)


def training_since(record: Record, step: int) -> Iterator[Fact]:
    """Report how the training error has changed since a step, on the fixed pairs or else on the batches."""
    steps, error = record.fixed_pairs.finite("epe")
    count = 1 if len(steps) > 1 else SPIKE_LINES
    if len(steps) <= 1:
        steps, error = relative_error(record)
    before, after = error[steps <= step][-count:], error[steps > step][-count:]
    change = float(after.mean() / before.mean() - 1) if len(before) and len(after) else 0.0
    if abs(change) > CHANGED_FRAC:
        how = f"{'fell' if change < 0 else 'rose'} by {abs(change):.0%}"
        yield Fact(f"the training error {how} since step {step}", change < 0)


def numeric_precision(record: Record) -> Iterator[Fact]:
    """Report the precision of the network and, for float16, how close its values come to overflow."""
    precision = record.config.precision
    yield Fact(f"the network runs in {precision}", precision in ("float16", "bfloat16"))
    if precision != "float16":
        return
    largest, scale = record.pulse.known("correlation_abs_max")[1], record.health.known("loss_scale")[1]
    if len(largest):
        text = f"correlations reach {largest.max():.3g}, and the float16 maximum is {HALF_RANGE:.0f}"
        yield Fact(text, bool(largest.max() > NEAR_RANGE_FRAC * HALF_RANGE))
    if len(scale) > 1:
        fell = bool(scale[-1] < scale.max())
        how = "fell" if fell else "did not fall"
        yield Fact(f"the loss scale {how} ({scale.max():g} -> {scale[-1]:g})", fell)


def share(record: Record, term: str) -> Iterator[Fact]:
    """Report the percentage of the gradient that comes from a term, in the batches with a flow loss."""
    supervised = record.health.where(record.health.get("gradient_norm_flow") != 0)
    shares_pct = supervised.known(f"share_pct_{term}")[1]
    if len(shares_pct):
        text = (
            f"{term} has up to {shares_pct.max():.4g}% of the gradient, most recently {shares_pct[-1]:.4g}%"
        )
        yield Fact(text, bool(shares_pct.max() > HEAVY_SHARE_PCT))


def loss_share(record: Record, term: str) -> Iterator[Fact]:
    """Report a term's part of the loss, if its gradient has not been measured."""
    share_pct = largest_loss_share_pct(record, term)
    if share_pct and not len(record.health.known(f"share_pct_{term}")[0]):
        yield Fact(f"{term} has had up to {share_pct:.0f}% of the loss", share_pct > HEAVY_SHARE_PCT)


def floor(record: Record, term: str) -> Iterator[Fact]:
    """Report whether a term is lower on the prediction than on the ground truth."""
    measured = lines_with_floor(record.health, record.pulse, term)
    _, lowest, value = measured.finite(f"floor_{term}", f"value_{term}")
    if len(lowest):
        above = bool(lowest[-1] > value[-1])
        pulls = f"{term} pulls {'away from' if above else 'toward'} the ground truth"
        text = f"{pulls}: its value is {lowest[-1]:.3g} there and {value[-1]:.3g} on the prediction"
        yield Fact(text, above)


def agreement(record: Record, term: str) -> Iterator[Fact]:
    """Report whether a term's gradient agrees with the flow gradient in the update block."""
    for module, place in (("update", "update block"), ("network", "whole network")):
        cosine = record.health.known(f"cosine_{term}_{module}")[1]
        if len(cosine) and abs(cosine[-1]) > COSINE:
            opposes = bool(cosine[-1] < 0)
            works = f"{'opposes' if opposes else 'agrees with'} the flow loss (cosine {cosine[-1]:.2f})"
            yield Fact(f"in the {place}, the gradient of {term} {works}", opposes)


def lengths(record: Record, onset: int | None) -> Iterator[Fact]:
    """Report whether the predicted flow became shorter relative to the ground truth."""
    pulse = lines_with_truth(record.pulse)
    predicted_px, true_px = (medians_around(pulse, name, onset) for name in ("length_px", "true_length_px"))
    if predicted_px and true_px and has_lengths(pulse):
        before, after = (
            length / max(true_length, 1e-6) for length, true_length in zip(predicted_px, true_px, strict=True)
        )
        text = f"the flow length changes from {before:.0%} to {after:.0%} of the ground-truth length"
        yield Fact(text, after < (1 - 2 * CHANGED_FRAC) * before)
