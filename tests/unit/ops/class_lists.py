"""Lists of classes in a short notation."""

from semraft.ops.class_lists import BLACK
from semraft.ops.classes import class_ids
from semraft.sample import NamedClass


def named(text):
    """Parse classes in the form NAME or NAME:COMMON."""
    parts = (word.split(":") for word in text.split())
    return tuple(NamedClass(name, BLACK, *class_ids(common)) for name, *common in parts)


def numbered(start, stop):
    return named(" ".join(map(str, range(start, stop))))
