"""The option `classes` of the term `class-weight`, which names classes and their weights."""

import math
import re
from functools import lru_cache

from semraft.ops.class_lists import COMMON_LIST, find_class, quote_names
from semraft.ops.classes import THINGS
from semraft.sample import IGNORE_LABEL, ClassList

ALL_THINGS = "things"
"""The name that stands for all people and vehicles, as in the option `where`."""
_SEPARATORS = re.compile("[,+:]")
"""The characters that separate the parts of a term. They may be left out of a class name."""

Weights = tuple[float, ...]
"""The weight of each id from 0 to 255, or NaN for an id whose class is not named."""


def parse_class_weights(text: str) -> dict[str, float]:
    """Parse a list such as `person:3+car` into the weight of each name, which is 1 by default.

    Raises:
        ValueError: A name is empty or repeated, or a weight is not a number of 0 or more.
    """
    weights: dict[str, float] = {}
    for part in text.split("+"):
        name, colon, number = (piece.strip() for piece in part.partition(":"))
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


@lru_cache(maxsize=16)
def class_weight_tables(text: str, native: ClassList) -> tuple[Weights, Weights]:
    """Return the weights of the common classes and of the `native` classes. The second take precedence.

    A name may be in both lists. One that is in neither is skipped, because another dataset may have it.
    """
    weights = parse_class_weights(text)
    of_common = [math.nan] * (IGNORE_LABEL + 1)
    of_native = [math.nan] * (IGNORE_LABEL + 1)
    if ALL_THINGS in weights:
        for class_id in THINGS:
            of_common[class_id] = weights[ALL_THINGS]
    for name, weight in weights.items():
        for classes, table in ((COMMON_LIST, of_common), (native, of_native)):
            if (found := _find(classes, name)) is not None:
                table[found] = weight
    return tuple(of_common), tuple(of_native)


def unknown_names(text: str, native: ClassList) -> list[str]:
    """Return the names in the option that are neither common classes nor in `native`."""
    names = [name for name in parse_class_weights(text) if name != ALL_THINGS]
    return [name for name in names if _find((*COMMON_LIST, *native), name) is None]


def describe_choices(native: ClassList) -> str:
    """List the names that the option accepts, for a message."""
    own = f"the data's classes {quote_names(native)}, or from " if native else ""
    return f"{own}{ALL_THINGS!r}, {quote_names(COMMON_LIST)}"


def _find(classes: ClassList, name: str) -> int | None:
    writable = tuple(entry._replace(name=_SEPARATORS.sub("", entry.name)) for entry in classes)
    return find_class(writable, name)
