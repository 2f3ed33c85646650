"""Detectors of symptoms, which show that something is wrong with a run but do not identify the cause.

Each detector takes a `Record` and yields a `Finding` with the first step of the symptom, or nothing. The
thresholds were set on other runs than the ones they were evaluated on (docs/reference/runs.md).
"""

from collections.abc import Iterator
from dataclasses import dataclass

import numpy as np
from jaxtyping import Bool
from numpy.lib.stride_tricks import sliding_window_view

from semraft.results.diagnosis.record import Record, Values, with_truth

FALSE_ALARM = 1e-5
"""False-positive rate of a statistical test on the noise of a healthy run, per tested position."""
AGAIN = 3
"""Number of five consecutive log lines that must show a value, so that a single outlier is ignored."""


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

    @property
    def title(self) -> str:
        """The name for display, with its loss term."""
        return self.name.replace("-", " ") + (f" ({self.term})" if self.term else "")

    def __str__(self) -> str:
        return f"{self.name.replace('-', ' ')} since step {self.first_step}: {self.evidence}"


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


def relative_error(record: Record) -> tuple[np.ndarray, Values]:
    """Return the steps and the training EPE divided by the mean ground-truth flow length.

    The division removes the varying motion, which causes half of the noise between batches.
    """
    steps, epe_px, true_px = with_truth(record.pulse, "epe_px", "true_length_px")
    return steps, epe_px / np.maximum(true_px, 0.1)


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


def first(found: Bool[np.ndarray, " N"]) -> int | None:
    """Return the index of the first true value, or None."""
    return int(found.argmax()) if found.any() else None


def again(found: Bool[np.ndarray, " N"], count: int = AGAIN, of: int = 5) -> int | None:
    """Return the index of the first true value that starts a window of `of` values with `count` true ones."""
    return next((int(i) for i in np.flatnonzero(found) if found[i : i + of].sum() >= count), None)
