"""Which pairs must be solved. This depends on no flow, so a job can solve the next one in advance."""

from dataclasses import dataclass

MAX_SPAN_S = 1.01 / 6
"""A solved pair and the pairs that carry it last a sixth of a second, also at 29.97 frames/s."""
MAX_OVERLAY_SPAN_S = 1.01 / 4
"""The same for a flow that is only drawn. Its colors do not show the tenths of a pixel that this costs."""
MAX_DURATION_RATIO = 1.4
"""A pair that is this much longer or shorter than the preceding one has a dropped frame."""
SETTLING_PAIRS = 3
"""The first pairs of a drive are all solved, because its road and its hood are still being found."""


@dataclass(frozen=True)
class Schedule:
    """The latest pair's place among the solved pairs."""

    pairs: int = 0
    """The number of pairs of the drive, up to `SETTLING_PAIRS`."""
    duration_s: float = 0.0
    span_s: float = 0.0
    """The time since the latest pair that had to be solved began."""

    @property
    def must_solve(self) -> bool:
        """Whether the latest pair begins a span."""
        return self.span_s == self.duration_s

    def followed_by(self, duration_s: float | None, is_only_drawn: bool = False) -> Schedule:
        """Return the schedule of the next pair, whose duration may be unknown."""
        if not duration_s:
            return Schedule()
        is_even = 1 / MAX_DURATION_RATIO < self.duration_s / duration_s < MAX_DURATION_RATIO
        span_s = self.span_s + duration_s
        max_span_s = MAX_OVERLAY_SPAN_S if is_only_drawn else MAX_SPAN_S
        if self.pairs == SETTLING_PAIRS and is_even and span_s <= max_span_s:
            return Schedule(self.pairs, duration_s, span_s)
        return Schedule(min(self.pairs + 1, SETTLING_PAIRS), duration_s, duration_s)
