"""Invariants of a training run: pairs of values that are computed independently and must agree.

A symptom shows that something is wrong, whereas a violated invariant identifies the cause. `causes.CAUSES`
lists each invariant with an explanation.
"""

import math
from collections.abc import Callable
from dataclasses import dataclass

import numpy as np
from jaxtyping import Int64
from numpy.lib.stride_tricks import sliding_window_view

from semraft.config.data import uses_compression
from semraft.config.per_dataset import parse_mixture
from semraft.results.diagnosis.record import Record, Values, lines_with_truth, with_truth
from semraft.results.diagnosis.symptoms import AGAIN, FALSE_ALARM, again, cumulative_sum_alarm, first

RATE_RATIO = 1.5
WEIGHT_RATIO = 1.01
SWAPPED_FRACS, SWAPPED_ALARM = (1e-4, 0.01), 5.0
"""Parameters of the test for swapped u and v: the fraction of samples that align better when swapped, in a
healthy and in a faulty run, and the alarm threshold as a log-likelihood ratio in nats."""
SCALED_FRACS, SCALED_ALARM = (0.01, 0.12), 12.0
"""The healthy rate, faulty rate and alarm level for samples that align better with rescaled flow. Healthy
runs reach 0.011."""
STANDING_FRACS, STANDING_ALARM = (0.03, 0.3), 12.0
"""The healthy rate, faulty rate and alarm level for samples whose static pixels align worse. Static cameras
reach 0.03."""
BETWEEN_FRAC = 0.06
"""Maximum fraction of boundary pixels with an intermediate id. Valid labels reach 0.023, and interpolated
labels 0.1."""
NORMALIZATION_FRAC = 0.01
"""Tolerance between the loss and the mean distance, which use the same pixels and differ only by rounding."""
HALF_RANGE = 65504.0
SKIPPED_LINES, SKIPPED_FRAC = 20, 0.5
"""The window and limit for skipped steps. A gradient scaler normally skips a few at first, then one in
2000."""
EMPTY_LINES, EMPTY_AT_FIRST = 20, 5
"""Number of consecutive log lines without ground truth that count as a fault, mid-run and at the start."""


@dataclass(frozen=True, slots=True)
class Check:
    """The result of checking an invariant: its values as text, and the first step that violates it."""

    text: str
    first_step: int | None = None
    is_conclusive: bool = True
    """Whether the run has recorded enough data that a violation would have been detected."""
    term: str = ""
    """The loss term that violates the invariant."""
    is_skipped: bool = False
    """Whether the invariant does not apply to the run. The text then gives the reason."""


type Invariant = Callable[[Record], Check | None]
"""A function that checks a record. It returns None if the record lacks the required values."""


def half_overflow(record: Record) -> Check | None:
    """Check that the largest correlation is within the range of float16."""
    steps, largest = record.pulse.known("correlation_abs_max")
    # Large updates also give large correlations, which a type with a wider range holds without harm.
    limit = math.inf if record.config.precision in ("float32", "bfloat16") else HALF_RANGE
    return _check(
        steps,
        first(largest >= limit),
        lambda at: f"correlations reach {largest[at]:.3g}, above the float16 maximum of {HALF_RANGE:.0f}",
        lambda: f"correlations reach {largest.max():.3g}, and do not overflow",
    )


def learning_rate(record: Record) -> Check | None:
    """Check that the optimizer uses the learning rate of the schedule."""
    steps, ratio = record.pulse.known("rate_ratio")
    return _check(
        steps,
        first((ratio > RATE_RATIO) | (ratio < 1 / RATE_RATIO)),
        lambda at: f"the learning rate is {ratio[at]:.3g} times the scheduled rate",
        lambda: f"the learning rate follows the schedule within {np.abs(ratio - 1).max():.1%}",
    )


def term_weight(record: Record) -> Check | None:
    """Check that no term exceeds its configured weight, unless that weight is measured or learned."""
    check = None
    for chosen in record.config.loss.terms:
        steps, weights = record.pulse.finite(f"weight_{chosen.name}")
        if chosen.share is not None or chosen.modulation != "none" or not len(steps):
            continue
        if (at := first(np.abs(weights) > WEIGHT_RATIO * abs(chosen.weight))) is not None:
            text = f"{chosen.name} has the weight {weights[at:].max():.3g} instead of {chosen.weight:.3g}"
            return Check(text, int(steps[at]), term=chosen.name)
        check = Check("no term exceeds its configured weight")
    return check


def optimizer_restart(record: Record) -> Check | None:
    """Check that the step count of AdamW's moment estimates never decreases."""
    steps, missing = record.pulse.finite("optimizer_steps_missing")
    known = steps - missing
    return _check(
        steps,
        first(np.diff(known, prepend=known[:1]) < 0),
        lambda at: f"the optimizer's step count fell from {known[at - 1]:.0f} to {known[at]:.0f}",
        lambda: f"the optimizer state is missing {missing.max():.0f} of {steps[-1]} steps",
    )


def skipped_steps(record: Record) -> Check | None:
    """Check that the gradient scaler finds a scale at which most steps are taken."""
    steps, missing = record.pulse.finite("optimizer_steps_missing")
    often = np.zeros(1)  # No skipped step is counted before the first line.
    if len(steps) > SKIPPED_LINES:
        skipped = np.clip(np.diff(missing), 0, np.diff(steps)) / np.diff(steps)
        often = np.append(often, sliding_window_view(skipped, SKIPPED_LINES).mean(axis=1))
    return _check(
        steps,
        first(often > SKIPPED_FRAC),
        lambda at: f"{often[at]:.0%} of the steps were skipped because the gradients overflow float16",
        lambda: f"{missing.max():.0f} of {steps[-1]} steps were skipped",
    )


def no_clipping(record: Record) -> Check | None:
    """Check that the norm of the applied gradient does not exceed --optim.clip-norm."""
    steps, ratio = record.pulse.known("clipped_ratio_max")
    return _check(
        steps,
        first(ratio > 1.01),
        lambda at: f"the gradient norm after clipping is {ratio[at]:.3g} times --optim.clip-norm",
        lambda: f"the gradient norm after clipping is at most {ratio.max():.4g} times --optim.clip-norm",
    )


def batch_norm(record: Record) -> Check | None:
    """Check that frozen batch norm statistics stay constant."""
    steps, sums = record.pulse.known("batch_norm_sum")
    asked = record.config.model.batch_norm
    if asked != "freeze":
        return Check(f"batch norm is not frozen in this run (--model.batch-norm {asked})", is_skipped=True)
    return _check(
        steps,
        first(~np.isclose(sums, np.append(sums[:1], sums[:-1]), rtol=1e-9, atol=1e-9)),
        lambda at: "the running statistics of batch norm change despite --model.batch-norm freeze",
        lambda: f"the running statistics of batch norm are constant (sum {sums[0]:.6g})",
    )


def flow_truth(record: Record) -> Check | None:
    """Check that the batches contain ground-truth flow, unless the run learns only from its loss terms."""
    steps, trusted_frac = record.pulse.known("trusted_frac")
    data, optim = record.config.data, record.config.optim
    shares = dict(parse_mixture(data.train))
    supervised = sum(share for name, share in shares.items() if name not in data.pictures_only)
    truth_frac = data.truth_frac * supervised / sum(shares.values())
    if truth_frac == 0 or record.config.model.has_frozen_flow:
        return Check("the run is configured to train without ground-truth flow", is_skipped=True)
    if record.lacks_ground_truth and (record.pulse.finite("gradient_norm")[1] > 0).any():
        return Check("the run has no ground-truth flow and learns from its loss terms", is_skipped=True)
    lines_with_flow = np.flatnonzero(trusted_frac > 0)
    gaps = np.diff(np.concatenate([[-1], lines_with_flow, [len(trusted_frac)]])) - 1
    min_gaps = np.full(len(gaps), EMPTY_LINES)
    min_gaps[0] = EMPTY_AT_FIRST
    if truth_frac < 1 and len(steps):  # Pairs without ground truth can be consecutive by chance.
        samples = optim.batch * max(1, int(steps[0]) - record.config.start_step)
        min_gaps = np.maximum(min_gaps, math.log(FALSE_ALARM) / math.log1p(-truth_frac) / samples)
    if data.no_truth_in:  # Here the fraction of such pairs must be estimated from the run itself.
        min_gaps[0] = max(min_gaps[0], EMPTY_LINES)
        if 0 < len(lines_with_flow) < len(trusted_frac):
            min_gaps = np.maximum(
                min_gaps, math.log(FALSE_ALARM) / math.log1p(-len(lines_with_flow) / len(trusted_frac))
            )
    gap = first(gaps >= min_gaps)
    gap_start = None if gap is None else int(np.concatenate([[-1], lines_with_flow])[gap]) + 1
    return _check(
        steps,
        gap_start,
        lambda line: (
            f"no pixel has ground-truth flow in steps {steps[line]} to {steps[line + gaps[gap] - 1]}"
        ),
        lambda: f"{np.median(trusted_frac):.1%} of the pixels have ground-truth flow (median)",
        is_conclusive=len(lines_with_flow) > 0,
    )


def invalid_zeros(record: Record) -> Check | None:
    """Check that pixels with exactly zero flow align the images as well as moving pixels do."""
    how = "have zero-flow pixels that align the images worse than their moving pixels"
    why = "pixels without ground truth are marked as valid"
    return _samples(record, "false_still_samples", STANDING_FRACS, STANDING_ALARM, how, why)


def swapped_flow(record: Record) -> Check | None:
    """Check that the ground truth aligns the images better as given than with u and v swapped."""
    how = "align their images better with u and v swapped"
    why = "the flow is stored or read in the wrong order"
    return _samples(record, "swapped_samples", SWAPPED_FRACS, SWAPPED_ALARM, how, why)


def flow_scale(record: Record) -> Check | None:
    """Check that the ground truth aligns the images better at its given scale than at another scale."""
    if uses_compression(record.config.data):  # An encoder copies faint texture, which then moves too little.
        return Check("the scale of the flow cannot be checked on compressed pairs", is_skipped=True)
    how = "align their images better with rescaled flow"
    why = "the flow does not have the scale of the images"
    return _samples(record, "scaled_samples", SCALED_FRACS, SCALED_ALARM, how, why)


def label_resize(record: Record) -> Check | None:
    """Check that each pixel at a label boundary has the class of one of the two sides."""
    steps, part = record.pulse.known("between_classes_frac")
    how = "of the boundary pixels have a class id between the ids of their neighbors"
    return _check(
        steps,
        again(part > BETWEEN_FRAC),
        lambda at: f"{part[at]:.0%} {how}: the labels were interpolated",
        lambda: f"{np.median(part):.1%} {how}, and only above {BETWEEN_FRAC:.0%} the labels count as blended",
        is_conclusive=len(steps) >= AGAIN,
    )


def normalization(record: Record) -> Check | None:
    """Check that the flow loss equals the mean L1 distance over the pixels that --loss.normalize selects."""
    asked = record.config.loss.normalize
    steps, loss, distance_px = with_truth(record.pulse, "flow_loss", "l1_px")
    ratio = np.maximum(loss, 1e-9) / np.maximum(distance_px, 1e-9)
    pixels = f"{'all' if asked == 'all' else 'the valid'} pixels (--loss.normalize {asked})"
    return _check(
        steps,
        again(np.abs(np.log(ratio)) > NORMALIZATION_FRAC),
        lambda at: f"the flow loss is {ratio[at]:.2f} times the mean L1 distance over {pixels}",
        lambda: f"the flow loss is {np.median(ratio):.3f} times the mean L1 distance over {pixels}",
        is_conclusive=len(steps) >= AGAIN,
    )


def alarm(hits: Values, seen: Values, fracs: tuple[float, float], height: float) -> int | None:
    """Find the log line at which the hit rate rises to the alarm level, with a CUSUM test.

    Args:
        hits: The number of hits in each line.
        seen: The number of possible hits in each line.
        fracs: The usual rate and the alarming rate.
        height: The log-likelihood ratio that raises an alarm.
    """
    usual, alarming = fracs
    gains = hits * np.log(alarming / usual) + (seen - hits) * np.log((1 - alarming) / (1 - usual))
    lines = cumulative_sum_alarm(gains, height)
    return lines.start if lines else None


def _samples(
    record: Record, quantity: str, fracs: tuple[float, float], height: float, how: str, why: str
) -> Check | None:
    """Check the fraction of samples that the statistic `quantity` counts as inconsistent."""
    steps, hits, seen = record.pulse.finite(quantity, "seen_samples")
    usual, alarming = fracs
    # A sample with too little ground truth or motion was not checked, and proves nothing.
    lines = lines_with_truth(record.pulse)
    checked = float(np.nansum(np.fmin(lines.get("checked_samples"), lines.get("seen_samples"))))
    return _check(
        steps,
        alarm(hits, seen, fracs, height),
        lambda at: f"{hits[at:].sum():.0f} of {seen[at:].sum():.0f} samples {how}: {why}",
        lambda: f"{hits.sum():.0f} of {max(checked, hits.sum()):.0f} samples {how}",
        # At the alarming rate, this many samples are expected to reach the height of an alarm.
        is_conclusive=checked >= height / (alarming * math.log(alarming / usual)),
    )


def _check(
    steps: Int64[np.ndarray, " N"],
    at: int | None,
    breach: Callable[[int], str],
    passed: Callable[[], str],
    is_conclusive: bool = True,
) -> Check | None:
    """Build the result of a check that passes or first fails at index `at`. Return None without data."""
    if not len(steps):
        return None
    return Check(passed(), is_conclusive=is_conclusive) if at is None else Check(breach(at), int(steps[at]))
