"""Names for cached kernels that two processes cannot confuse."""

import hashlib
from typing import Any

from numba.core.caching import IndexDataCacheFile


class KeyedCacheFile(IndexDataCacheFile):
    """Names each file of code after its signature and its processor.

    Numba only numbers the files, without a lock. Two processes that save at once can take the same number,
    and one of them then keeps loading the other's code.
    """

    def save(self, key: Any, data: Any) -> None:
        signature, processor, *_ = key
        digest = hashlib.sha256(repr((signature, processor)).encode()).hexdigest()[:10]
        self._data_name_pattern = f"{self._index_name.removesuffix('.nbi')}.{digest}.{{number:d}}.nbc"
        super().save(key, data)  # type: ignore[no-untyped-call]
