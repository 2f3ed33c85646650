"""Symptoms of the loss terms, and each term's share of the loss.

They suggest a term, but do not prove that it is the cause: any collapse of the flow also lowers a smoothness
term below its value on the ground truth.
"""

from collections.abc import Iterator
from typing import NamedTuple

import numpy as np
from jaxtyping import Bool, Int64

from semraft.results.diagnosis.record import Record, lines_with_floor, lines_with_truth
from semraft.results.diagnosis.symptoms import AGAIN, FALSE_ALARM, Finding, cumulative_sum_alarm, first

DOMINANT = "term-dominant"
BIASED = "term-biased"
CONFLICT = "gradient-conflict"
DEAD = "dead-term"

LOSS_LINES = 10
"""Number of log lines over which a share of the loss is averaged."""


class LossShare(NamedTuple):
    """A weighted term's percentage of the total loss at the last iteration."""

    term: str
    largest_pct: float
    last_pct: float

    def __str__(self) -> str:
        return f"{self.term}: up to {self.largest_pct:.0f}% of the loss, and {self.last_pct:.0f}% at the end"


def find_loss_shares(record: Record) -> list[LossShare]:
    """Return the share of each term whose values were recorded."""
    lines = record.pulse if record.lacks_ground_truth else lines_with_truth(record.pulse)
    lines = lines.where(~np.isinf(lines.get("total_loss")))
    terms = [chosen.name for chosen in record.config.loss.terms if f"value_{chosen.name}" in lines.values]
    if not len(lines.steps):
        return []
    losses = [lines.get("flow_loss"), *(lines.get(f"weight_{t}") * lines.get(f"value_{t}") for t in terms)]
    window = np.ones(min(LOSS_LINES, len(lines.steps)))
    # A term has no values after a rollback has dropped it.
    sums = np.array([np.convolve(np.abs(np.nan_to_num(loss, posinf=0)), window, "valid") for loss in losses])
    shares_pct = 100 * sums[1:] / np.maximum(sums.sum(axis=0), 1e-12)
    return [LossShare(t, float(pct.max()), float(pct[-1])) for t, pct in zip(terms, shares_pct, strict=True)]


PULLING_SHARE_PCT = 12.0
PULL = 1.25
"""A term's value on the ground truth must exceed its value on the prediction by this factor to count."""
HEAVY_SHARE_PCT = 45.0
"""Percentage of the loss above which a term has as much influence as the flow loss."""
RULED = 0.05
"""A term dominates the flow if it falls below this fraction of its value on the ground truth."""
LINES_PER_PULL = 10
MAX_PULLS = 10
"""A long run has more batches that look biased by chance. A bias therefore requires one such batch per
LINES_PER_PULL lines of the planned run, at most MAX_PULLS, within twice that number of lines."""


def pulling_term(record: Record) -> Iterator[Finding]:
    """Detect terms that pull the flow away from the ground truth with a large fraction of the gradient.

    A term pulls away if its value on the ground truth (its floor) is higher than its value on the
    prediction. Above PULLING_SHARE_PCT of the gradient, it biases the flow, especially late in training. If
    its value has almost vanished, it dominates the flow.
    """
    losses_pct = {share.term: share.largest_pct for share in find_loss_shares(record)}
    for term in (chosen.name for chosen in record.config.loss.terms):
        names = (f"{quantity}_{term}" for quantity in ("share_pct", "floor", "value"))
        steps, share, floor, value = lines_with_floor(record.health, record.pulse, term).finite(*names)
        is_trained = steps > record.first_step
        pulls = (floor > PULL * value) & (share > PULLING_SHARE_PCT) & is_trained
        # A term that has flattened the flow between two measurements has no gradient left to measure.
        loss_pct = losses_pct.get(term, 0.0)
        ruled = (value < RULED * floor) & (pulls | (is_trained & (loss_pct > HEAVY_SHARE_PCT)))
        starts = [at for at in (first(ruled), _lasting_pull(record, steps, pulls)) if at is not None]
        if not starts:
            continue
        place = starts[0]
        part = f"{share[place]:.0f}% of the gradient" if pulls[place] else f"had {loss_pct:.0f}% of the loss"
        evidence = (
            f"{term} has {part} and pulls away from the ground truth: its value "
            f"is {floor[place]:.3g} on the ground truth and {value[place]:.3g} on the prediction"
        )
        yield Finding(DOMINANT if ruled.any() else BIASED, int(steps[min(starts)]), evidence, term)


def _lasting_pull(
    record: Record, steps: Int64[np.ndarray, " N"], pulls: Bool[np.ndarray, " N"]
) -> int | None:
    """Return the first log line from which more batches appear biased than is expected by chance."""
    for at in np.flatnonzero(pulls):
        # Use the end of the cycle, not of the run, so that an extension cannot change an earlier verdict.
        _, end, _ = record.config.optim.cycle_at(int(steps[at]) - 1)
        start = record.config.start_step
        count = np.clip((end - start) * (at + 1) // (steps[at] - start) // LINES_PER_PULL, 1, MAX_PULLS)
        if pulls[at : at + 2 * count].sum() >= count:
            return int(at)
    return None


CONFLICT_COSINE = -0.2
CONFLICT_SHARE_PCT = 10.0
CONFLICT_SUM = 6.0
"""For a healthy term, the cosines of single batches scatter around 0 by 0.25 to 0.5, so a few negative
values mean nothing. A mean cosine of -0.5 reaches this sum in 20 lines."""


def conflict(record: Record) -> Iterator[Finding]:
    """Detect a large term gradient that keeps opposing the flow gradient, with a cumulative sum of cosines.

    Terms that replace missing ground truth are skipped. They exist to keep what the flow loss would forget.
    """
    without_truth = ("unsupervised", "things") if record.config.data.truth == "static" else ("unsupervised",)
    for term in (chosen.name for chosen in record.config.loss.terms if chosen.where not in without_truth):
        # A custom network has no update block. Its cosine is over all of its parameters.
        module = "network" if f"cosine_{term}_network" in record.health.values else "update"
        steps, cosine, share = record.health.finite(f"cosine_{term}_{module}", f"share_pct_{term}")
        gains = CONFLICT_COSINE - np.where(share > CONFLICT_SHARE_PCT, cosine, 0)
        if lines := cumulative_sum_alarm(gains, CONFLICT_SUM):
            evidence = (
                f"{term} has {share[lines].mean():.0f}% of the gradient and a cosine of "
                f"{cosine[lines].mean():.2f} with the flow gradient, in {len(steps[lines])} batches"
            )
            yield Finding(CONFLICT, int(steps[lines.start]), evidence, term)


ZERO_NORM = 1e-12


def dead_term(record: Record) -> Iterator[Finding]:
    """Detect a weighted term that has lost its gradient, or that has never had one."""
    for term in (chosen.name for chosen in record.config.loss.terms):
        if symptom := _find_lost_gradient(record, term) or _find_absent_gradient(record, term):
            yield symptom


def _find_lost_gradient(record: Record, term: str) -> Finding | None:
    """Detect a gradient that has become 0 and has stayed so for longer than by chance."""
    if term == "occlusion" and "warp-occlusion" in record.config.model.heads:
        return None  # This head passes no gradient to the flow network, on which the norm is measured.
    steps, norm = record.health.known(f"gradient_norm_{term}")
    is_zero = norm < ZERO_NORM
    place = int(np.flatnonzero(~is_zero).max(initial=-1)) + 1
    count = len(steps) - place
    if count < AGAIN:
        return None
    # A batch without the term's classes or without ground truth gives no gradient either.
    until = int(steps[place - 1]) if place else record.last_step
    _, values = record.pulse.between(0, until).known(f"value_{term}")
    empty_fracs = [empty.mean() for empty in (is_zero[:place], values == 0) if not empty.all()]
    if max(empty_fracs, default=0) ** count >= FALSE_ALARM:
        return None
    evidence = f"the gradient of {term} is 0 in {count} consecutive measurements"
    return Finding(DEAD, int(steps[place]), evidence, term)


def _find_absent_gradient(record: Record, term: str) -> Finding | None:
    """Detect a term that has trained nothing so far, in a run that may be too short for measurements."""
    steps = record.config.optim.steps
    is_finished = steps - record.last_step <= steps // 1000  # A line of pulse.jsonl covers that many steps.
    _, norm = record.health.known(f"gradient_norm_{term}")
    _, values, weights = record.pulse.known(f"value_{term}", f"weight_{term}")
    is_certain = is_finished or term in record.without_gradient
    if record.is_later_cycle or not is_certain or not weights.any() or (norm >= ZERO_NORM).any():
        return None
    if not values.any():
        evidence = f"{term} was 0 in every step, so it had no gradient: check its class ids and its mask"
    # A term that is mostly 0 may have met its pixels after the trial before the first step.
    elif term in record.without_gradient and np.count_nonzero(values) > len(values) / 2:
        evidence = f"{term} had no gradient before the first step, and none was measured later"
    else:
        return None
    return Finding(DEAD, record.first_step, evidence, term)
