"""The definition of a divergence, which the diagnosis of a run and the answer of a study share.

A run has diverged if its training error and a validation error both end clearly above their best levels, or
if a value is not finite. Only the run's own errors count. The training error is an endpoint error and not the
loss, which also rises when a term's weight does.
"""

import math
from collections.abc import Iterator, Mapping, Sequence
from dataclasses import dataclass
from typing import NamedTuple

import numpy as np
from jaxtyping import Int64
from numpy.lib.stride_tricks import sliding_window_view

from semraft.results.diagnosis.record import Record, Series, Values, has_lengths, with_truth
from semraft.results.diagnosis.rises import CLEAR_RISE, LARGE_RISE, MIN_CHANGE, MIN_RISE_PX
from semraft.results.diagnosis.symptoms import Finding
from semraft.results.diagnosis.validation_symptoms import main_metric
from semraft.runs.schema import TRAIN_SUFFIX
from semraft.runs.scores import zero_flow_name

DIVERGENCE = "divergence"

NOISE_TIMES = 3.5
"""A rise must also exceed this many standard deviations of the noise, beyond the luck of the best level."""
MAX_NOISE = 0.3
"""The most noise of a level's logarithm. The wild errors after a divergence must not pass for noise."""
MIN_NOISY = 8
"""Minimum number of errors from which their noise can be estimated."""
MIN_TURNS_FRAC = 0.25
"""A curve that changes its direction less often is smooth. Pure noise turns at two of three errors."""
MIN_BATCHES = 3
MIN_BATCHES_FRAC = 0.01
"""A window has at least this number and this fraction of the batches' errors, to ignore single hard ones."""
TRIMMING_COST = 1.15
"""The noise of a mean without the outer thirds of its values, relative to the noise of their plain mean."""


class Curve(NamedTuple):
    """The errors of a run at ascending steps. An error is infinite if the flow was not finite."""

    steps: Int64[np.ndarray, " N"]
    errors: Values
    is_of_batches: bool = False
    """Whether each error belongs to other pairs, so that a single high error means nothing."""
    zero_flow: float = math.nan
    """The error of zero flow on the same pairs. It is NaN if it is unknown, or if nothing moves."""

    def since(self, step: float) -> "Curve":
        """Select the errors from a step on."""
        return self._replace(steps=self.steps[self.steps >= step], errors=self.errors[self.steps >= step])


class Rise(NamedTuple):
    """An error that has stayed above its best level from `first_step` to the end of its curve."""

    first_step: int
    best: float
    last: float

    @property
    def is_clear(self) -> bool:
        """Whether the rise matters in absolute terms too."""
        return self.last - self.best >= MIN_RISE_PX

    @property
    def size_pct(self) -> float:
        """The distance of the last level from the best one, in percent."""
        return 100 * (self.last / self.best - 1)


@dataclass(frozen=True, kw_only=True, slots=True)
class RunErrors:
    """The training error and the validation errors of one run."""

    training: Curve | None
    """None if the run has too few training errors, as without ground truth."""
    validation: dict[str, Curve]
    """The errors on each validation set, including the sets of training pairs."""
    settled_step: float
    """The end of the present cycle's warm-up, which raises the errors for a while, or 0 in a finished run."""

    def rise_of(self, curve: Curve, times: float = 1 + CLEAR_RISE) -> Rise | None:
        """Return the rise with which one of the run's curves ends, or None."""
        settled = find_rise(curve.since(self.settled_step), times)
        return (find_rise(curve, 1 + LARGE_RISE) or settled) if self.settled_step else settled

    def after_start(self) -> dict[str, Curve]:
        """Return the validations that follow the first training step."""
        curves = {split: curve.since(1) for split, curve in self.validation.items()}
        return {split: curve for split, curve in curves.items() if len(curve.steps)}

    def training_rise(self, times: float = 1 + CLEAR_RISE) -> Rise | None:
        """Return the rise of the training error, or None."""
        return None if self.training is None else self.rise_of(self.training, times)

    def validation_rises(self) -> dict[str, Rise]:
        """Return the rise of each validation set that has one."""
        return {split: rise for split, curve in self.validation.items() if (rise := self.rise_of(curve))}


class Divergence(NamedTuple):
    """The first step of a divergence, the validation sets that show it, and its measured values."""

    first_step: int
    splits: list[str]
    evidence: str


def collect_errors(pulse: Series, validation: Mapping[str, Series], settled_step: float) -> RunErrors:
    """Extract a run's errors. A validation on the training pairs is preferred to the noisy batches."""
    curves = {split: _validation_curve(scores) for split, scores in validation.items()}
    curves = {split: curve for split, curve in curves.items() if len(curve.steps)}
    candidates = [curve for split, curve in curves.items() if split.endswith(TRAIN_SUFFIX)]
    if pulse.steps.max(initial=0) >= MIN_NOISY:  # The errors of fewer batches differ mostly by their pairs.
        candidates.append(_batch_curve(pulse))
    training = next((curve for curve in candidates if len(curve.steps) > 1), None)
    return RunErrors(training=training, validation=curves, settled_step=settled_step)


def find_settled_step(last_step: int, cycle_ends: Sequence[int], warm_up_frac: float) -> float:
    """Return the end of the warm-up of the cycle that a run is in, or 0 if it has just completed one."""
    if last_step in cycle_ends or last_step > cycle_ends[-1]:
        return 0
    begin = max((end for end in cycle_ends if end < last_step), default=0)
    return begin + warm_up_frac * (min(end for end in cycle_ends if end > last_step) - begin)


def find_divergence(errors: RunErrors) -> Divergence | None:
    """Return the divergence that a run's errors show, or None. The diagnosis also checks the losses."""
    rising = _find_joint_rise(errors)
    not_finite = {
        split: int(curve.steps[np.flatnonzero(np.isfinite(curve.errors)).max(initial=-1) + 1])
        for split, curve in errors.validation.items()
        if np.isinf(curve.errors[-1])
    }
    if not not_finite:
        return rising
    first_step = min(*not_finite.values(), rising.first_step if rising else math.inf)
    splits = list(dict.fromkeys([*not_finite, *(rising.splits if rising else ())]))
    return Divergence(int(first_step), splits, f"the flow on {' and '.join(not_finite)} is not finite")


def divergence(record: Record) -> Iterator[Finding]:
    """Detect a divergence in the errors of a run. A frozen flow has none that matter."""
    if record.config.model.has_frozen_flow:
        return
    optim = record.config.optim
    validated = [int(scores.steps[-1]) for scores in record.validation.values() if len(scores.steps)]
    cycle_ends = [cycle.end for cycle in optim.cycles]
    settled_step = find_settled_step(max([record.last_step, *validated]), cycle_ends, optim.warm_up_frac)
    if diverged := find_divergence(collect_errors(record.pulse, record.validation, settled_step)):
        yield Finding(DIVERGENCE, diverged.first_step, diverged.evidence)


def find_rise(
    curve: Curve, times: float = 1 + CLEAR_RISE, onset_times: float = 1 + MIN_CHANGE
) -> Rise | None:
    """Return the rise with which the finite errors of a curve end, if it exceeds `times` and their noise.

    The rise begins where the errors exceed `onset_times` their best level for good. A narrow window finds a
    sudden rise, and a wide one finds a slow rise. Both noise and smoothing delay a rise, so the window with
    the earliest date decides.
    """
    is_finite = np.isfinite(curve.errors)
    steps = curve.steps[is_finite]
    log_errors = np.log(np.maximum(curve.errors[is_finite], 1e-6))
    if len(steps) < 2:
        return None
    least = math.log(times)
    if len(steps) < MIN_NOISY:  # The only sign of their noise is how far the errors have wavered.
        least = max(least, min(2 * _largest_passed_rise(log_errors), math.log(1 + LARGE_RISE)))
    has_outliers = curve.is_of_batches and len(steps) >= MIN_NOISY
    narrowest = max(MIN_BATCHES, int(MIN_BATCHES_FRAC * len(steps))) if has_outliers else 1
    rises = []
    ceiling = math.inf  # A wide window must not count a rise that a narrower one has seen pass.
    for width, levels, noise in _smooth(log_errors, narrowest):
        best, last = float(levels[:-width].min()), min(float(levels[-1]), ceiling)
        luck = noise * math.sqrt(math.log(len(steps) / width))  # Chance lowers the best level by this much.
        if last - best > max(least, luck + NOISE_TIMES * noise):
            limit = best + max(math.log(onset_times), luck + 1.5 * noise)
            begin = int(np.flatnonzero(levels <= limit)[-1])
            # The sum turns where the errors begin to stay above the limit.
            onset = begin + int(np.cumsum(log_errors[begin:-1] - limit).argmin()) + 1
            rises.append(Rise(int(steps[onset]), math.exp(best), math.exp(last)))
        ceiling = min(ceiling, float(levels[-1]) + 2 * noise)
    return min(rises, default=None)


def _find_joint_rise(errors: RunErrors) -> Divergence | None:
    rises = {split: rise for split, rise in errors.validation_rises().items() if rise.is_clear}
    held_out = [split for split in rises if not split.endswith(TRAIN_SUFFIX)]
    training = errors.training_rise() if held_out else None
    if errors.training is None or training is None or not training.is_clear:
        return None
    # Noisy batches can date a rise too early, but a validation at its best shows that no harm had begun.
    unharmed_step = min(_last_best_step(errors.validation[split]) for split in held_out)
    later = errors.training.since(max(training.first_step, unharmed_step + 1)).steps
    first_step = int(later[0]) if len(later) else unharmed_step + 1
    sizes = ", ".join(f"{rises[split].size_pct:.0f}% on {split}" for split in held_out)
    evidence = f"the errors have risen above their best levels: {training.size_pct:.0f}% in training, {sizes}"
    return Divergence(first_step, list(rises), evidence)


def _last_best_step(validation: Curve) -> int:
    return int(validation.steps[validation.errors <= (1 + MIN_CHANGE) * validation.errors.min()][-1])


def _smooth(log_errors: Values, width: int) -> Iterator[tuple[int, np.ndarray, float]]:
    """Yield doubling widths, each with the trimmed means of its windows and their standard deviation."""
    noise = _noise(log_errors, 1) * min(1.0, TRIMMING_COST / math.sqrt(width))
    while True:
        windows = np.sort(sliding_window_view(log_errors, width), axis=1)
        levels = windows[:, width // 3 : width - width // 3].mean(axis=1)
        noise = max(noise, _noise(levels, width))  # It is higher if neighboring errors are correlated.
        yield width, levels, min(noise, MAX_NOISE)
        width *= 2
        noise /= math.sqrt(2)
        if 3 * width > len(log_errors):
            return


def _noise(levels: np.ndarray, lag: int) -> float:
    """Estimate the standard deviation of noise from second differences, which a trend hardly affects."""
    if len(levels) < MIN_NOISY * lag:
        return 0.0
    changes = levels[lag:] - levels[:-lag]
    if np.mean(changes[lag:] * changes[:-lag] < 0) < MIN_TURNS_FRAC:
        return 0.0
    median_of_unit_noise = 0.6745 * math.sqrt(6)
    return float(np.median(np.abs(changes[lag:] - changes[:-lag]))) / median_of_unit_noise


def _largest_passed_rise(log_errors: Values) -> float:
    """Return the height of the highest peak from which the errors have fallen again."""
    lowest_before = np.minimum.accumulate(log_errors)
    lowest_after = np.minimum.accumulate(log_errors[::-1])[::-1]
    return float((log_errors - np.maximum(lowest_before, lowest_after)).max())


def _validation_curve(scores: Series) -> Curve:
    errors = scores.get(main_metric(scores))
    # An error is also undefined if a set has no pixels to score.
    has_failed = (scores.get("non_finite") > 0) | (np.isinf(errors) & (scores.get("valid") > 0))
    is_known = np.isfinite(errors) | has_failed
    _, floors = scores.finite(zero_flow_name(main_metric(scores)))
    return Curve(
        scores.steps[is_known],
        np.where(np.isfinite(errors), errors, np.inf)[is_known],
        zero_flow=float(floors[-1]) if len(floors) and floors[-1] > 0 else math.nan,
    )


def _batch_curve(pulse: Series) -> Curve:
    """Return the batches' errors at their typical motion, because the varying motion is half of the noise."""
    steps, epe_px, true_px = with_truth(pulse, "epe_px", "true_length_px")
    motion_px = np.maximum(true_px, 0.1)
    typical_px = np.median(motion_px) if len(steps) else 1.0
    zero_flow = float(typical_px) if has_lengths(pulse) else math.nan
    return Curve(steps, epe_px / motion_px * typical_px, is_of_batches=True, zero_flow=zero_flow)
