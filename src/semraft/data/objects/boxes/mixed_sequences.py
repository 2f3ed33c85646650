"""Whether the rows of a table of boxes belong to several sequences.

A title such as `clip` or `file` only suggests it, because the column may also describe each object.
"""

from collections.abc import Sequence
from typing import NamedTuple


class SourcedRow(NamedTuple):
    """A row with a value that may name its sequence."""

    place: str
    source: str
    frame: int | str | None


def check_one_sequence(rows: Sequence[SourcedRow]) -> None:
    """Raise a ValueError if several sources have one frame, unless each row has a source of its own."""
    if len({row.source for row in rows}) == len(rows):
        return
    sources: dict[int | str | None, str] = {}
    for row in rows:
        if sources.setdefault(row.frame, row.source) != row.source:
            raise ValueError(
                f"{row.place}: both {sources[row.frame]} and {row.source} have the frame {row.frame}: write "
                "one file for each sequence and name it after the sequence, or remove a column that only "
                "describes the objects"
            )
