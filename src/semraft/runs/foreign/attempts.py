"""Sort the values of a run into attempts, so that the curves of two starts are never spliced."""

import math
from collections.abc import Iterator, Sequence
from itertools import pairwise

from semraft.runs.foreign.logged import Logged, Point

type Attempt = dict[str, dict[int, Point]]
"""The values that one training has logged, by tag and step."""

MAX_GAP_INTERVALS, MAX_GAP_FRAC = 2, 0.02
"""A killed start loses its last values. They span up to so many intervals, or this fraction of its steps."""


def find_attempts(places: Sequence[Sequence[Logged]]) -> list[Attempt]:
    """Return the attempts in the curves of some places, with the latest one last."""
    attempts: list[Attempt] = []
    for start in (start for curves in places for start in _find_starts(curves)):
        attempt = _continue_attempt(attempts, start) if attempts else start
        attempts = [*(earlier for earlier in attempts if not _contains(attempt, earlier)), attempt]
    return attempts


def _find_starts(curves: Sequence[Logged]) -> list[Attempt]:
    """Group the parts of some curves. A start ends where a tag goes on in another file, or steps back."""
    parts: dict[tuple[int, object], Attempt] = {}
    for curve in curves:
        for file in dict.fromkeys(point.file for point in curve.points):
            for at, points in enumerate(_split([point for point in curve.points if point.file == file])):
                part = parts.setdefault((at, curve.tag if at else (curve.source, file)), {})
                part[curve.tag] = {point.step: point for point in points}
    starts: list[Attempt] = []
    for key in sorted(parts, key=lambda key: (_first_time_s(parts[key]), key[0])):
        if starts and starts[-1].keys().isdisjoint(parts[key]):
            starts[-1] |= parts[key]
        else:
            starts.append(parts[key])
    return starts


def _split(points: list[Point]) -> Iterator[list[Point]]:
    """Split the values of one file where the step goes back. Without a repeated step, they are only mixed."""
    if len({point.step for point in points}) == len(points):
        points = sorted(points, key=lambda point: point.step)
    elif all(point.time_s for point in points):
        points = sorted(points, key=lambda point: point.time_s)
    begins = [at for at in range(1, len(points)) if points[at].step < points[at - 1].step]
    return (points[begin:end] for begin, end in pairwise([0, *begins, len(points)]))


def _continue_attempt(attempts: Sequence[Attempt], start: Attempt) -> Attempt:
    """Add the values that precede a start. Its densest tag dates it, because others may count epochs."""
    latest = attempts[-1]
    shared = [tag for tag in start if any(start[tag]) and any(latest.get(tag, ()))]
    if not shared:  # Another program has added its own tags, such as the scores of a test.
        return latest | {tag: latest.get(tag, {}) | points for tag, points in start.items()}
    main = max(shared, key=lambda tag: len(start[tag]))
    parent = next((it for it in reversed(attempts) if _continues(_steps(start, main), _steps(it, main))), {})
    first_step, latest_step = _steps(start, main)[0], max(latest[main])
    is_rolled_back = first_step < max(parent.get(main, [0]))
    began_s = _first_time_s(start)
    attempt: Attempt = {}
    for tag in parent | latest | start:
        end = min([first_step + 1 if is_rolled_back else math.inf, *_steps(start, tag)[:1]])
        points = {step: point for step, point in parent.get(tag, {}).items() if step < end}
        # One file may hold a tag across a restart. Without times, only its last step shows that.
        if tag not in start and (others := latest.get(tag)):
            goes_on = not began_s and max(others) > latest_step * (1 + MAX_GAP_FRAC)
            points |= {step: point for step, point in others.items() if goes_on or point.time_s > began_s}
        attempt[tag] = points | start.get(tag, {})
    return {tag: points for tag, points in attempt.items() if points}


def _continues(steps: Sequence[int], earlier: Sequence[int]) -> bool:
    """Return whether some steps begin among the earlier ones or right after them, but not at their start."""
    interval = steps[1] - steps[0] if steps[1:] else 0
    if not earlier or steps[0] <= max(earlier[0], interval):
        return False
    interval = max(interval, earlier[-1] - [0, *earlier][-2])
    return steps[0] - earlier[-1] <= max(MAX_GAP_INTERVALS * interval, MAX_GAP_FRAC * steps[0])


def _steps(attempt: Attempt, tag: str) -> list[int]:
    """Return the steps of a tag after 0, at which a resumed start may log its settings again."""
    return sorted(filter(None, attempt.get(tag, ())))


def _first_time_s(attempt: Attempt) -> float:
    return min(point.time_s for points in attempt.values() for point in points.values())


def _contains(attempt: Attempt, other: Attempt) -> bool:
    """Return whether an attempt has all values of another one, apart from those of step 0."""
    return all(
        step in attempt.get(tag, ()) and not attempt[tag][step].differs_from(other[tag][step])
        for tag in other
        for step in _steps(other, tag)
    )
