"""The symptoms of the validation errors, most of which restate the outcome of a run."""

from collections.abc import Iterator

import numpy as np
from jaxtyping import Bool

from semraft.results.diagnosis.record import Record, Series
from semraft.results.diagnosis.symptoms import Finding
from semraft.runs.course import CLEAR_RISE, MIN_RISE_PX, is_at_zero_flow
from semraft.runs.evidence import DIVERGENCE
from semraft.runs.outcome import Evidence, Outcome
from semraft.runs.scores import EPE, PHOTOMETRIC, error_text


def worse_than_start(record: Record) -> Iterator[Finding]:
    """Detect a fine-tuning run whose validation error is above the error of its initial weights.

    An extension of a run is checked only at its end, because its learning rate has to decay first.
    """
    if record.is_later_cycle and not record.is_finished:
        return
    before = "before the first step"
    if record.is_later_cycle:
        before = f"at step {record.begin}, before the extension"
    for split, validations in record.validation.items():
        metric = main_metric(validations)
        steps, errors = validations.known(metric)
        if not len(steps) or steps[0] != record.begin:
            continue
        worse = errors[1:] > np.maximum((1 + CLEAR_RISE) * errors[0], errors[0] + MIN_RISE_PX)
        if (since := lasting_since(worse, record)) is None:
            continue
        text = f"{split}: {error_text(metric, errors[-1])} at step {steps[-1]}, {errors[0]:.2f} {before}"
        best_step = int(steps[errors.argmin()])
        yield Finding("worse-than-start", int(steps[since + 1]), text, healthy_step=best_step)


def validation_symptoms(evidence: Evidence, outcome: Outcome) -> Iterator[Finding]:
    """Yield the validation sets that have risen from a level after the start, or do not beat zero flow."""
    for split in outcome.risen_splits:
        course = outcome.courses[split]
        rise = course.rise
        has_gained = course.best_step > evidence.curves[split].initial_step
        if rise and course.is_severe and has_gained and (rise.is_lasting or not evidence.settled_step):
            first_step = rise.onset.first_step
            yield Finding(
                "validation-worsening", first_step, f"{split}: {course}", healthy_step=course.best_step
            )
    if outcome.first_step and (evidence.must_beat_zero_flow or outcome.kind == "collapsed"):
        training = {"training pairs": evidence.training} if evidence.training else {}
        for split, curve in (evidence.validations or training).items():
            if is_at_zero_flow(curve.errors[-1], curve.zero_flow):
                text = (
                    f"{split}: the error is {curve.errors[-1]:.2f}, and {curve.zero_flow:.2f} for zero flow"
                )
                yield Finding("no-better-than-zero-flow", outcome.first_step, text)


def divergence(outcome: Outcome) -> Iterator[Finding]:
    """Yield the divergence of a run's errors."""
    if outcome.kind == "diverged" and outcome.first_step is not None:
        yield Finding(DIVERGENCE, outcome.first_step, outcome.reason)


def main_metric(validations: Series) -> str:
    """Return the metric that scores a validation set: EPE, or the photometric error without ground truth."""
    return PHOTOMETRIC if PHOTOMETRIC in validations.values else EPE


def lasting_since(wrong: Bool[np.ndarray, " N"], record: Record) -> int | None:
    """Return the index at which the final sequence of flagged (`wrong`) validations begins, or None.

    A single validation counts only at the end of the run, because the error may be high in early steps.
    """
    since = int(np.flatnonzero(np.append(True, ~wrong))[-1])  # Follows the last good validation.
    return since if len(wrong) - since >= (1 if record.is_finished else 2) else None
