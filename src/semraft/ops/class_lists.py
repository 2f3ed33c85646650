"""Lists of classes: their colors, and the conversion of labels from one list to another."""

import colorsys
from collections.abc import Iterable, Iterator
from functools import lru_cache
from itertools import count
from typing import Any

import numpy as np
from jaxtyping import UInt8

from semraft.config.class_names import find_name
from semraft.ops.classes import CLASSES, THINGS, Color
from semraft.sample import IGNORE_LABEL, ClassList, NamedClass
from semraft.sample.classes import MAX_CLASSES
from semraft.system.notices import join_some

type Lookup = UInt8[np.ndarray, " 256"]
"""A table from the ids of one list to those of another, with 255 for ids that have no counterpart."""

COMMON_LIST: ClassList = tuple(NamedClass(entry.name, entry.color, entry.id) for entry in CLASSES)
"""The classes of a decoder that has no list of its own."""
BLACK = (0, 0, 0)
MAX_NAMED = 20
"""A message names at most this many classes."""
_GOLDEN_RATIO = 0.618034
_SHADES = ((0.9, 1.0), (0.55, 0.95), (1.0, 0.7))
"""The saturation and the brightness of generated colors, which alternate."""


def make_lookup(ids: Iterable[int | None]) -> Lookup:
    """Build a table that maps position k to the k-th of `ids`. None and all further positions map to 255."""
    known = [IGNORE_LABEL if number is None else number for number in ids]
    return np.array(known + [IGNORE_LABEL] * (256 - len(known)), np.uint8)


def common_lookup(classes: ClassList) -> Lookup:
    """Return the table from the ids of a list to the common ids."""
    return make_lookup(entry.common for entry in classes)


def palette_of(classes: ClassList) -> UInt8[np.ndarray, "256 3"]:
    """Return the RGB color of each id. Unused ids and 255 are black."""
    return np.array([entry.color for entry in classes] + [BLACK] * (256 - len(classes)), np.uint8)


def has_other_ids(classes: ClassList) -> bool:
    """Return whether the ids of a list differ from the common ids. An empty list stands for these."""
    return classes not in ((), COMMON_LIST)


def has_own_classes(classes: ClassList) -> bool:
    """Return whether a list has a class that the common classes cannot express."""
    return any(entry.common is None for entry in classes)


def find_class(classes: ClassList, name: str) -> int | None:
    """Return the id of a named class, or None. If no name is identical, case and separators do not count."""
    return find_name([entry.name for entry in classes], name)


@lru_cache(maxsize=8)
def missing_from(classes: ClassList, others: ClassList) -> ClassList:
    """Return those of `others` whose names are not in a list."""
    return tuple(entry for entry in others if find_class(classes, entry.name) is None)


def background_of(classes: ClassList) -> int | None:
    """Return the id of the class that stands for everything that the other classes leave out, or None."""
    return find_class(classes, "background")


def quote_names(classes: Iterable[NamedClass]) -> str:
    """List classes for a message. The names are quoted, because they may contain commas."""
    return join_some([repr(entry.name) for entry in classes], MAX_NAMED)


def class_records(classes: ClassList) -> list[dict[str, Any]]:
    """Describe each class for a JSON file by its id, its name and its color."""
    return [
        {"id": number, "name": entry.name, "color": list(entry.color)} for number, entry in enumerate(classes)
    ]


def require_capacity(number: int, subject: str) -> None:
    """Raise a ValueError that starts with `subject` if a label image cannot hold this number of classes."""
    if number > MAX_CLASSES:
        raise ValueError(
            f"{subject} has {number} classes, but a label image with 8 bits holds at most {MAX_CLASSES}: "
            "merge or remove some classes"
        )


def with_distinct_colors(classes: ClassList) -> ClassList:
    """Recolor each class that repeats a color or has none. Only the background may stay black."""
    stated = {entry.color for entry in classes}
    background = background_of(classes)
    spare = (color for color in _generate_colors() if color not in stated)
    used = {BLACK}
    result = []
    for number, entry in enumerate(classes):
        color = entry.color
        if color in used and (number, color) != (background, BLACK):
            color = BLACK if entry.common is None else CLASSES[entry.common].color
            while color in used or color in stated:
                color = next(spare)
        used.add(color)
        result.append(entry._replace(color=color))
    return tuple(result)


def _generate_colors() -> Iterator[Color]:
    """Yield colors whose hues lie far apart, however few of them are used."""
    for number in count():
        hue = (0.13 + number * _GOLDEN_RATIO) % 1
        channels = colorsys.hsv_to_rgb(hue, *_SHADES[number % len(_SHADES)])
        red, green, blue = (round(255 * value) for value in channels)
        yield red, green, blue


def join_lists(lists: Iterable[ClassList]) -> ClassList:
    """Return the classes of the first list, followed by those of the others that have new names."""
    joined: ClassList = ()
    for classes in lists:
        joined += missing_from(joined, classes)
    require_capacity(len(joined), "the training data")
    return with_distinct_colors(joined)


@lru_cache(maxsize=64)
def training_lookup(source: ClassList, target: ClassList) -> Lookup:
    """Return the table that converts a dataset's labels to the classes of a decoder.

    A class becomes the class of the same name, or else the only one with the same common class. If no class
    has its common class, it is background. All other classes are ignored, because their target is unknown.
    """
    return make_lookup(_find_target(entry, source, target) for entry in source)


def _find_target(entry: NamedClass, source: ClassList, target: ClassList) -> int | None:
    if (namesake := find_class(target, entry.name)) is not None:
        return namesake
    related = [other for other in target if other.common is not None and other.common == entry.common]
    if not related:
        return background_of(target)
    # A dataset that labels both buses and trucks must not teach that a truck is a bus.
    if len(related) > 1 or find_class(source, related[0].name) is not None:
        return None
    return target.index(related[0])


def advise_common_classes(classes: ClassList) -> str:
    """Explain why some classes do not count as people or vehicles, or return "" if all are mapped."""
    unmapped = [entry for entry in classes if entry.common is None]
    if not unmapped:
        return ""
    return (
        f"the column `common` of classes.csv is empty for {quote_names(unmapped)}, and a class counts only "
        f"if it has one of {', '.join(CLASSES[number].name for number in THINGS)} there"
    )
