"""The record of a packed pair's original files."""

import dis
import sys
from collections.abc import Iterable, Iterator
from typing import Any, NamedTuple

_UNPACK_THREE = bytes([dis.opmap["UNPACK_SEQUENCE"], 3])


class _Items(NamedTuple):
    sizes: dict[str, int]
    image1_sha256: str


class Origin(_Items):
    """The information that identifies the original files of a pair.

    It is a tuple of `sizes` and `image1_sha256`. As in `os.stat_result`, further fields are read by name.

    Attributes:
        sizes: The size in bytes of the file of each role.
        image1_sha256: The digest of the first frame's file.
        checksums: The checksum of each file of ground truth by its role. Packs before 0.9.0 have none.
    """

    checksums: dict[str, str] | None = None

    def __new__(
        cls, sizes: dict[str, int], image1_sha256: str, checksums: dict[str, str] | None = None
    ) -> "Origin":
        """Create the tuple, and keep the checksums beside it."""
        origin = super().__new__(cls, sizes, image1_sha256)
        origin.checksums = checksums
        return origin

    def __iter__(self) -> Iterator[Any]:
        yield from super().__iter__()
        # Release 0.9.0 had the checksums as a third item. Only the caller's instruction shows whether a
        # program assigns to three names or, as with all other releases, to two.
        caller = sys._getframe(1)
        if caller.f_code.co_code.startswith(_UNPACK_THREE, caller.f_lasti):
            yield self.checksums

    def __getitem__(self, index: Any) -> Any:
        return self.checksums if index == 2 else super().__getitem__(index)

    @classmethod
    def _make(cls, values: Iterable[Any]) -> "Origin":  # type: ignore[override]
        return cls(*values)

    def _asdict(self) -> dict[str, Any]:
        return super()._asdict() | {"checksums": self.checksums}

    def _replace(self, **changes: Any) -> "Origin":
        return type(self)(**self._asdict() | changes)
