"""The list of classes that a dataset labels and that a decoder predicts."""

from typing import Annotated, NamedTuple

import msgspec

MAX_CLASSES = 255
"""A label image has 8 bits per pixel, and the value 255 marks ignored pixels."""


class NamedClass(NamedTuple):
    """A class of a dataset or a decoder. Its id is its position in the list."""

    name: str
    color: tuple[int, int, int]
    common: int | None = None
    """The id of the common class that gives it a meaning for the losses and the geometry, if it has one."""


type ClassList = tuple[NamedClass, ...]
"""Classes with distinct names, in the order of their ids."""

_Byte = Annotated[int, msgspec.Meta(ge=0, le=255)]
_CommonId = Annotated[int, msgspec.Meta(ge=0, le=11)]
StoredClasses = Annotated[
    list[tuple[str, tuple[_Byte, _Byte, _Byte], _CommonId | None]], msgspec.Meta(max_length=MAX_CLASSES)
]
"""The schema of a list of classes in a pack or a checkpoint."""


def parse_classes(content: bytes) -> ClassList:
    """Parse a list of classes from JSON text.

    Raises:
        ValueError: The text is not such a list.
    """
    try:
        return tuple(NamedClass(*entry) for entry in msgspec.json.decode(content, type=StoredClasses))
    except (msgspec.DecodeError, UnicodeDecodeError) as error:
        raise ValueError(f"the list of classes is corrupt: {error}") from error
