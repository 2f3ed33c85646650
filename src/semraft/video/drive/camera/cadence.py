"""The uneven steps of a video whose frame rate was changed, and their effect on the speed.

Such a video has regular timestamps, but some of its pairs last longer than others. An occasional long pair
has lost a frame, so it takes more time than its timestamps show. If uneven pairs recur, the video has been
resampled, and its mean step lasts one timestamp interval.
"""

from dataclasses import dataclass, field

import numpy as np

from semraft.inference.scene.correspondence.corners import Values
from semraft.video.drive.camera.speed import SLOW_M_S, SPAN_ODDS, SPANS

MEMORY_PAIRS = 60
UNEVEN_PAIRS = 2.0, 3.0
"""The numbers of recent uneven pairs up to which they have lost frames, and from which they are resampled."""
MAX_SPEED_RATIO = 1.25
"""If the speed jumps by a larger factor, the filter has taken another step for the usual one."""


@dataclass(frozen=True, slots=True)
class Cadence:
    """The durations that the speed filter has found for the recent pairs."""

    counts: Values = field(default_factory=lambda: np.zeros(len(SPANS)))
    """The number of pairs with each of `SPANS`. It decays exponentially."""
    speed_m_s: float = 0.0
    """The filter's speed in the last of these pairs."""

    @property
    def unevenness(self) -> float:
        """The degree, from 0 to 1, to which the video counts as resampled."""
        return float(np.interp(self.counts.sum() - self.counts.max(), UNEVEN_PAIRS, (0, 1)))

    @property
    def mean_span(self) -> float:
        """The time that the filter counts for one timestamp interval, in such intervals."""
        if not self.unevenness:
            return 1.0
        return 1 + self.unevenness * float(self.counts @ SPANS / self.counts.sum() - 1)

    @property
    def odds(self) -> Values:
        """The prior odds of each of `SPANS` in the next pair."""
        return np.asarray(SPAN_ODDS + self.unevenness * self.counts / max(self.counts.max(), 1))

    def advance(self, span: float, speed_m_s: float) -> "Cadence":
        """Count a pair with a known speed. A slow camera may really halve its speed, so it does not count."""
        if speed_m_s < SLOW_M_S:
            return self
        has_jumped = max(speed_m_s, self.speed_m_s) > MAX_SPEED_RATIO * min(speed_m_s, self.speed_m_s)
        counts = self.counts * (0 if has_jumped else 1 - 1 / MEMORY_PAIRS)
        counts[np.abs(SPANS - span).argmin()] += 1
        return Cadence(counts, speed_m_s)
