"""Comparison of a run with a healthy run: their settings, and the step at which errors diverge."""

import dataclasses
from collections.abc import Mapping
from dataclasses import dataclass
from typing import Any

import numpy as np
from numpy.lib.stride_tricks import sliding_window_view
from scipy.special import stdtr

from semraft.config import RunConfig, TermConfig, flat, term_text
from semraft.results.diagnosis.record import Record
from semraft.results.diagnosis.symptoms import FALSE_ALARM, first, relative_error

NOT_COMPARED = ("recipe", "output", "device", "tracker", "saved_pairs")
"""Names and places are not compared."""
MIN_LINES = 15
"""Number of log lines over which the errors of two runs are compared."""
SAME_BATCH = 1e-4
"""Maximum relative difference between the mean ground-truth motions of two identical batches."""
PARTED_FRAC = 0.05
"""Minimum relative difference at which two errors count as diverged."""
OF_DATA = ("true_length_px", "trusted_frac", "between_classes_frac")
"""Statistics that depend only on the batch, so they are equal in runs that see the same batches."""


@dataclass(frozen=True, kw_only=True, slots=True)
class Parting:
    """The step from which two errors diverge, its p-value, and the relative difference from there on."""

    step: int
    p: float
    rise_frac: float


@dataclass(frozen=True, kw_only=True, slots=True)
class Comparison:
    """The result of comparing a run with a healthy run."""

    name: str
    settings: Mapping[str, tuple[str, str]]
    """The values of both runs for each configuration field that differs."""
    shared_lines: int
    """Number of steps that both runs recorded in pulse.jsonl."""
    other_batches_from: int | None
    """The first step at which the runs saw different batches, or None if all batches were the same."""
    parted: Parting | None


def compare_records(record: Record, other: Record, name: str) -> Comparison:
    """Compare a run with another run, whose display name is `name`."""
    counts: list[int] = []
    differing_steps: list[int] = []
    for quantity in OF_DATA:
        steps, values, other_values = _shared(record.pulse.known(quantity), other.pulse.known(quantity))
        counts.append(len(steps))
        differs = np.abs(values - other_values) > SAME_BATCH * np.maximum(np.abs(other_values), SAME_BATCH)
        differing_steps += steps[differs].tolist()
    other_batches = min(differing_steps, default=None) if any(counts) else 1
    return Comparison(
        name=name,
        settings=settings(record.config, other.config),
        shared_lines=max(counts),
        other_batches_from=other_batches,
        parted=parting(record, other),
    )


def settings(own: RunConfig, other: RunConfig) -> dict[str, tuple[str, str]]:
    """Return the fields in which two configurations differ, except for those in NOT_COMPARED."""
    fields, other_fields = (
        flat(dataclasses.asdict(config)) | {"loss.terms": config.loss.terms} for config in (own, other)
    )
    return {
        field: (_text(value), _text(other_fields[field]))
        for field, value in fields.items()
        if value != other_fields[field] and not field.startswith(NOT_COMPARED)
    }


def parting(record: Record, other: Record) -> Parting | None:
    """Find the first step from which the run's error stays above the other run's error.

    The log errors, relative to the motion, are compared in windows of MIN_LINES lines at the level
    FALSE_ALARM. The t-test on their differences is valid for any batches, and most sensitive for the same
    ones. The mean over all later steps must also be higher by PARTED_FRAC.
    """
    steps, *errors = _shared(relative_error(record), relative_error(other))
    if len(steps) < MIN_LINES:
        return None
    both = np.log(np.maximum(errors, 1e-6))
    rises = both[0] - both[1]
    windows = sliding_window_view(rises, MIN_LINES)
    means = windows.mean(axis=1)
    errors_of_means = np.maximum(windows.std(axis=1, ddof=1) / MIN_LINES**0.5, 1e-12)
    p = stdtr(MIN_LINES - 1, -means / errors_of_means)
    lasting = np.array([rises[place:].mean() for place in range(len(windows))])
    place = first((p < FALSE_ALARM) & (np.minimum(means, lasting) > np.log1p(PARTED_FRAC)))
    if place is None:
        return None
    # The start of the window may contain lines from before the divergence.
    since = place + int((windows[place] > means[place] / 2).argmax())
    return Parting(step=int(steps[since]), p=float(p[place]), rise_frac=float(np.expm1(rises[since:].mean())))


def _shared(
    curve: tuple[np.ndarray, ...], other_curve: tuple[np.ndarray, ...]
) -> tuple[np.ndarray, np.ndarray, np.ndarray]:
    """Intersect two (steps, values) pairs, and return the common steps and both sets of values."""
    steps, indices, other_indices = np.intersect1d(curve[0], other_curve[0], return_indices=True)
    return steps, curve[1][indices], other_curve[1][other_indices]


def _text(value: Any) -> str:
    """Format a value as it is written on the command line."""
    if isinstance(value, tuple | list):
        return " ".join(_text(part) for part in value) or "none"
    return term_text(value) if isinstance(value, TermConfig) else str(value)
