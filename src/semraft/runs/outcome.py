"""The outcome of a run. Training, the diagnosis, `evaluate` and every report take it from `find_outcome`.

The outcome follows from the course of each curve. The curves are measured on the same pairs each time, and
never on the batches. `tests/property/test_judging_laws.py` checks two laws:

- Multiplying the last values of any EPE curves by a factor above 1 never gives an earlier entry of KINDS.
- A run that ends no better than zero flow on a validation set is neither `sound` nor `recovered`.
"""

import math
from collections.abc import Iterable, Iterator, Mapping, Sequence
from dataclasses import dataclass, field
from operator import attrgetter
from statistics import median_low
from typing import Literal, NamedTuple, get_args

from semraft.runs.course import PERCENTAGES, SUDDEN_RISE, Course, Curve, find_course, is_at_zero_flow
from semraft.runs.onset import Onset, fit_onsets

Kind = Literal["sound", "recovered", "suspected", "unlearned", "collapsed", "diverged", "stopped"]
KINDS: tuple[Kind, ...] = get_args(Kind)
"""The outcomes from the best to the worst."""
BROKEN: tuple[Kind, ...] = ("collapsed", "diverged", "stopped")
"""The outcomes of a run that has failed."""
DOUBTFUL: tuple[Kind, ...] = ("suspected", "unlearned")
"""The outcomes of a run that has not failed, but is no healthy reference on the sets that show them."""

TRAINING = "training pairs"
"""The name of the training error's curve. The space sets it apart from the validation sets."""
AMBIGUITY = "without scores on training pairs, overfitting and divergence cannot be told apart"
NOISE = 0.05
"""A training error that has changed by this fraction has neither risen nor fallen."""


def name_kind(kind: str | None) -> str:
    """Return the word that a reader sees for a stored kind."""
    return "healthy" if kind == "sound" else kind or ""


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
    percentages: Mapping[str, Sequence[Curve]] = field(default_factory=dict)
    """The further scores on the pairs of each of the `curves`."""
    halt: Halt | None = None
    is_trial: bool = False
    """Whether the run is so short that its errors may rise."""
    is_young: bool = False
    """Whether the run began from scratch so recently that its errors still swing widely."""
    must_beat_zero_flow: bool = False
    settled_step: float = 0
    """The end of the warm-up of an unfinished cycle of the learning rate, or 0 at the end of a cycle."""

    @property
    def curves(self) -> dict[str, Curve]:
        """All curves by name, with the training error first."""
        return ({TRAINING: self.training} if self.training else {}) | dict(self.validations)

    def curves_of(self, name: str) -> list[Curve]:
        """Return the curves of all scores on one set of pairs, with its main error first."""
        return [self.curves[name], *self.percentages.get(name, ())] if name in self.curves else []

    def select(self, name: str, metric: str) -> Curve:
        """Return the curve of a percentage, or else of the main error. It is empty if it was not logged."""
        matches = (
            each for each in self.curves_of(name) if each.metric == metric or metric not in PERCENTAGES
        )
        return next(matches, Curve((), ()))


@dataclass(frozen=True, kw_only=True, slots=True)
class Outcome:
    """What has become of a run, since which step, and which curves show it."""

    kind: Kind
    first_step: int | None = None
    """The first onset on any curve. Without one, it is the step of the halt, the loss or the passed rise."""
    splits: Sequence[str] = ()
    """The validation sets that show the kind."""
    reason: str = ""
    """The measured values, as a clause."""
    first_rise: Course | None = None
    """The course with the earliest of the severe rises that the outcome rests on, if there is one."""
    scores: Mapping[str, Sequence[Course]] = field(default_factory=dict)
    """The courses of `Evidence.curves_of`, for each of `Evidence.curves`."""
    worsened: Sequence[str] = ()
    """The curves with a rise that overfitting does not explain, whatever the kind is."""

    @property
    def courses(self) -> dict[str, Course]:
        """The course that decides for each set of pairs."""
        return {name: _choose_course(courses) for name, courses in self.scores.items()}

    @property
    def risen_splits(self) -> list[str]:
        """The validation sets that have a rise. Successful overfitting has them too."""
        return [name for name, course in self.courses.items() if course.rise and name != TRAINING]

    @property
    def worse_scores(self) -> Iterator[tuple[str, Course, Onset]]:
        """The finite scores that have got worse, each with the name of its pairs and its onset."""
        for name, courses in self.scores.items():
            # A training error that no validation has followed may only waver, so it needs both signs.
            needs = all if name == TRAINING and name not in self.worsened else any
            for course in courses:
                rise = course.rise
                if rise and course.last < math.inf and needs([course.is_severe, rise.is_significant]):
                    yield name, course, rise.onset

    @property
    def healthy_step(self) -> int | None:
        """The last validation before the rise that dates a failure, or before a healthy run's severe rise."""
        risen = [course for _, course, _ in self.worse_scores if self.first_step or course.is_severe]
        first_step = self.first_step or min((course.onset or 0 for course in risen), default=None)
        steps = [course.healthy_step for course in risen if course.onset == first_step]
        known = [step for step in steps if step is not None]
        return median_low(known) if known else None

    @property
    def knows_training(self) -> bool:
        """Whether the training error is known, without which overfitting looks like a divergence."""
        return TRAINING in self.scores


def find_outcome(run: Evidence) -> Outcome:
    """Judge a run. The first condition that holds gives its kind."""
    scores = _judge_curves(run)
    courses = {name: _choose_course(scores[name]) for name in scores}
    worsened = _find_worsened(run, courses)
    onsets = {name: min(steps) for name in scores if (steps := _list_onsets(scores[name]))}
    lost = {name: course.lost_step for name, course in courses.items() if course.lost_step is not None}
    severe = [courses[name] for name in worsened if courses[name].is_severe]

    def outcome(kind: Kind, steps: Iterable[int], names: Iterable[str], why: str) -> Outcome:
        shown = list(names)
        values = "; ".join(f"{name}: {courses[name]}" for name in shown)
        return Outcome(
            kind=kind,
            first_step=min(steps, default=None),
            splits=[name for name in shown if name != TRAINING],
            reason=f"{why} ({values})" if values else why,
            first_rise=None if run.halt else min(severe, key=attrgetter("onset"), default=None),
            scores=scores,
            worsened=worsened,
        )

    if run.halt:
        why = "its loss was not finite" if run.halt.kind == "diverged" else "a check ended its training"
        return outcome(run.halt.kind, [run.halt.first_step, *onsets.values()], (), why)
    if infinite := [name for name, course in courses.items() if course.last == math.inf]:
        return outcome("diverged", onsets.values(), infinite, "its flow is not finite")
    if TRAINING in worsened and _shows_divergence(run, courses):
        return outcome("diverged", onsets.values(), onsets, "its errors have risen")
    # A fine-tuning that has lost a validation set and fits no training pairs needs no more time.
    has_lost_a_set = not run.is_young and any(courses[split].is_severe for split in run.validations)
    why = "its error is no better than zero flow's"
    if courses and len(lost) == len(courses) and (run.must_beat_zero_flow or has_lost_a_set):
        return outcome("collapsed", onsets.values() or [max(lost.values())], lost, why)
    if unlearned := [name for name in lost if name != TRAINING or not run.validations]:
        return outcome("unlearned", onsets.values() or lost.values(), unlearned, why)
    if worsened:
        has_gained = any(courses[name].best < courses[name].start for name in worsened)
        why = "its error has got worse" if has_gained else "its error is worse than at the start"
        return outcome("suspected", onsets.values(), worsened, why)
    spikes = {name: course.spike_step for name, course in courses.items() if course.spike_step is not None}
    is_confirmed = spikes.keys() - {TRAINING} or not run.validations
    if spikes and is_confirmed and (TRAINING in spikes or not run.training):
        return outcome("recovered", spikes.values(), spikes, "its errors had a large rise, which has passed")
    return outcome("sound", (), (), "")


def explain(outcome: Outcome) -> str:
    """Return the reason for an outcome as a clause, with what the records cannot show."""
    if not outcome.risen_splits or outcome.knows_training or outcome.kind in ("diverged", "stopped"):
        return outcome.reason
    values = "; ".join(f"{split}: {outcome.courses[split]}" for split in outcome.risen_splits)
    return f"{outcome.reason or f'its error has risen ({values})'}; {AMBIGUITY}"


def _judge_curves(run: Evidence) -> dict[str, list[Course]]:
    """Return the courses of all scores, whose rises are dated together."""
    judged = [
        (name, curve, find_course(curve, run.is_trial, run.is_young, run.settled_step))
        for name in run.curves
        for curve in run.curves_of(name)
    ]
    risen = [curve for _, curve, course in judged if course.rise and course.last < math.inf]
    onsets = iter(fit_onsets([(curve.steps, curve.logs) for curve in risen]))
    scores: dict[str, list[Course]] = {name: [] for name in run.curves}
    for name, _, course in judged:
        rise = course.rise
        may_pass = course.may_pass
        if rise and course.last < math.inf:
            rise = rise._replace(onset=next(onsets))
            if course.metric in PERCENTAGES and _has_gained(run.curves[name], rise.onset.healthy_step):
                rise = rise._replace(is_lasting=False)
                may_pass = True
        healthy_step = _find_healthy_step(run, rise.onset.healthy_step) if rise else None
        scores[name].append(course._replace(rise=rise, may_pass=may_pass, healthy_step=healthy_step))
    return scores


def _find_healthy_step(run: Evidence, last_step: int) -> int | None:
    """Return the last step up to `last_step` at which the run beat zero flow on some set."""
    beating = {
        step
        for curve in (run.validations or run.curves).values()
        for step, error in zip(curve.steps, curve.errors, strict=True)
        if error < math.inf and not is_at_zero_flow(error, curve.zero_flow)
    }
    return max((step for step in beating if step <= last_step), default=None)


def _has_gained(main: Curve, step: int) -> bool:
    """Return whether the main error has fallen far since a step, so that a worse percentage is a trade."""
    earlier = [error for at, error in zip(main.steps, main.errors, strict=True) if at <= step]
    return bool(earlier) and min(earlier) > main.raise_error(main.errors[-1], SUDDEN_RISE)


def _choose_course(courses: Sequence[Course]) -> Course:
    """Return the course of the main error, or of a further score that shows a more severe failure."""
    main = courses[0]
    worst = max(courses, key=lambda course: (course.is_severe, course.is_severe and not course.may_pass))
    return main if main.last == math.inf else worst._replace(lost_step=main.lost_step)


def _list_onsets(courses: Sequence[Course]) -> list[int]:
    return [course.onset for course in courses if course.onset is not None]


def _find_worsened(run: Evidence, courses: Mapping[str, Course]) -> list[str]:
    """Return the curves that have got worse, unless the run only overfits or the validations are unharmed."""
    risen = [name for name, course in courses.items() if course.is_severe or course.stays_high]
    training = courses.get(TRAINING)
    if training is None:
        return risen
    if TRAINING in risen:
        harmed = [split for split in run.validations if courses[split].onset is not None]
        has_spiked = training.stays_high and any(courses[split].spike_step for split in run.validations)
        return [TRAINING, *harmed] if harmed or has_spiked or not _has_validations(run) else []
    overfits = (1 + NOISE) * training.last < training.start and training.spike_step is None
    return [] if overfits else risen


def _shows_divergence(run: Evidence, courses: Mapping[str, Course]) -> bool:
    """Return whether the training error has risen for good, and a validation error has followed it."""
    is_confirmed = any(courses[split].rise for split in run.validations) or not _has_validations(run)
    return courses[TRAINING].is_severe and not courses[TRAINING].may_pass and is_confirmed


def _has_validations(run: Evidence) -> bool:
    return any(len(curve.steps) > 1 for curve in run.validations.values())
