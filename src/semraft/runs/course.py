"""The course of one error curve: its start, its best and last errors, its rise and its ratio to zero flow."""

import math
from collections.abc import Sequence
from itertools import accumulate
from typing import NamedTuple

CLEAR_RISE = 0.1
"""The rise of an error that counts, as a fraction of its best level."""
SUDDEN_RISE, LASTING_RISE = 0.25, 0.15
"""The rise that is grave at the last validation, and at the last two validations."""
LARGE_RISE = 0.5
"""The rise that counts even if it passes, or if the high learning rate could explain a smaller one."""
LUCKY_FRAC = 0.15
"""The lowest of many errors are low by luck. A rise from only this fraction of them must be large too."""
NOISE = 0.05
"""A change by this fraction neither begins a rise nor ends a fall."""
MIN_UNDONE_FRAC = 0.1
"""The fraction of its rise that a falling error must have undone."""
MIN_RISE_PX = 0.1
"""The least absolute rise that counts, because the tiny error of a memorized pair wavers."""
NEAR_ZERO_FLOW = 0.9
"""From this fraction of zero flow's error on, an error is no better. A collapsed flow ends just below it."""


class Curve(NamedTuple):
    """The errors on one set of pairs at ascending steps. An error is infinite if the flow was not finite."""

    steps: Sequence[int]
    errors: Sequence[float]
    zero_flow: float = math.nan
    """The error of zero flow on these pairs. It is NaN if it is unknown, or if nothing moves."""


class Rise(NamedTuple):
    """An error that has stayed above its best level from `first_step` to its last validation."""

    best_step: int
    first_step: int
    best: float
    last: float
    is_lasting: bool
    """Whether the last two validations show it, and the error is not on its way back."""


class Course(NamedTuple):
    """What one curve shows by itself."""

    start: float
    best: float
    best_step: int
    last: float
    zero_flow_ratio: float | None
    """The last error divided by zero flow's, if that is known."""
    lost_step: int | None
    """The step from which the error has been no better than zero flow's."""
    rise: Rise | None = None
    is_grave: bool = False
    """Whether the rise is large enough to decide an outcome."""
    may_pass: bool = False
    """Whether the error is falling again, or has only been measured once since the start."""
    raised_steps: Sequence[int] = ()
    """The steps at which the error was gravely above its best level so far."""
    spike_step: int | None = None
    """The first step with a large rise, whether or not that has passed."""
    stays_high: bool = False
    """Whether the error is still above a large rise."""
    start_step: int = 0
    """The step of `start`. It is later than 0 if the initial weights were not scored."""

    @property
    def onset(self) -> int | None:
        """The first step of a rise that has not passed."""
        if self.rise:
            return self.rise.first_step
        return self.spike_step if self.stays_high else None

    def __str__(self) -> str:
        text = describe_start(self.start, self.start_step)
        text += f", best {self.best:.2f} at step {self.best_step}, last {self.last:.2f}"
        if self.zero_flow_ratio is not None:
            text += f" or {self.zero_flow_ratio:.2f} times zero flow's"
        return text if self.onset is None else f"{text}, above its best from step {self.onset} on"


def describe_start(error: float, step: int) -> str:
    """Format the first error of a curve. Only the error of the initial weights is called the start."""
    return f"first {error:.2f} at step {step}" if step else f"start {error:.2f}"


def find_course(
    curve: Curve, is_trial: bool = False, is_young: bool = False, settled_step: float = 0
) -> Course:
    """Judge a curve. The other arguments are the fields of `Evidence` that excuse a rise."""
    steps, errors, zero_flow = curve
    best = min(errors)
    best_step = max(step for step, error in zip(steps, errors, strict=True) if error == best)
    is_lost = steps[-1] > 0 and is_at_zero_flow(errors[-1], zero_flow)
    course = Course(
        start=errors[0],
        start_step=steps[0],
        best=best,
        best_step=best_step,
        last=errors[-1],
        zero_flow_ratio=errors[-1] / zero_flow if zero_flow > 0 else None,
        lost_step=_find_onset(curve, NEAR_ZERO_FLOW * zero_flow) if is_lost else None,
    )
    if best == math.inf or (is_trial and errors[-1] == math.inf):
        rise = Rise(best_step, _find_onset(curve, math.inf), best, math.inf, is_lasting=False)
        return course._replace(rise=rise)
    if is_trial or len(errors) < 2:
        return course
    if not is_young:
        course = course._replace(
            raised_steps=_find_raised_steps(curve, SUDDEN_RISE),
            spike_step=min(_find_raised_steps(curve, LARGE_RISE), default=None),
            stays_high=stays_high(errors),
        )
    # A young run must have lost all that it had learned.
    may_be_grave = not (is_young and errors[-1] < NEAR_ZERO_FLOW * zero_flow)
    is_grave = may_be_grave and _has_risen(curve, SUDDEN_RISE, LASTING_RISE, settled_step)
    if not (is_grave or _has_risen(curve, CLEAR_RISE, CLEAR_RISE, settled_step)):
        return course
    may_pass = not is_lost and _may_pass(curve)
    limit = _find_limit(curve, 2, LASTING_RISE if is_grave else CLEAR_RISE, settled_step)
    is_lasting = errors[-2] > limit and errors[-1] >= (errors[-2] + limit) / 2 and not may_pass
    rise = Rise(best_step, _find_onset(curve, (1 + NOISE) * best), best, errors[-1], is_lasting)
    return course._replace(rise=rise, is_grave=is_grave, may_pass=may_pass)


def is_at_zero_flow(error: float, zero_flow: float) -> bool:
    """Return whether an error is no better than zero flow's, however far above that it is."""
    return zero_flow > 0 and error >= NEAR_ZERO_FLOW * zero_flow


def _find_raised_steps(curve: Curve, size: float) -> list[int]:
    """Return the steps at which the error exceeds the best earlier one by the fraction `size`."""
    levels = zip(curve.steps, curve.errors, accumulate(curve.errors, min), strict=True)
    return [step for step, error, best in levels if error > _raised(best, size)]


def stays_high(errors: Sequence[float]) -> bool:
    """Return whether errors had a large rise, and still end clearly above the level that it began at."""
    return any(
        error > _raised(best, LARGE_RISE) and errors[-1] > _raised(best, CLEAR_RISE)
        for error, best in zip(errors, accumulate(errors, min), strict=True)
    )


def _find_onset(curve: Curve, limit: float) -> int:
    """Return the first step after the start from which the errors have stayed at or above a limit."""
    first_step = curve.steps[-1]
    for step, error in zip(reversed(curve.steps), reversed(curve.errors), strict=True):
        if error < limit or step == 0:
            break
        first_step = step
    return first_step


def _has_risen(curve: Curve, sudden: float, lasting: float, settled_step: float) -> bool:
    """Return whether the last error exceeds the rise `sudden`, or the last two exceed the rise `lasting`."""
    shows_twice = min(curve.errors[-2:]) > _find_limit(curve, 2, lasting, settled_step)
    return shows_twice or curve.errors[-1] > _find_limit(curve, 1, sudden, settled_step)


def _find_limit(curve: Curve, count: int, size: float, settled_step: float) -> float:
    """Return the error above which the last `count` errors have risen from the earlier ones."""
    earlier = list(zip(curve.steps[:-count], curve.errors[:-count], strict=True))
    if not earlier:
        return math.inf
    limits = [_raised(error, LARGE_RISE if step < settled_step else size) for step, error in earlier]
    usual_limit = sorted(limits)[int(LUCKY_FRAC * len(limits))]
    return min(usual_limit, limits[0], _raised(min(curve.errors[:-count]), LARGE_RISE))


def _may_pass(curve: Curve) -> bool:
    """Return whether a risen error is falling fast, has fallen since an early jump, or shows no trend yet."""
    errors = curve.errors
    best = min(errors)
    last = errors[-1]
    if len(errors) == 2:
        return curve.steps[0] == 0 and last <= _raised(best, LARGE_RISE)
    if errors[-3] > (1 + NOISE) * errors[-2] and errors[-2] > (1 + NOISE) * last:
        return True
    first = len(errors) - 1
    while first and (1 + NOISE) * errors[first - 1] >= max(errors[first:]):
        first -= 1
    peak = max(errors[first:-2], default=last)
    return first < len(errors) // 2 and last <= 2 * best and peak - last >= MIN_UNDONE_FRAC * (peak - best)


def _raised(error: float, size: float) -> float:
    return max((1 + size) * error, error + MIN_RISE_PX)
