"""The option `classes` of the term `class-weight`, which names classes and their weights."""

import math
from functools import lru_cache

from semraft.config.class_names import ALL_THINGS, find_written_name, parse_class_weights
from semraft.ops.class_lists import COMMON_LIST, quote_names
from semraft.ops.classes import THINGS
from semraft.sample import IGNORE_LABEL, ClassList

type Weights = tuple[float, ...]
"""The weight of each id from 0 to 255, or NaN for an id whose class is not named."""


@lru_cache(maxsize=16)
def class_weight_tables(text: str, native: ClassList) -> tuple[Weights, Weights]:
    """Return the weights of the common classes and of the `native` classes. The second take precedence.

    A name may be in both lists. One that is in neither is skipped, because another dataset may have it.
    """
    weights = parse_class_weights(text)
    common_weights = [math.nan] * (IGNORE_LABEL + 1)
    native_weights = [math.nan] * (IGNORE_LABEL + 1)
    if ALL_THINGS in weights:
        for class_id in THINGS:
            common_weights[class_id] = weights[ALL_THINGS]
    for name, weight in weights.items():
        for classes, table in ((COMMON_LIST, common_weights), (native, native_weights)):
            if (index := _find(classes, name)) is not None:
                table[index] = weight
    return tuple(common_weights), tuple(native_weights)


def unknown_names(text: str, native: ClassList) -> list[str]:
    """Return the names in the option that are neither common classes nor in `native`."""
    names = [name for name in parse_class_weights(text) if name != ALL_THINGS]
    return [name for name in names if _find((*COMMON_LIST, *native), name) is None]


def describe_choices(native: ClassList) -> str:
    """List the names that the option accepts, for a message."""
    native_choices = f"the data's classes {quote_names(native)}, or from " if native else ""
    return f"{native_choices}{ALL_THINGS!r}, {quote_names(COMMON_LIST)}"


def _find(classes: ClassList, name: str) -> int | None:
    return find_written_name([entry.name for entry in classes], name)
