"""The course of one error curve: its start, its best and last errors, its rise and its ratio to zero flow."""

import math
from collections.abc import Sequence
from itertools import accumulate
from typing import NamedTuple

import numpy as np

from semraft.runs.levels import Levels, Values, find_levels
from semraft.runs.onset import Onset, fit_onsets
from semraft.runs.scores import EPE, IMAGE_MEAN

CLEAR_RISE = 0.1
"""The rise of an error that counts, as a fraction of its best level."""
SUDDEN_RISE, LASTING_RISE = 0.25, 0.15
"""The rise that is severe at the last validation, and at the last two validations."""
LARGE_RISE = 0.5
"""The rise that counts even if it passes, or if the high learning rate could explain a smaller one."""
LUCKY_FRAC = 0.15
"""The lowest of many errors are low by luck. A rise from only this fraction of them must be large too."""
MIN_RISE_PX = 0.1
"""The least absolute rise that counts, because the tiny error of a memorized pair wavers."""
PERCENTAGES = {"1px": "1 px accuracy", "fl": "Fl"}
"""The titles of the scores whose error is a percentage of wrong pixels. For `1px`, it is 100 (1 - share)."""
SHARES = ("1px", "3px", "5px")
"""The scores that are the fraction of the right pixels."""
MIN_RISES_PCT = {"1px": 5.0, "3px": 3.0, "5px": 2.0, "fl": 1.0}
"""The least rises of the percentages, in points."""
NEAR_ZERO_FLOW = 0.9
"""From this fraction of zero flow's error on, an error is no better. A collapsed flow ends just below it."""


class Curve(NamedTuple):
    """The errors on one set of pairs at ascending steps. An error is infinite if the flow was not finite."""

    steps: Sequence[int]
    errors: Sequence[float]
    zero_flow: float = math.nan
    """The error of zero flow on these pairs. It is NaN if it is unknown, or if nothing moves."""
    metric: str = EPE
    initial_step: int = 0
    """The step of the run's initial weights, whether or not they were scored."""

    @property
    def min_rise(self) -> float:
        """The least absolute rise that counts. A loss has no unit."""
        return 0 if self.metric.endswith("loss") else MIN_RISES_PCT.get(self.metric, MIN_RISE_PX)

    @property
    def logs(self) -> Values:
        """The logarithms of the errors. An offset keeps the changes of a tiny error from looking large."""
        lowest = min(self.errors)
        offset = self.min_rise if lowest + self.min_rise > 0 else 1 - lowest  # A loss may be negative.
        return np.log(np.minimum(self.errors, 1e30) + offset)

    @property
    def levels(self) -> Levels:
        """The first, the best and the last level. Only a rise by CLEAR_RISE counts."""
        levels = find_levels(self.logs)
        best, last = self.errors[levels.best], self.errors[levels.last]
        is_clear = last - best > max(CLEAR_RISE * abs(best), self.min_rise)
        return levels._replace(has_risen=levels.has_risen and is_clear)

    def raise_error(self, error: float, size: float) -> float:
        """Return the error above which another one has risen by the fraction `size`."""
        return max((1 + size) * error, error + self.min_rise)


class Rise(NamedTuple):
    """An error that has stayed above its best level from its onset to its last validation."""

    onset: Onset
    is_lasting: bool = False
    """Whether the last two validations show it, and the error is not on its way back."""
    is_significant: bool = True
    """Whether the noise cannot explain it."""


class Course(NamedTuple):
    """What one curve shows by itself."""

    start: float
    best: float
    best_step: int
    last: float
    last_step: int
    zero_flow_ratio: float | None
    """The last error divided by zero flow's, if that is known."""
    lost_step: int | None
    """The step from which the error has been no better than zero flow's."""
    rise: Rise | None = None
    is_severe: bool = False
    """Whether the rise is large enough to decide an outcome."""
    may_pass: bool = False
    """Whether it or its set's main error is falling, or it was measured only once since the start."""
    raised_steps: Sequence[int] = ()
    """The steps at which the error was severely above its best level so far."""
    spike_step: int | None = None
    """The first step with a large rise, whether or not that has passed."""
    stays_high: bool = False
    """Whether the error is still above a large rise."""
    start_step: int = 0
    """The step of `start`. It is later than 0 if the initial weights were not scored."""
    metric: str = EPE
    healthy_step: int | None = None
    """The last step before the rise at which the run beat zero flow. Only `find_outcome` sets it."""

    @property
    def onset(self) -> int | None:
        """The first step of a rise that has not passed."""
        if self.rise:
            return self.rise.onset.first_step
        return self.spike_step if self.stays_high else None

    def __str__(self) -> str:
        start, best, last = (format_score(self.metric, error) for error in (self.start, self.best, self.last))
        text = f"{last if self.last < math.inf else 'not finite'} at step {self.last_step}"
        if self.start_step < self.last_step:
            text = (
                f"{describe_start(start, self.start_step)}, best {best} at step {self.best_step}, last {text}"
            )
        if self.zero_flow_ratio is not None and self.last < math.inf:
            text += f", or {self.zero_flow_ratio:.2f} times zero flow's"
        if self.healthy_step is not None:
            text += f", healthy up to step {self.healthy_step}"
        if self.onset is not None:
            text += f", worse from step {self.onset} on"
        return f"{PERCENTAGES[self.metric]} {text}" if self.metric in PERCENTAGES else text


def to_error[Score: (float, Values)](metric: str, score: Score) -> Score:
    """Convert a share of right pixels to the percentage of wrong ones. Any other score is an error."""
    return 100 * (1 - score) if metric in SHARES else score


def format_score(metric: str, error: float, with_unit: bool = False) -> str:
    """Format the score that an error stands for. A percentage always has its unit."""
    if metric in MIN_RISES_PCT:
        return f"{100 - error if metric in SHARES else error:.1f} %"
    if metric.endswith("loss"):
        return f"{error:.3g}"
    return f"{error:.2f}" + " px" * (with_unit and metric in (EPE, IMAGE_MEAN))


def describe_start(error: str, step: int) -> str:
    """Introduce the first error of a curve. Only the error of the initial weights is called the start."""
    return f"first {error} at step {step}" if step else f"start {error}"


def find_course(
    curve: Curve, is_trial: bool = False, is_young: bool = False, settled_step: float = 0
) -> Course:
    """Judge a curve. The other arguments are the fields of `Evidence` that excuse a rise."""
    steps, errors, zero_flow, metric, initial_step = curve
    best = min(errors)
    best_step = max(step for step, error in zip(steps, errors, strict=True) if error == best)
    is_lost = steps[-1] > initial_step and is_at_zero_flow(errors[-1], zero_flow)
    course = Course(
        start=errors[0],
        start_step=steps[0],
        best=best,
        best_step=best_step,
        last=errors[-1],
        last_step=steps[-1],
        zero_flow_ratio=errors[-1] / zero_flow if zero_flow > 0 else None,
        lost_step=_find_step_above(curve, NEAR_ZERO_FLOW * zero_flow) if is_lost else None,
        metric=metric,
    )
    if best == math.inf or (is_trial and errors[-1] == math.inf):
        healthy_step = best_step if best < math.inf else initial_step
        return course._replace(rise=Rise(Onset(healthy_step, _find_step_above(curve, math.inf))))
    if is_trial or len(errors) < 2:
        return course
    if metric in PERCENTAGES:
        return course if is_young else _judge_percentage(course, curve, settled_step)
    if not is_young:
        course = course._replace(
            raised_steps=_find_raised_steps(curve, SUDDEN_RISE),
            spike_step=min(_find_raised_steps(curve, LARGE_RISE), default=None),
            stays_high=stays_high(curve),
        )
    # A young run must have lost all that it had learned.
    may_be_severe = not (is_young and errors[-1] < NEAR_ZERO_FLOW * zero_flow)
    is_severe = may_be_severe and _has_risen(curve, SUDDEN_RISE, LASTING_RISE, settled_step)
    if is_severe or _has_risen(curve, CLEAR_RISE, CLEAR_RISE, settled_step):
        return _add_rise(course._replace(is_severe=is_severe), curve, settled_step)
    return course


def _judge_percentage(course: Course, curve: Curve, settled_step: float) -> Course:
    """Count only a severe rise that the noise cannot explain, so that more scores give no more alarms."""
    if not _has_risen(curve, LARGE_RISE, LASTING_RISE, settled_step):
        return course
    risen = _add_rise(course._replace(is_severe=True), curve, settled_step)
    return risen if risen.rise and risen.rise.is_significant else course


def _add_rise(course: Course, curve: Curve, settled_step: float) -> Course:
    errors = curve.errors
    may_pass = course.lost_step is None and _may_pass(curve)
    limit = _find_limit(curve, 2, LASTING_RISE if course.is_severe else CLEAR_RISE, settled_step)
    is_lasting = errors[-2] > limit and errors[-1] >= (errors[-2] + limit) / 2 and not may_pass
    (onset,) = fit_onsets([(curve.steps, curve.logs)])
    return course._replace(rise=Rise(onset, is_lasting, curve.levels.has_risen), may_pass=may_pass)


def is_at_zero_flow(error: float, zero_flow: float) -> bool:
    """Return whether an error is no better than zero flow's, however far above that it is."""
    return zero_flow > 0 and error >= NEAR_ZERO_FLOW * zero_flow


def _find_raised_steps(curve: Curve, size: float) -> list[int]:
    """Return the steps at which the error exceeds the best earlier one by the fraction `size`."""
    levels = zip(curve.steps, curve.errors, accumulate(curve.errors, min), strict=True)
    return [step for step, error, best in levels if error > curve.raise_error(best, size)]


def stays_high(curve: Curve) -> bool:
    """Return whether a curve had a large rise, and still ends clearly above the level that it began at."""
    return any(
        error > curve.raise_error(best, LARGE_RISE) and curve.errors[-1] > curve.raise_error(best, CLEAR_RISE)
        for error, best in zip(curve.errors, accumulate(curve.errors, min), strict=True)
    )


def _find_step_above(curve: Curve, limit: float) -> int:
    """Return the first step after the start from which the errors have stayed at or above a limit."""
    first_step = curve.steps[-1]
    for step, error in zip(reversed(curve.steps), reversed(curve.errors), strict=True):
        if error < limit or step == curve.initial_step:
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
    limits = [
        curve.raise_error(error, LARGE_RISE if step < settled_step else size) for step, error in earlier
    ]
    usual_limit = sorted(limits)[int(LUCKY_FRAC * len(limits))]
    return min(usual_limit, limits[0], curve.raise_error(min(curve.errors[:-count]), LARGE_RISE))


def _may_pass(curve: Curve) -> bool:
    """Return whether a risen error is falling fast, has fallen since an early jump, or shows no trend yet."""
    errors = curve.errors
    last = errors[-1]
    if len(errors) == 2:
        return curve.steps[0] == curve.initial_step and last <= curve.raise_error(errors[0], LARGE_RISE)
    if errors[-3] > errors[-2] > last and errors[-3] > (1 + CLEAR_RISE) * last:
        return True
    peak = max(errors[1 : len(errors) // 2], default=last)
    is_receding = peak >= max(errors[1:]) and peak > (1 + CLEAR_RISE) * last
    return is_receding and last <= curve.raise_error(min(errors), LARGE_RISE)
