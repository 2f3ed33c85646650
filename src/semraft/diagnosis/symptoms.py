"""Symptoms of a run: what a sound run does not show, without its cause.

Every detector is a function of a `Record` that yields the first step of a symptom, or nothing. Statistical
detectors state their false-alarm rate; thresholds were set on other runs than those they are judged on
(docs/diagnosis.md).
"""

from collections.abc import Callable, Iterator
from dataclasses import dataclass

import numpy as np
from jaxtyping import Bool, Float64
from numpy.lib.stride_tricks import sliding_window_view
from scipy.special import stdtr

from semraft.diagnosis.record import Record, Values, with_truth

FALSE_ALARM = 1e-5
"""Rate of false alarms of a statistical symptom in a sound run's noise, for each place that is looked at."""
AGAIN = 3
"""Number of five consecutive lines that must show a value which one line may have by chance."""


@dataclass(frozen=True, slots=True)
class Finding:
    """A symptom of a run, or an invariant that it breaks, with its first step."""

    name: str
    first_step: int
    evidence: str
    """The numbers it was seen in, in a sentence."""
    term: str = ""
    """The loss term it is about."""


Detector = Callable[[Record], Iterator[Finding]]


def non_finite(record: Record) -> Iterator[Finding]:
    """A loss that is NaN or infinite."""
    for name in ("flow_loss", "total_loss"):
        if (place := first(np.isinf(record.pulse.get(name)))) is not None:
            yield Finding("non-finite", int(record.pulse.steps[place]), f"{name} is not finite")
            return


SPIKE_TIMES = 4.0
"""A spike is an error of so many times the median of the SPIKE_LINES lines before it that stays above half of
that for SPIKE_STAYS lines: in some sound runs an error comes back after three."""
SPIKE_LINES, SPIKE_STAYS = 20, 5


def spike(record: Record) -> Iterator[Finding]:
    """An error, for its batch's motion, that jumps and does not come back at once."""
    steps, values = relative_error(record)
    if len(values) < SPIKE_LINES + SPIKE_STAYS:
        return
    usual = np.median(sliding_window_view(values, SPIKE_LINES)[:-SPIKE_STAYS], axis=1)
    times = sliding_window_view(values[SPIKE_LINES:], SPIKE_STAYS) / np.maximum(usual, 1e-6)[:, None]
    jumps = (times[:, 0] > SPIKE_TIMES) & (times > SPIKE_TIMES / 2).all(axis=1)
    if (place := first(jumps)) is not None:
        evidence = f"the training error jumps to {times[place, 0]:.1f} times its recent median"
        yield Finding("spike", int(steps[place + SPIKE_LINES]), evidence)


MIN_LINES = 15
"""Least number of lines on each side of a change."""
WORSE_FRAC = 0.05
COLLAPSED_FRAC = 0.03


def worsening(record: Record) -> Iterator[Finding]:
    """An error on training batches that rises and stays: a change point, by Welch's t between its sides.

    An extension is looked at from its highest learning rate on: as that rises from almost 0, the error does.
    """
    steps, values = relative_error(record)
    if record.begin and len(steps):
        highest = int(np.argmax([record.config.optim.rate_at(step - 1) for step in steps.tolist()]))
        steps, values = steps[highest:], values[highest:]
    if found := change_point(np.log(np.maximum(values, 1e-6)), MIN_LINES, WORSE_FRAC):
        place, p, rise = found
        evidence = f"the training error, relative to the motion, rises by {np.expm1(rise):.0%} (p = {p:.1g})"
        yield Finding("worsening", int(steps[place]), evidence)


LEARNT_FRAC = 0.8


def learnt_at(record: Record) -> float:
    """The step at which a network has learnt some flow: its error is below LEARNT_FRAC of that of no flow.

    Weights that were given have; for a network from scratch that has not, infinity. Before that its
    refinements are not yet any better than each other, which is no symptom.
    """
    if record.config.model.weights:
        return 0.0
    steps, epe_px, true_px = with_truth(record.pulse, "first_epe_px", "true_length_px")
    if len(steps) < MIN_LINES:
        return np.inf
    sums = (sliding_window_view(values, MIN_LINES).sum(axis=1) for values in (epe_px, LEARNT_FRAC * true_px))
    place = first(np.less(*sums))
    return np.inf if place is None else float(steps[place])


def collapse(record: Record) -> Iterator[Finding]:
    """A last refinement that is further from the truth than the first, on training batches."""
    steps, before, after = with_truth(record.pulse, "first_epe_px", "epe_px")
    learnt = steps >= learnt_at(record)
    steps, before, after = steps[learnt], before[learnt], after[learnt]
    if len(steps) < MIN_LINES:
        return
    windows = sliding_window_view((after - before) / np.maximum(before, 1e-6), MIN_LINES)
    p = student_p(windows, COLLAPSED_FRAC)
    if (place := first(p < FALSE_ALARM)) is not None:
        above = f"{windows[place].mean():.0%} higher than after the first (p = {p[place]:.1g})"
        yield Finding(
            "refinement-collapse", int(steps[place]), f"the error after the last iteration is {above}"
        )


SHRUNK_FRAC = 0.15
MIN_MOTION_PX = 0.5
"""Least mean motion of batches whose length is judged: before a standing camera nearly all of it is 0."""


def shrinkage(record: Record) -> Iterator[Finding]:
    """Flow that becomes shorter than the truth.

    Flow that was longer and comes down to its length, as before a standing camera, is none.
    """
    steps, found, true = with_truth(record.pulse, "length_px", "true_length_px")
    moves = true >= MIN_MOTION_PX
    steps, found, true = steps[moves], found[moves], true[moves]
    lengths = np.minimum(np.log(np.maximum(found, 1e-3) / np.maximum(true, 1e-3)), 0)
    if change := change_point(-lengths, MIN_LINES, SHRUNK_FRAC):
        place, p, fall = change
        evidence = (
            f"the flow becomes {-np.expm1(-fall):.0%} shorter relative to the ground truth (p = {p:.1g})"
        )
        yield Finding("shrinkage", int(steps[place]), evidence)


CONFLICT_COSINE = -0.2
CONFLICT_SHARE_PCT = 10.0
CONFLICT_SUM = 6.0
"""The cosines of a sound term's batches spread by 0.25 to 0.5 around 0, so a few negative ones mean nothing.
A mean of -0.5 reaches this sum in 20 lines."""


def conflict(record: Record) -> Iterator[Finding]:
    """A large gradient of a term that stays against that of the flow loss, by a cumulative sum of cosines.

    Not of a term that replaces missing flow truth: it is there to keep what the flow loss would forget.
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
            yield Finding("gradient-conflict", int(steps[lines.start]), evidence, term)


def dead_term(record: Record) -> Iterator[Finding]:
    """A weighted term without gradient, at three watched steps in a row."""
    for term in (chosen.name for chosen in record.config.loss.terms):
        steps, norm = record.health.known(f"gradient_norm_{term}")
        if (place := again(norm < 1e-12, 3, of=3)) is not None:
            evidence = f"the gradient of {term} is 0 in three consecutive measurements"
            yield Finding("dead-term", int(steps[place]), evidence, term)


INACTIVE_PCT, INACTIVE_MORE_PCT = 50.0, 20.0


def inactive_context(record: Record) -> Iterator[Finding]:
    """Context channels that are 0 in whole batches: most of them, and many more than at the first step."""
    steps, share = record.health.finite("inactive_context_pct")
    if (place := again((share > INACTIVE_PCT) & (share > share[:1] + INACTIVE_MORE_PCT))) is not None:
        now, before = f"{share[place]:.0f}% of the context channels", f"{share[0]:.0f}% at step {steps[0]}"
        yield Finding(
            "inactive-context", int(steps[place]), f"{now} are 0 for an entire batch, up from {before}"
        )


SYMPTOMS = (non_finite, spike, worsening, collapse, shrinkage, conflict, dead_term, inactive_context)


def relative_error(record: Record) -> tuple[np.ndarray, Values]:
    """Steps, and EPE over the mean length of the true flow: motion makes half of the noise of batches."""
    steps, epe_px, true_px = with_truth(record.pulse, "epe_px", "true_length_px")
    return steps, epe_px / np.maximum(true_px, 0.1)


def change_point(values: Values, at_least: int, rise: float) -> tuple[int, float, float] | None:
    """The place where a series rose by `rise` or more and stayed, its p by Welch's t, and the change.

    Each place is judged by all values that follow it against as many before it; the most significant place
    counts, at FALSE_ALARM for each.
    """
    end = len(values)
    places = np.arange(at_least, end - at_least + 1)
    if not len(places):
        return None
    centred = values - values.mean()
    sums, squares = (np.append(0, np.cumsum(part)) for part in (centred, centred**2))
    # Of both sides of each place.
    firsts, ends = np.stack([np.maximum(0, 2 * places - end), places]), np.stack([places, 0 * places + end])
    counts = ends - firsts
    means = (sums[ends] - sums[firsts]) / counts
    variances = (squares[ends] - squares[firsts] - counts * means**2) / (counts - 1)
    change = means[1] - means[0]
    p = np.where(change >= rise, welch_p(change, variances, counts), 1.0)
    place = int(p.argmin())
    return (int(places[place]), float(p[place]), float(change[place])) if p[place] < FALSE_ALARM else None


def cumulative_sum_alarm(gains: Values, height: float) -> slice | None:
    """The first consecutive lines whose gains add up to more than `height` (CUSUM, Page 1954)."""
    total, start = 0.0, 0
    for place, gain in enumerate(gains):
        total += gain
        if total <= 0:
            total, start = 0.0, place + 1
        elif total > height:
            return slice(start, place + 1)
    return None


def welch_p(rise: Values, variances: np.ndarray, counts: np.ndarray | int) -> Values:
    """One-sided p of a mean that is above another by `rise`, by Welch's t.

    `variances` and `counts` are those of the values of both, one pair for each rise: 2 N.
    """
    errors = np.maximum(variances / counts, 1e-18)
    freedom = errors.sum(axis=0) ** 2 / (errors**2 / (counts - 1)).sum(axis=0)
    return np.asarray(stdtr(freedom, -rise / np.sqrt(errors.sum(axis=0))))


def student_p(windows: Float64[np.ndarray, "N W"], least: float = 0.0) -> Values:
    """One-sided p of windows whose mean is above `least`, by Student's t."""
    count = windows.shape[1]
    error = np.maximum(windows.std(axis=1, ddof=1) / count**0.5, 1e-12)
    return np.asarray(stdtr(count - 1, (least - windows.mean(axis=1)) / error))


def first(found: Bool[np.ndarray, " N"]) -> int | None:
    """The first place of `found`."""
    return int(found.argmax()) if found.any() else None


def again(found: Bool[np.ndarray, " N"], count: int = AGAIN, of: int = 5) -> int | None:
    """The first place of `found` from which on `count` of so many lines are found."""
    return next((int(at) for at in np.flatnonzero(found) if found[at : at + of].sum() >= count), None)


# Names of release 0.1.0.
LEAST_MOTION_PX = MIN_MOTION_PX
