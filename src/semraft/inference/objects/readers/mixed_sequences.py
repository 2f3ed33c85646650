"""Whether the rows of a table of boxes belong to several sequences.

A title such as `clip` or `file` only suggests it, because the column may also describe each object.
"""

from collections.abc import Hashable, Iterable, Sequence
from itertools import groupby
from typing import NamedTuple

_ADVICE = "write one file for each sequence, and name it after the sequence"


class SourcedRow(NamedTuple):
    """A row with a value that may name its sequence. A missing track id is -1."""

    place: str
    source: str
    frame: int | str | None
    track: int


def check_one_sequence(rows: Sequence[SourcedRow]) -> str:
    """Return a notice if the rows may belong to several sequences, or else an empty string.

    Raises:
        ValueError: Two sources have the same object in one frame, or each goes through the frames again.
    """
    conflict = _first_conflict(rows, (row.frame for row in rows))
    if not conflict:
        return ""
    tracked = [row for row in rows if row.track >= 0]
    repeated = _first_conflict(tracked, ((row.frame, row.track) for row in tracked))
    is_per_row = len({row.source for row in rows}) == len(rows)
    if is_per_row and len(tracked) == len(rows) and not repeated:
        return ""
    if not is_per_row and (repeated or _are_concatenated(rows)):
        raise ValueError(f"{repeated or conflict}: {_ADVICE}")
    return f"{conflict}, and their boxes are used together: if they are two sequences, {_ADVICE}"


def _first_conflict(rows: Sequence[SourcedRow], keys: Iterable[Hashable]) -> str:
    """Describe the first row that has the key of an earlier row, but another source."""
    sources: dict[Hashable, str] = {}
    for row, key in zip(rows, keys, strict=True):
        if sources.setdefault(key, row.source) != row.source:
            return f"{row.place}: both {sources[key]} and {row.source} have the frame {row.frame}"
    return ""


def _are_concatenated(rows: Sequence[SourcedRow]) -> bool:
    """Return whether the frames start again with each source, in a table that is not sorted by track."""
    tracks = [row.track for row in rows]
    if min(tracks) >= 0 and _are_grouped(tracks):
        return False
    return _are_grouped(row.source for row in rows) and not _are_grouped(row.frame for row in rows)


def _are_grouped(values: Iterable[Hashable]) -> bool:
    """Return whether equal values stand together."""
    groups = [value for value, _ in groupby(values)]
    return len(groups) == len(set(groups))
