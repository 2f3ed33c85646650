"""The caches of compiled kernels. A cache that cannot be written or read costs only the compilation's time.

Numba caches compiled code next to the sources or in the user's home directory. If neither is writable, as in
a container whose user owns no files, the cache goes to a private folder in the system's temporary directory.
"""

import glob
import hashlib
import os
import pickle
import tempfile
import zlib
from collections.abc import Callable
from contextlib import suppress
from pathlib import Path
from typing import Any

import numba
from numba.core.caching import FunctionCache, IndexDataCacheFile, NullCache

from semraft.ops.kernels.cache_stamps import digest_imports
from semraft.storage.paths import user_path
from semraft.system.files import own_temporary_folder
from semraft.system.notices import warn

CHECKSUM_BYTES = 4
TRITON_KERNEL_BYTES = 1 << 20
"""The free space that Triton's cache must have. A full disk or quota still allows an empty file."""
_reported: set[str] = set()
"""The kinds of failure that this process has reported. The kernels lie in several folders, and fail alike."""


class KeyedCacheFile(IndexDataCacheFile):
    """Names each file of code after its source, signature and processor, and verifies it with a checksum.

    Numba only numbers the files, and writes the index first. After a failed write, the new index would
    name the code of an earlier source. Two processes that save at once can also take the same number.
    """

    def save(self, key: Any, data: Any) -> None:
        kernel = self._index_name.removesuffix(".nbi")
        source = f"{kernel}.{_digest((self._source_stamp, self._version))}"
        self._data_name_pattern = f"{source}.{_digest(key)}.{{number:d}}.nbc"
        for file in Path(self._cache_path).glob(f"{glob.escape(kernel)}.*.nbc"):
            if not file.name.startswith(source):
                with suppress(OSError):  # An outdated file only takes up space.
                    file.unlink()
        super().save(key, data)  # type: ignore[no-untyped-call]

    def _load_index(self) -> Any:
        try:
            return super()._load_index()  # type: ignore[no-untyped-call]
        except Exception as error:  # Unpickling a corrupt file may raise anything.
            _report_unreadable(self._cache_path, error)
            return {}  # Saving then replaces the file.

    def _dump(self, content: Any) -> bytes:
        pickled: bytes = super()._dump(content)  # type: ignore[no-untyped-call]
        return pickled + _checksum(pickled)  # pickle ignores what follows its data.

    def _load_data(self, name: str) -> Any:
        """Load a file of code. Corrupt machine code would crash the process, or compute wrong values."""
        stored = Path(self._cache_path, name).read_bytes()
        if stored[-CHECKSUM_BYTES:] != _checksum(stored[:-CHECKSUM_BYTES]):
            raise pickle.UnpicklingError(f"{name} has a wrong checksum")
        return pickle.loads(stored)


class KernelCache(FunctionCache):
    """The cache of one kernel, which also depends on the imported modules, and never raises an error."""

    def __init__(self, func: Callable[..., Any]) -> None:
        super().__init__(func)  # type: ignore[no-untyped-call]
        # Numba has no public way to name further sources.
        stamp = self._impl.locator.get_source_stamp(), digest_imports(func.__module__)
        self._cache_file = KeyedCacheFile(self.cache_path, self._impl.filename_base, stamp)  # type: ignore[no-untyped-call]

    def load_overload(self, sig: Any, target_context: Any) -> Any:
        try:
            return super().load_overload(sig, target_context)  # type: ignore[no-untyped-call]
        except Exception as error:  # Unpickling a corrupt file may raise anything.
            _report_unreadable(self.cache_path, error)
            return None

    def save_overload(self, sig: Any, data: Any) -> None:
        try:
            super().save_overload(sig, data)  # type: ignore[no-untyped-call]
        except OSError as error:
            _report_unwritable(self.cache_path, error.strerror or str(error))


def open_cache(func: Callable[..., Any]) -> KernelCache | NullCache:
    """Return the cache of a kernel, or one that stores nothing if Numba finds no writable folder."""
    try:
        return KernelCache(func)
    except RuntimeError:
        _report_unwritable(str(Path(func.__code__.co_filename).parent), "no cache folder is writable")
        return NullCache()


def _digest(value: object) -> str:
    return hashlib.sha256(repr(value).encode()).hexdigest()[:10]


def _checksum(content: bytes) -> bytes:
    return zlib.crc32(content).to_bytes(CHECKSUM_BYTES)


def _report_unreadable(folder: str, error: Exception) -> None:
    reason = error.strerror if isinstance(error, OSError) else "a file is corrupt"
    _warn_once("read", f"cannot read the compiled kernels in {folder} ({reason}), so they are compiled again")


def _report_unwritable(folder: str, reason: str) -> None:
    _warn_once(
        "write",
        f"cannot store the compiled kernels in {folder} ({reason}), so every process compiles them again: "
        "set NUMBA_CACHE_DIR to a writable folder with free space",
    )


def _warn_once(kind: str, text: str) -> None:
    if kind not in _reported:
        _reported.add(kind)
        warn(text)


def require_cache() -> None:
    """If Numba has no writable cache, give it and all child processes a temporary NUMBA_CACHE_DIR."""
    try:
        numba.njit(cache=True)(lambda: None)  # Numba looks for a cache folder here, but compiles nothing.
    except RuntimeError:
        with suppress(OSError):  # Without a temporary folder either, `open_cache` reports the failure.
            folder = own_temporary_folder()
            os.environ["NUMBA_CACHE_DIR"] = str(folder)
            numba.config.reload_config()  # type: ignore[no-untyped-call]
            warn(
                f"neither semraft's folder nor the home directory is writable, so compiled kernels are "
                f"cached in {folder}. Set NUMBA_CACHE_DIR to a permanent folder to avoid recompiling them."
            )


def require_triton_cache() -> None:
    """Set TRITON_CACHE_DIR to a temporary folder if Triton's cache is read-only or full."""
    home = os.environ.get("TRITON_HOME") or user_path("~")
    cache = Path(os.environ.get("TRITON_CACHE_DIR") or Path(home, ".triton", "cache"))
    try:
        cache.mkdir(parents=True, exist_ok=True)
        with tempfile.TemporaryFile(dir=cache) as probe:
            probe.write(os.urandom(TRITON_KERNEL_BYTES))  # A file system may compress zeros.
    except OSError as error:
        os.environ["TRITON_CACHE_DIR"] = folder = str(own_temporary_folder() / "triton")
        warn(
            f"{cache} cannot be written ({error.strerror}): GPU kernels are cached in {folder}; set "
            "TRITON_CACHE_DIR to keep them in a permanent folder"
        )
