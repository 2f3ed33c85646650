"""The time between the frames of a stream, from their time stamps or from a stated rate."""

import math
from collections import deque
from numbers import Real
from statistics import median

from semraft.data.frames.times import MAX_FRAMES_PER_S, MIN_FRAMES_PER_S
from semraft.system.notices import warn

MIN_STEP_S, MAX_STEP_S = 1 / MAX_FRAMES_PER_S, 2 / MIN_FRAMES_PER_S
"""The range of the steps of a camera, which may also drop a frame at its lowest rate."""
USUAL_STEPS = 15
"""The usual step is the median of this many steps."""


class Clock:
    """Measures the duration of each pair, and reports each kind of fault of the stamps once.

    Args:
        frames_per_s: The rate that applies where the time stamps are missing or unusable.
    """

    def __init__(self, frames_per_s: float | None) -> None:
        self._stated_s = 1 / frames_per_s if frames_per_s else None
        self._steps: deque[float] = deque(maxlen=USUAL_STEPS)
        self._reported: set[str] = set()
        if self._stated_s is not None and not MIN_STEP_S <= self._stated_s <= MAX_STEP_S:
            self._stated_s = None
            self._report("no rate", f"frames_per_s is {frames_per_s:g}, which is not the rate of a camera")

    def measure(self, start_s: float | None, end_s: float | None) -> tuple[float | None, bool]:
        """Return the duration between two stamps if it is known, and whether the stamps have given it."""
        if start_s is None or end_s is None or end_s <= start_s:
            return median(self._steps) if self._steps else self._stated_s, False
        if MIN_STEP_S <= end_s - start_s <= MAX_STEP_S:
            self._steps.append(end_s - start_s)
            return end_s - start_s, True
        # Frames that a driver delivers in a burst were still taken at the usual rate.
        return (None, False) if end_s - start_s > MAX_STEP_S else self.measure(None, None)

    def explain(self, start_s: float | None, end_s: float | None, duration_s: float | None) -> None:
        """Report why the stamps have not given the duration of a pair, and what takes its place."""
        if start_s is None or end_s is None:
            if duration_s is None:
                self._report("no rate", "the frame rate is not known")
            return
        step_s = end_s - start_s
        fault = "goes back" if step_s < 0 else "jumps" if step_s > MAX_STEP_S else "hardly changes"
        self._report(fault, f"time_s {fault} from {start_s:.13g} to {end_s:.13g}", duration_s)

    def _report(self, kind: str, fault: str, duration_s: float | None = None) -> None:
        if kind not in self._reported:
            self._reported.add(kind)
            warn(
                f"{fault}, so such a pair is taken to last the usual {duration_s:.3g} s"
                if duration_s
                else f"{fault}, so speeds and times in seconds are None: pass the camera's frames_per_s, or "
                "the time of each frame in seconds as push(frame, time_s=...)"
            )


def to_stamp(time_s: object) -> float | None:
    """Return a time stamp as a float, or raise a ValueError if it is neither None nor a finite number."""
    if time_s is not None and not (isinstance(time_s, Real) and math.isfinite(time_s)):
        raise ValueError(f"time_s: expected a finite number of seconds, or None, got {time_s!r}")
    return None if time_s is None else float(time_s)
