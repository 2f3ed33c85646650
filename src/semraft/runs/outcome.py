"""The outcome of a run. Training, the diagnosis, `evaluate` and every report take it from `find_outcome`.

The outcome rests on errors that are measured on the same pairs each time, and never on the batches. It obeys
two laws, which `tests/property/test_judging_laws.py` checks:

- Multiplying the last errors of any curves by a factor above 1 never gives an earlier entry of KINDS.
- A run that ends no better than zero flow on a validation set is neither `sound` nor `recovered`.
"""

import math
from collections.abc import Iterable, Mapping, Sequence
from dataclasses import dataclass, field
from itertools import accumulate
from typing import Literal, NamedTuple, get_args

Kind = Literal["sound", "recovered", "suspected", "unlearned", "collapsed", "diverged", "stopped"]
KINDS: tuple[Kind, ...] = get_args(Kind)
"""The outcomes from the best to the worst."""
BROKEN: tuple[Kind, ...] = ("collapsed", "diverged", "stopped")
"""The outcomes of a run that has failed."""
DOUBTFUL: tuple[Kind, ...] = ("suspected", "unlearned")
"""The outcomes of a run that has not failed, but is no sound reference on the sets that show them."""

CLEAR_RISE = 0.1
"""The rise of a validation error that counts, as a fraction of its best level."""
SUDDEN_RISE, LASTING_RISE = 0.25, 0.15
"""The rise that decides an outcome at the last validation, and at the last two validations."""
LARGE_RISE = 0.5
"""The rise that counts if the high learning rate of an unfinished cycle could explain a smaller one."""
LUCKY_FRAC = 0.15
"""The lowest of many errors are low by luck. A rise from only this fraction of them must be large too."""
ONSET_RISE = 0.05
"""A rise begins where the error exceeds its best level by this fraction for good."""
MIN_RISE_PX = 0.1
"""The least absolute rise that counts, because the tiny error of a memorized pair wavers."""
NEAR_ZERO_FLOW = 0.9
"""From this fraction of zero flow's error on, an error is no better. A collapsed flow ends just below it."""
AMBIGUITY = "without scores on training pairs, overfitting and divergence cannot be told apart"


class Curve(NamedTuple):
    """The errors on one set of pairs at ascending steps. An error is infinite if the flow was not finite."""

    steps: Sequence[int]
    errors: Sequence[float]
    zero_flow: float = math.nan
    """The error of zero flow on these pairs. It is NaN if it is unknown, or if nothing moves."""


class Halt(NamedTuple):
    """The end of a run's training, by a loss that was not finite or by `when_worse`."""

    kind: Literal["diverged", "stopped"]
    first_step: int


@dataclass(frozen=True, kw_only=True, slots=True)
class Evidence:
    """Everything that the outcome of a run depends on."""

    training: Curve | None = None
    """The errors on the fixed training pairs. Runs without ground truth and older runs have none."""
    validations: Mapping[str, Curve] = field(default_factory=dict)
    halt: Halt | None = None
    is_trial: bool = False
    """Whether the run is so short that its errors may rise."""
    is_young: bool = False
    """Whether the run began from scratch so recently that its errors still swing widely."""
    must_beat_zero_flow: bool = False
    settled_step: float = 0
    """The end of the warm-up of an unfinished cycle of the learning rate, or 0 at the end of a cycle."""


class Rise(NamedTuple):
    """An error that has stayed above its best level from `first_step` to its last validation."""

    best_step: int
    first_step: int
    best: float
    last: float
    is_lasting: bool
    """Whether the last two validations show it, and the error is not on its way back."""

    @property
    def size_pct(self) -> float:
        """The distance of the last error from the best one, in percent."""
        return 100 * (self.last / max(self.best, 1e-6) - 1)


@dataclass(frozen=True, kw_only=True, slots=True)
class Outcome:
    """What has become of a run, since which step, and which validation sets show it."""

    kind: Kind
    first_step: int | None = None
    splits: Sequence[str] = ()
    reason: str = ""
    """The measured values, as a clause."""
    rise: Rise | None = None
    """The rise that the outcome rests on, if there is one."""
    rises: Mapping[str, Rise] = field(default_factory=dict)
    """The rise of each validation set that has one. Successful overfitting has them too."""
    grave_splits: Sequence[str] = ()
    """The sets among these whose rise would decide the outcome if the training error were unknown."""
    knows_training: bool = False
    """Whether the training error is known, without which overfitting looks like a divergence."""


def find_outcome(run: Evidence) -> Outcome:
    """Judge a run. The first condition that holds gives its kind."""
    training, validations = run.training, run.validations
    rises = {
        split: rise
        for split, curve in validations.items()
        if (rise := _find_rise(curve, run, CLEAR_RISE, CLEAR_RISE))
    }
    suspects = {split: rise for split in rises if (rise := _find_grave_rise(validations[split], run))}
    earliest = min(suspects.values(), default=None)
    lost = [split for split, curve in validations.items() if _ends_at_zero_flow(curve)]
    curves = [*([training] if training else []), *validations.values()]

    def outcome(kind: Kind, step: int | None, splits: Iterable[str], why: str, rise: Rise | None) -> Outcome:
        return Outcome(
            kind=kind,
            first_step=step,
            splits=list(splits),
            reason=why,
            rise=rise,
            rises=rises,
            grave_splits=list(suspects),
            knows_training=training is not None,
        )

    rise = _find_training_rise(run, rises) if training else earliest
    described = _describe_rises(rise if training else None, rises)
    if run.halt:
        why = "its loss was not finite" if run.halt.kind == "diverged" else "a check ended its training"
        first_step = min(run.halt.first_step, rise.first_step) if rise else run.halt.first_step
        return outcome(run.halt.kind, first_step, (), why, None)
    if onsets := [_onset(curve, math.inf) for curve in curves if curve.errors[-1] == math.inf]:
        splits = [split for split, curve in validations.items() if curve.errors[-1] == math.inf]
        first_step = min(*onsets, rise.first_step if rise else onsets[0])
        return outcome("diverged", first_step, splits, "its flow is not finite", rise or earliest)
    if training and rise:
        return outcome("diverged", rise.first_step, rises, described, rise)
    # A fine-tuning that has lost a validation set and fits no training pairs needs no more time.
    loss = None if run.is_young else earliest
    if curves and all(map(_ends_at_zero_flow, curves)) and (run.must_beat_zero_flow or loss):
        first_step = loss.first_step if loss else max(map(_reaches_zero_flow, curves))
        return outcome("collapsed", first_step, lost, _describe_lost(run, lost), loss)
    if lost:
        first_step = min(_reaches_zero_flow(validations[split]) for split in lost)
        splits = [split for split in validations if split in lost or (rise and split in suspects)]
        return outcome("unlearned", first_step, splits, _describe_lost(run, lost), rise)
    if training and not validations and _ends_at_zero_flow(training):
        return outcome("unlearned", _reaches_zero_flow(training), (), _describe_lost(run, ()), None)
    if rise:
        return outcome("suspected", rise.first_step, suspects, described, rise)
    if passed_step := _find_passed_rise(run):
        return outcome("recovered", passed_step, (), "its errors had a large rise, which has passed", None)
    return outcome("sound", None, (), "", None)


def explain(outcome: Outcome) -> str:
    """Return the reason for an outcome as a clause, with what the records cannot show."""
    if outcome.rises and not outcome.knows_training and outcome.kind not in ("diverged", "stopped"):
        return f"{outcome.reason or _describe_rises(None, outcome.rises)}; {AMBIGUITY}"
    return outcome.reason


def is_at_zero_flow(error: float, zero_flow: float) -> bool:
    """Return whether an error is no better than zero flow's, however far above that it is."""
    return zero_flow > 0 and error >= NEAR_ZERO_FLOW * zero_flow


def _ends_at_zero_flow(curve: Curve) -> bool:
    return curve.steps[-1] > 0 and is_at_zero_flow(curve.errors[-1], curve.zero_flow)


def _reaches_zero_flow(curve: Curve) -> int:
    return _onset(curve, NEAR_ZERO_FLOW * curve.zero_flow)


def _onset(curve: Curve, limit: float) -> int:
    """Return the first step after the start from which the errors have stayed at or above a limit."""
    first_step = curve.steps[-1]
    for step, error in zip(reversed(curve.steps), reversed(curve.errors), strict=True):
        if error < limit or step == 0:
            break
        first_step = step
    return first_step


def _find_grave_rise(curve: Curve, run: Evidence) -> Rise | None:
    """Return a rise that is large enough to decide an outcome. A young run must have lost all it learned."""
    if run.is_young and curve.errors[-1] < NEAR_ZERO_FLOW * curve.zero_flow:
        return None
    return _find_rise(curve, run, SUDDEN_RISE, LASTING_RISE)


def _find_training_rise(run: Evidence, rises: Mapping[str, Rise]) -> Rise | None:
    """Return the rise of the training error, unless the validations show that it has done no harm."""
    assert run.training is not None
    rise = _find_grave_rise(run.training, run)
    if rise is None or (not rises and any(len(curve.steps) > 1 for curve in run.validations.values())):
        return None
    harmed_step = min((validation.first_step for validation in rises.values()), default=0)
    return rise._replace(first_step=max(rise.first_step, harmed_step))


def _find_rise(curve: Curve, run: Evidence, sudden: float, lasting: float) -> Rise | None:
    """Return the rise of a curve, if its last error exceeds `sudden` or its last two exceed `lasting`."""
    steps, errors = curve.steps, curve.errors
    if len(errors) < 2 or run.is_trial:
        return None

    limit = _find_limit(curve, 2, lasting, run.settled_step)
    shows_twice = min(errors[-2:]) > limit
    if not (shows_twice or errors[-1] > _find_limit(curve, 1, sudden, run.settled_step)):
        return None
    best = min(errors)
    best_step = max(step for step, error in zip(steps, errors, strict=True) if error == best)
    is_lasting = shows_twice and errors[-1] >= (errors[-2] + limit) / 2
    return Rise(best_step, _onset(curve, (1 + ONSET_RISE) * best), best, errors[-1], is_lasting)


def _find_limit(curve: Curve, count: int, size: float, settled_step: float) -> float:
    """Return the error above which the last `count` errors have risen from the earlier ones."""
    earlier = list(zip(curve.steps[:-count], curve.errors[:-count], strict=True))
    if not earlier:
        return math.inf
    limits = [_raised(error, LARGE_RISE if step < settled_step else size) for step, error in earlier]
    usual_limit = sorted(limits)[int(LUCKY_FRAC * len(limits))]
    return min(usual_limit, limits[0], _raised(min(curve.errors[:-count]), LARGE_RISE))


def _raised(error: float, size: float) -> float:
    return max((1 + size) * error, error + MIN_RISE_PX)


def _find_passed_rise(run: Evidence) -> int | None:
    """Return the first step at which a validation error, and any training error, had a large rise."""
    if run.is_trial or run.is_young:
        return None
    steps = {step for curve in run.validations.values() for step in _find_high_steps(curve)}
    return min(steps & _find_high_steps(run.training) if run.training else steps, default=None)


def _find_high_steps(curve: Curve) -> set[int]:
    return {
        step
        for step, error, best in zip(curve.steps, curve.errors, accumulate(curve.errors, min), strict=True)
        if error > _raised(best, LARGE_RISE)
    }


def _describe_rises(training: Rise | None, rises: Mapping[str, Rise]) -> str:
    named = {"the training pairs": training, **rises}
    sizes = ", ".join(f"{rise.size_pct:.0f} % on {name}" for name, rise in named.items() if rise)
    return f"its error has risen above its best level by {sizes}"


def _describe_lost(run: Evidence, lost: Sequence[str]) -> str:
    named = {split: run.validations[split] for split in lost}
    if run.training and not named:
        named["the training pairs"] = run.training
    errors = ", ".join(
        f"{curve.errors[-1]:.2f} against {curve.zero_flow:.2f} on {name}" for name, curve in named.items()
    )
    return f"its error is no better than zero flow's ({errors})"
