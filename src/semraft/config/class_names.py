"""The names of classes as a user writes them in options. Reports read them without importing torch."""

import math
import re
from collections.abc import Sequence
from functools import lru_cache

ALL_THINGS = "things"
"""The name that stands for all people and vehicles, as in the option `where`."""
_SEPARATORS = re.compile("[,+:]")
"""The characters that separate the parts of a term. They may be left out of a class name."""


def find_name(names: Sequence[str], name: str) -> int | None:
    """Return the position of a name, or None. If no name is identical, case and separators do not count."""
    if name in names:
        return names.index(name)
    return next((number for number, other in enumerate(names) if _plain(other) == _plain(name)), None)


def find_written_name(names: Sequence[str], name: str) -> int | None:
    """Find a name as it is written in a loss term, which cannot hold the term's own separators."""
    return find_name([_SEPARATORS.sub("", other) for other in names], name)


def parse_class_weights(text: str) -> dict[str, float]:
    """Parse a list such as `person:3+car` into the weight of each name, which is 1 by default.

    Raises:
        ValueError: A name is empty or repeated, or a weight is not a number of 0 or more.
    """
    weights: dict[str, float] = {}
    for part in text.split("+"):
        name, colon, number = (piece.strip() for piece in part.partition(":"))
        if _plain(name) == ALL_THINGS:
            name = ALL_THINGS
        try:
            weight = float(number) if colon else 1.0
        except ValueError:
            weight = math.nan
        if not name or name in weights or not 0 <= weight < math.inf:
            raise ValueError(
                f"loss term 'class-weight': classes has {part!r}: expected each class once, as NAME or "
                "NAME:WEIGHT, such as classes=person:3+car"
            )
        weights[name] = weight
    return weights


@lru_cache(maxsize=4096)
def _plain(name: str) -> str:
    return re.sub(r"[\s_-]", "", name.casefold())
