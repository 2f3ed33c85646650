"""Whether the speed of the filter may be reported. The filter finds the best speed even if there is none."""

from dataclasses import dataclass, replace

import numpy as np

from semraft.inference.estimator.camera.measurements import Measurements
from semraft.inference.estimator.camera.road import LEVELS

RIVAL_RATIO = 3.0
"""A rival is this much faster than the filter's road. Oncoming traffic and dropped frames are slower."""
RIVAL_CHANCE = 1.0
"""The evidence that a rival reaches by chance, in nats per pair."""
RIVAL_MEMORY_S = 2.0
MAX_RIVAL = 0.1
"""The largest mean evidence beyond chance that leaves a speed credible, in nats per pair."""
JUMP_M_S = 3.0
"""No vehicle changes its speed by this and by `RIVAL_RATIO` before the filter has followed it."""
MAX_ACCELERATION = 10.0
"""While the speed is unknown, it may change by this much more in each second, in m/s."""
JUMP_RIVAL = 0.5
"""The rival that the speed before a jump counts as. It lasts about three seconds."""


@dataclass(frozen=True, slots=True)
class Credibility:
    """The evidence against a speed."""

    rival: float = 0.0
    """The recent evidence for a much faster road. A wet road's reflections seem slower than the road."""
    speed_m_s: float | None = None
    """The last speed that the filter has known."""
    unknown_s: float = 0.0
    """The time since then. It is infinite if no drive had shown, so that the speed contradicts no other."""

    @property
    def allows_speed(self) -> bool:
        """Whether the road has shown only one speed."""
        return self.rival < MAX_RIVAL

    def with_speed(
        self, measured: Measurements, speed_m_s: float, level: float, step_s: float, has_driven: bool
    ) -> Credibility:
        """Add a pair whose speed the filter knows. `level` is its distance in camera heights."""
        is_faster = level < LEVELS
        evidence = measured.evidence[is_faster].clip(0)
        # Only a separate peak counts, and not the flank of the filter's peak.
        peaks = (evidence - np.minimum.accumulate(evidence))[LEVELS[is_faster] > RIVAL_RATIO * level]
        keep = np.exp(-step_s / RIVAL_MEMORY_S)
        rival = keep * self.rival + (1 - keep) * (peaks.max(initial=RIVAL_CHANCE) - RIVAL_CHANCE)
        slower, faster = sorted((speed_m_s, self.speed_m_s or speed_m_s))
        reach_m_s = JUMP_M_S + MAX_ACCELERATION * self.unknown_s
        if faster > max(slower + reach_m_s, RIVAL_RATIO * slower):  # The slower side was not measured.
            rival = 0.0 if speed_m_s == faster else JUMP_RIVAL
        return Credibility(float(rival), speed_m_s, 0.0 if has_driven else np.inf)

    def without_speed(self, step_s: float) -> Credibility:
        """Add a pair whose speed the filter does not know."""
        return replace(self, unknown_s=self.unknown_s + step_s)
