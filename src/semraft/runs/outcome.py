"""The outcome of a run. Training, the diagnosis, `evaluate` and every report take it from `find_outcome`.

The outcome follows from the course of each curve. The curves are measured on the same pairs each time, and
never on the batches. `tests/property/test_judging_laws.py` checks two laws:

- Multiplying the last errors of any curves by a factor above 1 never gives an earlier entry of KINDS.
- A run that ends no better than zero flow on a validation set is neither `sound` nor `recovered`.
"""

import math
from collections.abc import Iterable, Mapping, Sequence
from dataclasses import dataclass, field
from operator import attrgetter
from typing import Literal, NamedTuple, get_args

from semraft.runs.course import NOISE, Course, Curve, Rise, find_course

Kind = Literal["sound", "recovered", "suspected", "unlearned", "collapsed", "diverged", "stopped"]
KINDS: tuple[Kind, ...] = get_args(Kind)
"""The outcomes from the best to the worst."""
BROKEN: tuple[Kind, ...] = ("collapsed", "diverged", "stopped")
"""The outcomes of a run that has failed."""
DOUBTFUL: tuple[Kind, ...] = ("suspected", "unlearned")
"""The outcomes of a run that has not failed, but is no sound reference on the sets that show them."""

TRAINING = "training pairs"
"""The name of the training error's curve. The space sets it apart from the validation sets."""
AMBIGUITY = "without scores on training pairs, overfitting and divergence cannot be told apart"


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

    @property
    def curves(self) -> dict[str, Curve]:
        """All curves by name, with the training error first."""
        return ({TRAINING: self.training} if self.training else {}) | dict(self.validations)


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
    rise: Rise | None = None
    """The earliest of the grave rises that the outcome rests on, if there is one."""
    courses: Mapping[str, Course] = field(default_factory=dict)
    """The course of each curve of `Evidence.curves`."""
    worsened: Sequence[str] = ()
    """The curves with a rise that overfitting does not explain, whatever the kind is."""

    @property
    def rises(self) -> dict[str, Rise]:
        """The rise of each validation set that has one. Successful overfitting has them too."""
        rises = {name: course.rise for name, course in self.courses.items() if name != TRAINING}
        return {split: rise for split, rise in rises.items() if rise}

    @property
    def grave_splits(self) -> list[str]:
        """The validation sets whose rise is grave."""
        return [split for split in self.rises if self.courses[split].is_grave]

    @property
    def knows_training(self) -> bool:
        """Whether the training error is known, without which overfitting looks like a divergence."""
        return TRAINING in self.courses


def find_outcome(run: Evidence) -> Outcome:
    """Judge a run. The first condition that holds gives its kind."""
    courses = {
        name: find_course(curve, run.is_trial, run.is_young, run.settled_step)
        for name, curve in run.curves.items()
    }
    worsened = _find_worsened(run, courses)
    onsets = {name: course.onset for name, course in courses.items() if course.onset is not None}
    lost = {name: course.lost_step for name, course in courses.items() if course.lost_step is not None}
    grave = [course.rise for name in worsened if (course := courses[name]).is_grave and course.rise]

    def outcome(kind: Kind, steps: Iterable[int], names: Iterable[str], why: str) -> Outcome:
        shown = list(names)
        values = "; ".join(f"{name}: {courses[name]}" for name in shown)
        return Outcome(
            kind=kind,
            first_step=min(steps, default=None),
            splits=[name for name in shown if name != TRAINING],
            reason=f"{why} ({values})" if values else why,
            rise=None if run.halt else min(grave, key=attrgetter("first_step"), default=None),
            courses=courses,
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
    has_lost_a_set = not run.is_young and any(courses[split].is_grave for split in run.validations)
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
    if not outcome.rises or outcome.knows_training or outcome.kind in ("diverged", "stopped"):
        return outcome.reason
    values = "; ".join(f"{split}: {outcome.courses[split]}" for split in outcome.rises)
    return f"{outcome.reason or f'its error has risen ({values})'}; {AMBIGUITY}"


def _find_worsened(run: Evidence, courses: Mapping[str, Course]) -> list[str]:
    """Return the curves that have got worse, unless the run only overfits or the validations are unharmed."""
    risen = [name for name, course in courses.items() if course.is_grave or course.stays_high]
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
    return courses[TRAINING].is_grave and not courses[TRAINING].may_pass and is_confirmed


def _has_validations(run: Evidence) -> bool:
    return any(len(curve.steps) > 1 for curve in run.validations.values())
