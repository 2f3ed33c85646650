"""Choose the pairs on which a training run is validated, so that no camera trains on their moments."""

import math
from collections.abc import Sequence
from typing import NamedTuple

import numpy as np

PART_PAIRS = 100
"""The end of each part of this length is held out. Scattered pairs would have near copies in the training."""
HELD_OUT_FRAC = 0.1
MIN_HELD_OUT = 3
"""A short part holds out this many pairs, but at most a quarter of its pairs."""

type Span = tuple[float, float]


class Moment(NamedTuple):
    """When a pair was taken. Two pairs are simultaneous if they overlap on a clock that both have."""

    name: str
    """The name of its first frame in the input, without folders."""
    spans: dict[str, Span]
    """The start and the end on each known clock: the input's seconds, and the numbers in its file names."""


def choose_held_out(sequences: Sequence[Sequence[Moment]]) -> list[bool]:
    """Return for each pair of all sequences in turn whether it is held out.

    Nothing tells which sequences are the cameras of one drive, so a moment that is held out of one sequence
    is held out of all. A part that has too few of these moments adds its end.
    """
    held: dict[str, set[Span]] = {}
    # Short sequences choose first, because the long ones also contain their moments.
    for sequence in sorted(filter(None, sequences), key=len):
        for part in _split(len(sequence)):
            moments = sequence[part.start : part.stop]
            count = _count_held_out(len(part))
            if sum(_is_held(moment, held) for moment in moments) >= count / 2:
                continue
            _hold(moments[-count:], held)
    every = [moment for sequence in sequences for moment in sequence]
    # A pair of a slower camera reaches beyond the moments that it shares with a faster one.
    _hold([moment for moment in every if _is_held(moment, held)], held)
    chosen = [_is_held(moment, held) for moment in every]
    return chosen if 0 < sum(chosen) <= len(chosen) / 2 else _choose_scenes(every)


def _choose_scenes(moments: Sequence[Moment]) -> list[bool]:
    """Hold out whole scenes of a few frames. The cameras of a scene usually give it the same name."""
    keys: list[str] = [moment.name for moment in moments]
    if len(set(keys)) < len(keys) / 10:  # Only their folders tell the scenes apart.
        keys = [f"{at:09d}" for at in range(len(keys))]
    scenes = sorted(set(keys))
    held = set[str]()
    for part in _split(len(scenes)):
        held.update(scenes[part.stop - max(_count_held_out(len(part)), 1) : part.stop])
    return [key in held for key in keys]


def _split(length: int) -> list[range]:
    parts = np.array_split(np.arange(length), math.ceil(length / PART_PAIRS))
    return [range(part[0], part[-1] + 1) for part in parts]


def _count_held_out(length: int) -> int:
    return min(max(MIN_HELD_OUT, int(HELD_OUT_FRAC * length)), length // 4)


def _hold(moments: Sequence[Moment], held: dict[str, set[Span]]) -> None:
    for moment in moments:
        for clock, span in moment.spans.items():
            held.setdefault(clock, set()).add(span)


def _is_held(moment: Moment, held: dict[str, set[Span]]) -> bool:
    """Compare with the middles of the spans, because the clocks of two cameras differ a little."""
    for clock, (start, stop) in moment.spans.items():
        for held_start, held_stop in held.get(clock, ()):
            if held_start <= (start + stop) / 2 <= held_stop or start < (held_start + held_stop) / 2 < stop:
                return True
    return False
