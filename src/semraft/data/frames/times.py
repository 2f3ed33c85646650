"""The time of each frame, from the time stamps of a video, the names of files, or a list beside them."""

from collections.abc import Sequence
from datetime import date
from functools import cache, partial
from itertools import pairwise
from pathlib import Path
from statistics import median_low
from typing import NamedTuple

import numpy as np
from jaxtyping import Float64, Int

from semraft.data.frames.sequences import (
    CLOCK,
    COMPACT_CLOCK,
    MAX_STEP_RATIO,
    MIN_TIME_STAMP,
    NumberedFrame,
    NumberedPairs,
    is_slower_rate,
)
from semraft.data.frames.time_lists import TIME_LISTS, read_times
from semraft.storage.paths import find_in_any_case
from semraft.system.notices import option

MIN_FRAMES_PER_S, MAX_FRAMES_PER_S = 1.0, 500.0
"""The range of the frame rates at which cameras record a drive."""
MAX_PAIR_S = 1.0
"""A pair of a video spans dropped frames if they last at most this long. A longer gap is a pause."""


class Gap(NamedTuple):
    """A step of a video in which frames are missing."""

    after: int
    """The number of the frame before the gap."""
    start_s: float
    length_s: float


class Timing(NamedTuple):
    """What is known about the times of one input."""

    frames_per_s: float | None = None
    """The usual rate of all frames, or None if the times are unknown."""
    source: str = ""
    """Where the times come from, such as "the file names"."""


class _SequenceTimes(NamedTuple):
    seconds: list[float]
    origin_s: float
    source: str


def describe_unusual_rate(frames_per_s: float) -> str:
    """Return a notice about a frame rate, or an empty string if it is plausible."""
    if MIN_FRAMES_PER_S <= round(frames_per_s, 1) <= MAX_FRAMES_PER_S:
        return ""
    return (
        f"{frames_per_s:.5g} frames/s is unusual for a camera, and all seconds and speeds depend on it: "
        f"{option('frames_per_s')} states the rate of the recording"
    )


def usual_step(steps: Float64[np.ndarray, " N"]) -> float:
    """Return the median of the positive steps, refined by the steps near it, which evens out rounding."""
    median = median_low(steps[steps > 0].tolist())
    return float(steps[np.abs(steps - median) <= median / 4].mean())


def continuous_times(
    stamps_s: Float64[np.ndarray, " N"], runs: Int[np.ndarray, " N"], stated_rate: float, tick_s: float
) -> tuple[Float64[np.ndarray, " N"], float]:
    """Return the time of each frame from 0, and the usual frame rate.

    Args:
        stamps_s: The time stamps, in any order within each run.
        runs: For each stamp, how often the clock has restarted before it. A restart takes one usual step.
        stated_rate: The rate in the header, which is used if the stamps agree with it.
        tick_s: The unit to which the stamps are rounded.
    """
    order = np.lexsort((stamps_s, runs))
    steps = np.where(np.diff(runs[order]), 0.0, np.diff(stamps_s[order]))
    rate = 1 / usual_step(steps) if steps.any() else stated_rate
    # Stamps in whole milliseconds give steps of 33 and 34 ms at 30 frames/s, which are a jitter of 3 %.
    exact = np.rint(steps * stated_rate) / stated_rate
    is_rounded = np.abs(steps - exact).max(initial=0) <= tick_s and abs(steps.sum() - exact.sum()) <= tick_s
    if is_rounded and abs(1 / rate - 1 / stated_rate) <= tick_s <= 0.25 / rate:
        steps, rate = exact, stated_rate
    times = np.zeros(len(order))
    times[order[1:]] = np.cumsum(np.where(steps > 0, steps, 1 / rate))
    return times, rate


def find_gaps(times_s: Float64[np.ndarray, " N"], frames_per_s: float) -> list[Gap]:
    """Return the long steps that do not belong to a lasting change of rate."""
    times_s = np.sort(times_s)
    steps = np.diff(times_s).tolist()
    long = np.flatnonzero(np.diff(times_s) * frames_per_s > MAX_STEP_RATIO + 1e-3).tolist()
    return [Gap(at, float(times_s[at]), steps[at]) for at in long if not is_slower_rate(steps, at, np.inf)]


def time_files(
    sequences: Sequence[NumberedPairs], frames_per_s: float | None
) -> tuple[dict[Path, float], dict[Path, float], Timing, list[str]]:
    """Return `times_s`, `origins_s` and `timing` of `FramePairs`, and why lists of times were not used.

    A stated rate replaces all other times. The frames that are missing in a gap count at that rate.
    """
    times: dict[Path, float] = {}
    origins: dict[Path, float] = {}
    steps: list[float] = []
    source = ""
    notices: dict[Path, str] = {}
    find_lists = cache(partial(find_in_any_case, names=TIME_LISTS))  # A folder may hold many sequences.
    numbers: dict[Path, set[int]] = {}
    for frame in (frame for pairs in sequences for pair in pairs for frame in pair):
        numbers.setdefault(frame.path.parent, set()).add(frame.number)
    for pairs in filter(None, sequences):
        frames = list(dict.fromkeys(frame for pair in pairs for frame in pair))
        step = median_low(frame2.number - frame1.number for frame1, frame2 in pairs)
        folder = frames[0].path.parent
        clock: _SequenceTimes | None
        if frames_per_s:
            clock = _stated_times(frames, set(pairs), step, frames_per_s)
        else:
            clock = _named_times(frames, step)
            for path in find_lists(folder.absolute()) + find_lists(folder.absolute().parent):
                try:
                    clock = _listed_times(path, frames, numbers[folder])
                    break
                except (OSError, ValueError) as error:
                    notices.setdefault(path, f"a list of times is not used: {error}")
        if clock is None:
            continue
        paths = [frame.path for frame in frames]
        times.update(zip(paths, clock.seconds, strict=True))
        origins.update(dict.fromkeys(paths, clock.origin_s))
        steps += [times[frame2.path] - times[frame1.path] for frame1, frame2 in pairs]
        source = clock.source
    rate = frames_per_s or (1 / usual_step(np.array(steps)) if steps else None)
    return times, origins, Timing(rate, source), list(notices.values())


def _stated_times(
    frames: Sequence[NumberedFrame], pairs: set[tuple[NumberedFrame, NumberedFrame]], step: int, rate: float
) -> _SequenceTimes:
    seconds = [0.0]
    for frame1, frame2 in pairwise(frames):
        count = 1 if (frame1, frame2) in pairs else round((frame2.number - frame1.number) / step)
        seconds.append(seconds[-1] + count / rate)
    return _SequenceTimes(seconds, 0.0, option("frames_per_s"))


def _listed_times(path: Path, frames: Sequence[NumberedFrame], numbers: set[int]) -> _SequenceTimes:
    """Return the frames' times in a list. `numbers` has the number of every frame in their folder."""
    seconds, origin_s = read_times(path, [frame.number for frame in frames], min(numbers), max(numbers))
    if (step := usual_step(np.diff(seconds))) > 2 * MAX_PAIR_S:
        raise ValueError(
            f"{path}: its times are {step:g} apart, which is too long for seconds between frames: convert "
            f"them to seconds, or pass {option('frames_per_s')}"
        )
    return _SequenceTimes(seconds.tolist(), origin_s, str(path))


def _named_times(frames: Sequence[NumberedFrame], step: int) -> _SequenceTimes | None:
    """Return the times in the names of the files, or None if the names only count the frames."""
    first = frames[0]
    if (unit_s := _unit_s(first, step)) is None:
        return None
    seconds = [(frame.number - first.number) * unit_s for frame in frames]
    return _SequenceTimes(seconds, _origin_s(first, unit_s), "the file names")


def _origin_s(first: NumberedFrame, unit_s: float) -> float:
    """Return the time in a file's name. A date becomes Unix time, and a time of day without a year 0."""
    units_per_s = round(1 / unit_s)
    clock = COMPACT_CLOCK.search(first.path.stem) or CLOCK.search(first.path.stem)
    if clock is None or not first.is_time:
        return first.number / units_per_s
    # The number of a name with a date counts from the year 1.
    since_1970 = first.number - date(1970, 1, 1).toordinal() * 86400 * units_per_s
    return max(since_1970, 0) / units_per_s


def _unit_s(first: NumberedFrame, step: int) -> float | None:
    """Return the seconds per unit of the numbers in the names, or None if they only count the frames."""
    digits = str(first.number)
    if first.is_time:  # A counter after a date, as in `20240501_120059_001`, looks like a tiny step.
        return 1e-9 if step * 1e-9 >= 1 / MAX_FRAMES_PER_S else None
    if len(digits) >= 10 and digits[0] == "1":  # Unix time has ten digits before the point, until 2033.
        unit_s = 10.0 ** (10 - len(digits))
        if 1 / MAX_FRAMES_PER_S <= step * unit_s <= MAX_PAIR_S * 2:
            return unit_s
    # On a clock with another start, only one of these units can give the rate of a camera.
    fitting = (unit for unit in (1e-6, 1e-9) if not describe_unusual_rate(1 / (step * unit)))
    return next(fitting, None) if first.number + step >= MIN_TIME_STAMP else None
