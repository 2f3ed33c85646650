"""The record of a packed pair's original files."""

from typing import Any, NamedTuple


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
    ) -> Origin:
        """Create the tuple, and keep the checksums beside it."""
        origin = super().__new__(cls, sizes, image1_sha256)
        origin.checksums = checksums
        return origin

    def _replace(self, **changes: Any) -> Origin:
        values: dict[str, Any] = self._asdict() | {"checksums": self.checksums} | changes
        return type(self)(**values)
