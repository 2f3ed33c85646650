"""The uneven steps of a video that was resampled or has lost frames, and their effect on the speed.

Such a video has regular timestamps, but some of its pairs last longer than others. A pair that has lost a
frame takes more time than its timestamps show. If the uneven pairs recur at regular distances throughout, the
frame rate was changed, and the mean step lasts one timestamp interval.
"""

from dataclasses import dataclass, replace

import numpy as np

from semraft.inference.estimator.camera.speed import SLOW_M_S, SPAN_ODDS, SPANS
from semraft.inference.estimator.scene.correspondence.corners import Values

MEMORY_PAIRS = 60
UNEVEN_PAIRS = 2.0, 3.0
"""The numbers of recent uneven pairs up to which they are accidents, and from which more are expected."""
PATTERN_PAIRS = 4, 8
"""The fewest uneven pairs that form a pattern, and the number from which it is hardly a coincidence."""
PATTERN_FRACS = 0.9, 0.65
"""The fractions of the pairs and of the gaps that must fit these patterns. The filter misses some steps."""
MIN_PAIRS = 12
"""A shorter pattern may be one burst of lost frames."""
MAX_SPEED_RATIO = 1.25
"""If the speed jumps by a larger factor, the filter has taken another step for the usual one."""


@dataclass(frozen=True, slots=True)
class Cadence:
    """The durations that the speed filter has found for the recent pairs."""

    span_ids: tuple[int, ...] = ()
    """The index in `SPANS` of each of these pairs, in order."""
    speed_m_s: float = 0.0
    """The filter's speed in the last pair."""
    pairs_ahead: int = 0
    """The number of coming pairs that a warm-up has counted already."""
    is_resampled: bool = False
    """Whether the uneven pairs form a regular pattern."""

    @property
    def counts(self) -> Values:
        """The number of pairs with each of `SPANS`."""
        return np.bincount(np.array(self.span_ids, int), minlength=len(SPANS)).astype(float)

    @property
    def unevenness(self) -> float:
        """The degree, from 0 to 1, to which further uneven pairs are expected."""
        counts = self.counts
        return float(np.interp(counts.sum() - counts.max(), UNEVEN_PAIRS, (0, 1)))

    @property
    def interval_span(self) -> float:
        """The time that the filter counts for one timestamp interval, in such intervals."""
        if self.is_resampled:
            first, *_, last = _find_uneven_pairs(self.span_ids)
            return float(SPANS[list(self.span_ids[first:last])].mean())  # These are whole periods.
        return float(SPANS[self.counts.argmax()]) if self.unevenness else 1.0

    @property
    def odds(self) -> Values:
        """The prior odds of each of `SPANS` in the next pair."""
        counts = self.counts
        return np.asarray(SPAN_ODDS + self.unevenness * counts / max(counts.max(), 1))

    def advance(self, span: float, speed_m_s: float) -> Cadence:
        """Count a pair with a known speed. A slow camera may really halve its speed, so it does not count."""
        if speed_m_s < SLOW_M_S:
            return self
        has_jumped = max(speed_m_s, self.speed_m_s) > MAX_SPEED_RATIO * min(speed_m_s, self.speed_m_s)
        if self.pairs_ahead and not has_jumped:
            return replace(self, speed_m_s=speed_m_s, pairs_ahead=self.pairs_ahead - 1)
        earlier_ids = () if has_jumped else self.span_ids[1 - MEMORY_PAIRS :]
        span_ids = (*earlier_ids, int(np.abs(SPANS - span).argmin()))
        return Cadence(span_ids, speed_m_s, is_resampled=_is_regular(span_ids))

    def rewind(self, pairs: int) -> Cadence:
        """Return the cadence with which the last `pairs` are seen again, in the opposite order."""
        return replace(self, span_ids=self.span_ids[::-1], pairs_ahead=pairs)


def _find_uneven_pairs(span_ids: tuple[int, ...]) -> np.ndarray:
    return np.flatnonzero(np.array(span_ids) != np.bincount(span_ids).argmax())


def _is_regular(span_ids: tuple[int, ...]) -> bool:
    """Return whether uneven pairs recur throughout, at distances that differ by at most one pair.

    Any change of the frame rate leaves such a pattern. Lost frames come at random, or in bursts.
    """
    uneven_pairs = _find_uneven_pairs(span_ids)
    if len(uneven_pairs) < PATTERN_PAIRS[0] or len(span_ids) < MIN_PAIRS:
        return False
    periods = np.arange(2, MEMORY_PAIRS // 2)[:, None]
    first, *gaps, last = np.diff(np.r_[-1, uneven_pairs, len(span_ids)])
    is_periodic = (periods == gaps) | (periods + 1 == gaps)
    ends = np.array([first, last])  # They hold only a part of a period.
    covered_pairs = is_periodic @ np.array(gaps) + (ends <= periods + 1) @ ends
    fracs = np.minimum(covered_pairs / (len(span_ids) + 1), is_periodic.mean(axis=1))
    return bool(fracs.max() > np.interp(len(uneven_pairs), PATTERN_PAIRS, PATTERN_FRACS))
