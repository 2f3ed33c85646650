"""Classes whose names depend on the side, such as `left lane`, and what they become in a mirrored image."""

import re

from semraft.ops.class_lists import find_class, quote_names
from semraft.sample import ClassList

_OPPOSITE = {"left": "right", "right": "left"}
_SHORT_OPPOSITE = {"l": "r", "r": "l", "lh": "rh", "rh": "lh"}
"""These may mean something else, as the classes of an alphabet do, so they are never exchanged."""


def mirrored_ids(classes: ClassList) -> tuple[int, ...] | None:
    """Return the id of each class in a mirrored image.

    The result is empty if no class changes, and None if one of the classes has no certain mirror image.
    """
    if without_partner(classes):
        return None
    partners = (_find_partner(classes, number) for number in range(len(classes)))
    ids = tuple(number if partner is None else partner for number, partner in enumerate(partners))
    return () if ids == tuple(range(len(classes))) else ids


def without_partner(classes: ClassList) -> ClassList:
    """Return the classes whose name has a side, but for which no class is the certain mirror image."""
    unpaired = []
    for number, entry in enumerate(classes):
        if (partner := _find_partner(classes, number)) is not None:
            # A sample's common labels stay as they are, so they must suit both classes.
            if _find_partner(classes, partner) != number or classes[partner].common != entry.common:
                unpaired.append(entry)
        elif _has_side(classes, number):
            unpaired.append(entry)
    return tuple(unpaired)


def describe_unpaired(unpaired: ClassList) -> str:
    """Explain why the classes that `without_partner` returns prevent mirroring."""
    return (
        "the crops are not mirrored, because no class is the certain mirror image of "
        f"{quote_names(unpaired)}: to mirror them, name the classes in pairs such as 'left lane' and "
        "'right lane', or without a side"
    )


def _has_side(classes: ClassList, number: int) -> bool:
    words = _words(classes[number].name)
    is_abbreviated = find_class(classes, _exchange(words, _SHORT_OPPOSITE)) not in (None, number)
    return is_abbreviated or not _OPPOSITE.keys().isdisjoint(words)


def _find_partner(classes: ClassList, number: int) -> int | None:
    """Return the id of the class whose name differs only in left and right."""
    name = classes[number].name
    # The second form finds the sides in a name without separators, such as `leftlane`.
    for words in (_words(name), re.split("(left|right)", name.lower())):
        if (partner := find_class(classes, _exchange(words, _OPPOSITE))) not in (None, number):
            return partner
    return None


def _words(name: str) -> list[str]:
    """Split a name into lowercase words and the text between them. A capital letter may start a word."""
    spaced = re.sub(r"(?<=[a-z])(?=[A-Z])|(?<=[A-Z])(?=[A-Z][a-z])", " ", name)
    return re.split(r"([^\W\d_]+)", spaced.lower())


def _exchange(words: list[str], opposites: dict[str, str]) -> str:
    return "".join(opposites.get(word, word) for word in words)
