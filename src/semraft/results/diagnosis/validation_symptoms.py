"""Detectors of validation errors that rise during a run or over the flow update iterations."""

from collections.abc import Iterator
from itertools import product
from typing import NamedTuple

import numpy as np
from jaxtyping import Bool, Float64
from numpy.lib.stride_tricks import sliding_window_view

from semraft.metrics import SPEED_EDGES_PX, SPEEDS
from semraft.results.diagnosis.record import Record, Series, Values
from semraft.results.diagnosis.rises import (
    CLEAR_RISE,
    LASTING_EARLY_RISE,
    LASTING_RISE,
    MIN_CHANGE,
    MIN_RISE_PX,
)
from semraft.results.diagnosis.symptoms import Finding, learnt_at
from semraft.runs.scores import EPE, PHOTOMETRIC, error_text

MIN_VALIDATIONS = 4
"""Number of validations that are needed to detect a rise of the validation error."""
VALIDATIONS_APART = ((2, 5.0), (4, 3.0))
"""Pairs (count, factor): `count` consecutive validations must all exceed the best level by `factor` times
the usual difference between validations."""
MAX_AVERAGED, MAX_LUCK = 8, 3.0
UNDONE_FRAC = 0.15
LOW, HIGH = SPEED_EDGES_PX
SPEED_WORDS = dict(
    zip(SPEEDS, (f"below {LOW} px", f"of {LOW} to {HIGH} px", f"above {HIGH} px"), strict=True)
)


def validation_worsening(record: Record) -> Iterator[Finding]:
    """Detect a validation error that rises above its best level by more than the usual variation."""
    for split, validations in record.validation.items():
        steps, epe_px = validations.finite("epe")
        steps, epe_px = steps[steps > record.begin], epe_px[steps > record.begin]
        if not (rises := list(_find_rises(epe_px))):
            continue
        latest = rises[-1]
        is_lasting = _stays_above(epe_px, (1 + LASTING_RISE) * latest.level_px)
        # A rise from which the run has recovered must not hide the present one.
        rise = next(rise for rise in rises if not is_lasting or rise.first > latest.best)
        was = f"{epe_px[rise.best]:.2f} px at step {steps[rise.best]}"
        now = f"{epe_px[rise.last]:.2f} at step {steps[rise.last]}"
        yield Finding(
            "validation-worsening",
            int(steps[rise.first]),
            f"{split}: EPE {was}, {now}",
            healthy_step=int(steps[rise.best]),
            is_lasting_rise=is_lasting,
        )


class _Rise(NamedTuple):
    """The validations from `first` to `last`, which exceed the level that the validation `best` still had."""

    best: int
    first: int
    last: int
    level_px: float


def _find_rises(epe_px: Values) -> Iterator[_Rise]:
    changes = np.diff(np.log(epe_px))
    for last, (row, apart) in product(range(MIN_VALIDATIONS - 1, len(epe_px)), VALIDATIONS_APART):
        first = last + 1 - row
        if first < 2:
            continue
        level_px = _best_level(epe_px[:first])
        usual = max(float(np.median(np.abs(changes[:first]))), MIN_CHANGE)
        if np.log(epe_px[first : last + 1] / level_px).min() > apart * usual:
            yield _Rise(int(np.flatnonzero(epe_px[:first] <= level_px)[-1]), first, last, level_px)


def _stays_above(errors: Values, limit: float) -> bool:
    """Return whether the latest two errors exceed a limit, without being on their way back to it."""
    if len(errors) < 2 or errors[-2:].min() <= limit:
        return False
    return bool(errors[-1] >= (errors[-2] + limit) / 2)


def worse_than_start(record: Record) -> Iterator[Finding]:
    """Detect a fine-tuning run whose validation error is above the error of its initial weights.

    An extension of a run is checked only at its end, because its learning rate has to decay first.
    """
    if record.begin and not _is_over(record):
        return
    before = f"at step {record.begin}, before the extension" if record.begin else "before the first step"
    # Fine-tuning may give up accuracy on other data on purpose, so a rise must show on every set.
    curves = [validations.known(main_metric(validations))[1] for validations in record.validation.values()]
    is_lasting = all(
        _stays_above(curve, (1 + LASTING_EARLY_RISE) * curve[0]) for curve in curves if len(curve)
    )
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
        yield Finding(
            "worse-than-start",
            int(steps[since + 1]),
            "; ".join(parts),
            healthy_step=int(steps[errors.argmin()]),
            is_lasting_rise=is_lasting,
        )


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


VALIDATION_SYMPTOMS = (validation_worsening, worse_than_start, refinements_undone)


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


def _best_level(epe_px: Values) -> float:
    """Estimate the best level of two or more validation errors. The minimum of noisy values is too low.

    The level is the lowest moving average over a third of the errors, or at most MAX_AVERAGED of them. An
    average lags behind a falling error, so the level is at most MAX_LUCK times the noise above the minimum.
    """
    averaged = min(max(len(epe_px) // 3, 1), MAX_AVERAGED)
    mean_px, best_px = sliding_window_view(epe_px, averaged).mean(axis=1).min(), epe_px.min()
    changes = np.diff(np.log(epe_px))
    noise = np.median(np.abs(changes - np.median(changes)))
    return float(np.clip(mean_px, best_px, best_px * np.exp(MAX_LUCK * noise)))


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
