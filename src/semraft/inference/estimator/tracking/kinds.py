"""The typical size and speed of each class of objects."""

from functools import lru_cache
from typing import NamedTuple

from semraft.data.labels.synonyms import common_class
from semraft.ops.classes import CLASSES


class Kind(NamedTuple):
    """The typical size of a class, the relative standard deviation of its height, and its typical speed."""

    height_m: float
    spread: float
    length_m: float
    speed_m_s: float
    max_aspect: float = 5.0
    """An outline that is wider than this multiple of its height shows only a part of the height."""

    @property
    def is_vehicle(self) -> bool:
        """Whether the class keeps up with the traffic."""
        return self.speed_m_s >= KINDS["car"].speed_m_s


KINDS = {
    "car": Kind(1.5, 0.1, 4.0, 10.0, max_aspect=3.3),
    "van": Kind(2.1, 0.17, 4.8, 10.0),
    "large_vehicle": Kind(3.0, 0.3, 8.0, 10.0),
    "person": Kind(1.7, 0.1, 0.5, 1.5),
    "two_wheeler": Kind(1.15, 0.2, 1.7, 6.0),
}
UNKNOWN = Kind(1.6, 0.3, 3.0, 10.0)
UNKNOWN_SLENDER = Kind(1.6, 0.3, 0.5, 1.5)


@lru_cache(maxsize=1024)
def kind_of(name: str, is_slender: bool) -> Kind:
    """Return the kind of a class, or of an object's shape if the class is unknown."""
    if name.lower() in KINDS:
        return KINDS[name.lower()]
    common = {entry.id: entry.name for entry in CLASSES}.get(common_class(name), "")
    return KINDS.get(common, UNKNOWN_SLENDER if is_slender else UNKNOWN)
