"""Detectors of validation errors that exceed the initial error, or that rise over the iterations."""

from collections.abc import Iterator

import numpy as np
from jaxtyping import Bool, Float64

from semraft.metrics import SPEED_EDGES_PX, SPEEDS
from semraft.results.diagnosis.record import Record, Series
from semraft.results.diagnosis.symptoms import Finding, learnt_at
from semraft.runs.course import CLEAR_RISE, MIN_RISE_PX
from semraft.runs.scores import EPE, PHOTOMETRIC, error_text

UNDONE_FRAC = 0.15
LOW, HIGH = SPEED_EDGES_PX
SPEED_WORDS = dict(
    zip(SPEEDS, (f"below {LOW} px", f"of {LOW} to {HIGH} px", f"above {HIGH} px"), strict=True)
)


def worse_than_start(record: Record) -> Iterator[Finding]:
    """Detect a fine-tuning run whose validation error is above the error of its initial weights.

    An extension of a run is checked only at its end, because its learning rate has to decay first.
    """
    if record.begin and not _is_over(record):
        return
    before = f"at step {record.begin}, before the extension" if record.begin else "before the first step"
    for split, validations in record.validation.items():
        metric = main_metric(validations)
        steps, errors = validations.known(metric)
        if not len(steps) or steps[0] != record.begin:
            continue
        worse = errors[1:] > np.maximum((1 + CLEAR_RISE) * errors[0], errors[0] + MIN_RISE_PX)
        if (since := lasting_since(worse, record)) is None:
            continue
        parts = [
            f"{split}: {error_text(metric, errors[-1])} at step {steps[-1]}, {errors[0]:.2f} {before}",
            *_by_speed(validations, record.begin),
            *_by_refinement(validations, record.begin),
        ]
        best_step = int(steps[errors.argmin()])
        yield Finding("worse-than-start", int(steps[since + 1]), "; ".join(parts), healthy_step=best_step)


def refinements_undone(record: Record) -> Iterator[Finding]:
    """Detect validations in which the last iteration has a higher error than an earlier iteration.

    The run is not flagged if its initial weights showed the same rise. A network that is trained from
    scratch is checked only on as many iterations as it trains with, and only after it has learned some flow.
    Both rules also apply to an extension.
    """
    learnt = learnt_at(record)
    for split, validations in record.validation.items():
        steps, errors_px = refinement_errors(validations)
        if len(steps) and steps[0] != 0:
            errors_px = errors_px[:, : record.config.num_updates]
        if not len(steps) or errors_px.shape[1] < 2:
            continue
        least_px = errors_px.min(axis=1)
        rise = errors_px[:, -1] / least_px - 1
        started = float(rise[0]) if steps[0] == record.begin else 0.0
        trained = steps > max(record.begin, learnt)
        undone = (rise > max(UNDONE_FRAC, started)) & (errors_px[:, -1] > least_px + MIN_RISE_PX)
        if (since := lasting_since(undone[trained], record)) is None:
            continue
        best = int(errors_px[-1].argmin())
        evidence = (
            f"{split}: EPE {errors_px[-1, best]:.2f} px after iteration {best + 1}, but "
            f"{errors_px[-1, -1]:.2f} after iteration {errors_px.shape[1]}"
        )
        yield Finding("refinements-undone", int(steps[trained][since]), evidence)


VALIDATION_SYMPTOMS = (worse_than_start, refinements_undone)


def main_metric(validations: Series) -> str:
    """Return the metric that scores a validation set: EPE, or the photometric error without ground truth."""
    return PHOTOMETRIC if PHOTOMETRIC in validations.values else EPE


def refinement_errors(found: Series) -> tuple[np.ndarray, Float64[np.ndarray, "N T"]]:
    """Return the validation steps that recorded the EPE of every iteration, and these errors in px."""
    names = sorted(name for name in found.values if name.startswith("epe_iter_"))
    if not names:
        return np.empty(0, np.int64), np.empty((0, 0))
    steps, *errors_px = found.finite(*names)
    return steps, np.stack(errors_px, axis=1)


def lasting_since(wrong: Bool[np.ndarray, " N"], record: Record) -> int | None:
    """Return the index at which the final sequence of flagged (`wrong`) validations begins, or None.

    A single validation counts only at the end of the run, because the error may be high in early steps.
    """
    since = int(np.flatnonzero(np.append(True, ~wrong))[-1])  # Follows the last good validation.
    return since if len(wrong) - since >= (1 if _is_over(record) else 2) else None


def _is_over(record: Record) -> bool:
    return record.last_step >= record.config.optim.steps


def _by_speed(validations: Series, begin: int) -> Iterator[str]:
    """Describe the change of the error in each speed range, starting with the largest contribution."""
    rises = []
    for speed, words in SPEED_WORDS.items():
        steps, epe_px, pixels = validations.finite(f"epe_{speed}", f"valid_{speed}")
        if len(steps) > 1 and steps[0] == begin:
            rise = (epe_px[-1] - epe_px[0]) * pixels[-1]
            rises.append((rise, f"{epe_px[0]:.2f} -> {epe_px[-1]:.2f} for motion {words}"))
    if rises:
        yield f"EPE {', '.join(text for _, text in sorted(rises, reverse=True))}"


def _by_refinement(validations: Series, begin: int) -> Iterator[str]:
    """Describe the iteration from which the error is higher than with the initial weights."""
    steps, errors_px = refinement_errors(validations)
    if len(steps) < 2 or steps[0] != begin:
        return
    is_better = errors_px[-1] <= errors_px[0]
    last = int(np.flatnonzero([True, *is_better])[-1])  # Counted from 1, or 0 if none is better.
    if last == 0:
        yield "worse at every iteration"
    elif last < errors_px.shape[1]:
        change = f"{errors_px[0, last - 1]:.2f} -> {errors_px[-1, last - 1]:.2f} px"
        yield f"better at iteration {last} ({change}) and worse at all later iterations"
