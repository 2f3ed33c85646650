"""Detectors of symptoms, which show that a run is unhealthy but do not identify the cause.

Each detector takes a `Record` and yields a `Finding` with the first step of the symptom, or nothing. The
thresholds were set on other runs than the ones they were evaluated on (docs/reference/runs.md).
"""

from collections.abc import Callable, Iterator
from dataclasses import dataclass

import numpy as np
from jaxtyping import Bool, Float64
from numpy.lib.stride_tricks import sliding_window_view
from scipy.special import stdtr

from semraft.config.architectures import architecture_of
from semraft.results.diagnosis.record import Record, Values, with_truth
from semraft.runs.evidence import MIN_MOTION_PX
from semraft.storage.pickles import accepts_old_pickles

FALSE_ALARM = 1e-5
"""False-positive rate of a statistical test on the noise of a healthy run, per tested position."""
AGAIN = 3
"""Number of five consecutive log lines that must show a value, so that a single outlier is ignored."""


@accepts_old_pickles
@dataclass(frozen=True, slots=True)
class Finding:
    """A symptom or a violated invariant, with the step at which it first appears."""

    name: str
    first_step: int
    evidence: str
    """One sentence with the measured values."""
    term: str = ""
    """The loss term that the finding refers to."""
    healthy_step: int | None = None
    """For a rising error, the last step at which it was at its best level. A slow rise shows much later."""


Detector = Callable[[Record], Iterator[Finding]]


def last_healthy_step(finding: Finding) -> int:
    """Return the last step that a finding does not affect."""
    return finding.first_step - 1 if finding.healthy_step is None else finding.healthy_step


def non_finite(record: Record) -> Iterator[Finding]:
    """Detect a loss that is NaN or infinite."""
    for name in ("flow_loss", "total_loss"):
        if (place := first(np.isinf(record.pulse.get(name)))) is not None:
            yield Finding("non-finite", int(record.pulse.steps[place]), f"{name} is not finite")
            return


SPIKE_TIMES = 4.0
"""A spike exceeds SPIKE_TIMES the median of the previous SPIKE_LINES lines, and stays above half of that
level for SPIKE_STAYS lines. Some healthy runs have a jump that lasts for three lines."""
SPIKE_LINES, SPIKE_STAYS = 20, 5


def spike(record: Record) -> Iterator[Finding]:
    """Detect a jump of the training error, relative to the motion, that does not recover at once."""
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
"""Minimum number of log lines on each side of a change point."""
COLLAPSED_FRAC = 0.03
SLIGHT_RISE = 0.05
"""The least rise of the batches' error that counts."""


def worsening(record: Record) -> Iterator[Finding]:
    """Detect a lasting rise of the training error, as a change point under Welch's t-test.

    An extension is checked from its peak learning rate on, because the error rises during its warm-up.
    """
    steps, values = relative_error(record)
    if record.begin and len(steps):
        highest = int(np.argmax([record.config.optim.rate_at(step - 1) for step in steps.tolist()]))
        steps, values = steps[highest:], values[highest:]
    log_errors = np.log(np.maximum(values, 1e-6))
    if change := change_point(log_errors, MIN_LINES, SLIGHT_RISE):
        place, p, rise = change
        evidence = f"the training error, relative to the motion, rises by {np.expm1(rise):.0%} (p = {p:.1g})"
        yield Finding("worsening", int(steps[place]), evidence)


LEARNT_FRAC = 0.8


def learnt_at(record: Record) -> float:
    """Return the step at which the training error first falls below LEARNT_FRAC of the zero-flow error.

    The result is 0 for a run from pretrained weights, and infinity if the error has not fallen that far.
    Before this step, it is normal that later iterations do not improve the flow.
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
    """Detect a last iteration whose training error is higher than the error of the first iteration."""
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


def shrinkage(record: Record) -> Iterator[Finding]:
    """Detect predicted flow that becomes shorter than the ground truth.

    Flow that was too long and shrinks to the correct length, as with a static camera, is not a symptom.
    """
    steps, length_px, true_px = with_truth(record.pulse, "length_px", "true_length_px")
    moves = true_px >= MIN_MOTION_PX
    if "laplace-mixture" in (record.config.loss.flow, architecture_of(record.config.model.arch).flow_loss):
        # A random SEA-RAFT predicts noise that is as long as the true flow, and unlearns that first.
        moves &= steps >= learnt_at(record)
    steps, length_px, true_px = steps[moves], length_px[moves], true_px[moves]
    lengths = np.minimum(np.log(np.maximum(length_px, 1e-3) / np.maximum(true_px, 1e-3)), 0)
    if change := change_point(-lengths, MIN_LINES, SHRUNK_FRAC):
        place, p, fall = change
        evidence = (
            f"the flow becomes {-np.expm1(-fall):.0%} shorter relative to the ground truth (p = {p:.1g})"
        )
        yield Finding("shrinkage", int(steps[place]), evidence)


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
            yield Finding("gradient-conflict", int(steps[lines.start]), evidence, term)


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
    return Finding("dead-term", int(steps[place]), evidence, term)


def _find_absent_gradient(record: Record, term: str) -> Finding | None:
    """Detect a term that has trained nothing in a finished run, which may be too short for measurements."""
    steps = record.config.optim.steps
    is_finished = steps - record.last_step <= steps // 1000  # A line of pulse.jsonl covers that many steps.
    _, norm = record.health.known(f"gradient_norm_{term}")
    _, values, weights = record.pulse.known(f"value_{term}", f"weight_{term}")
    if record.begin or not is_finished or not weights.any() or (norm >= ZERO_NORM).any():
        return None
    if term in record.without_gradient:
        evidence = f"{term} had no gradient on the first batch, and none was measured later"
    elif not values.any():
        evidence = f"{term} was 0 in every step, so it had no gradient: check its class ids and its mask"
    else:
        return None
    return Finding("dead-term", 1, evidence, term)


INACTIVE_PCT, INACTIVE_MORE_PCT = 50.0, 20.0


def inactive_context(record: Record) -> Iterator[Finding]:
    """Detect that most context channels are 0 for entire batches, and many more than at the first step."""
    steps, share = record.health.finite("inactive_context_pct")
    if (place := again((share > INACTIVE_PCT) & (share > share[:1] + INACTIVE_MORE_PCT))) is not None:
        now, before = f"{share[place]:.0f}% of the context channels", f"{share[0]:.0f}% at step {steps[0]}"
        yield Finding(
            "inactive-context", int(steps[place]), f"{now} are 0 for an entire batch, up from {before}"
        )


SYMPTOMS = (non_finite, spike, worsening, collapse, shrinkage, conflict, dead_term, inactive_context)


def relative_error(record: Record) -> tuple[np.ndarray, Values]:
    """Return the steps and the training EPE divided by the mean ground-truth flow length.

    The division removes the varying motion, which causes half of the noise between batches.
    """
    steps, epe_px, true_px = with_truth(record.pulse, "epe_px", "true_length_px")
    return steps, epe_px / np.maximum(true_px, 0.1)


def change_point(values: Values, at_least: int, rise: float) -> tuple[int, float, float] | None:
    """Find the position at which a series rises by at least `rise` and stays there.

    At each position, all later values are compared with the same number of earlier values by Welch's t-test.

    Returns:
        The position, the smallest p-value and the change, or None if no p-value is below FALSE_ALARM.
    """
    end = len(values)
    places = np.arange(at_least, end - at_least + 1)
    if not len(places):
        return None
    centred = values - values.mean()
    sums, squares = (np.append(0, np.cumsum(part)) for part in (centred, centred**2))
    # Row 0 describes the values before each position, and row 1 the values after it.
    firsts, ends = np.stack([np.maximum(0, 2 * places - end), places]), np.stack([places, 0 * places + end])
    counts = ends - firsts
    means = (sums[ends] - sums[firsts]) / counts
    variances = (squares[ends] - squares[firsts] - counts * means**2) / (counts - 1)
    change = means[1] - means[0]
    p = np.where(change >= rise, welch_p(change, variances, counts), 1.0)
    best = int(p.argmin())
    if not p[best] < FALSE_ALARM:
        return None
    # The most significant position lies too late if the values stop varying, as they do in a collapse.
    # Among the positions with the same compared values, least squares date the rise better.
    fits = change * np.sqrt(counts.prod(axis=0))
    place = int(np.where(firsts[0] == firsts[0, best], fits, -np.inf)[: best + 1].argmax())
    return int(places[place]), float(p[best]), float(change[place])


def cumulative_sum_alarm(gains: Values, height: float) -> slice | None:
    """Find the first run of log lines whose cumulative sum exceeds `height` (CUSUM, Page 1954)."""
    total, start = 0.0, 0
    for place, gain in enumerate(gains):
        total += gain
        if total <= 0:
            total, start = 0.0, place + 1
        elif total > height:
            return slice(start, place + 1)
    return None


def welch_p(rise: Values, variances: np.ndarray, counts: np.ndarray | int) -> Values:
    """Compute the one-sided p-value of Welch's t-test for two means that differ by `rise`.

    `variances` and `counts` describe both samples for each of the N differences, and have the shape (2, N).
    """
    errors = np.maximum(variances / counts, 1e-18)
    freedom = errors.sum(axis=0) ** 2 / (errors**2 / (counts - 1)).sum(axis=0)
    return np.asarray(stdtr(freedom, -rise / np.sqrt(errors.sum(axis=0))))


def student_p(windows: Float64[np.ndarray, "N W"], least: float = 0.0) -> Values:
    """Compute the one-sided p-value of Student's t-test that each window's mean is above `least`."""
    count = windows.shape[1]
    error = np.maximum(windows.std(axis=1, ddof=1) / count**0.5, 1e-12)
    return np.asarray(stdtr(count - 1, (least - windows.mean(axis=1)) / error))


def first(found: Bool[np.ndarray, " N"]) -> int | None:
    """Return the index of the first true value, or None."""
    return int(found.argmax()) if found.any() else None


def again(found: Bool[np.ndarray, " N"], count: int = AGAIN, of: int = 5) -> int | None:
    """Return the index of the first true value that starts a window of `of` values with `count` true ones."""
    return next((int(i) for i in np.flatnonzero(found) if found[i : i + of].sum() >= count), None)
