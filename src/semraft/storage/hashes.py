"""Hashes of the contents of files."""

import hashlib
from collections.abc import Iterable
from pathlib import Path

from semraft.storage.records import file_sha256


def hash_file(path: Path) -> bytes:
    """Return the SHA-256 of a file, or nothing if it cannot be read."""
    try:
        return bytes.fromhex(file_sha256(path))
    except OSError:
        return b""


def digest_files(paths: Iterable[Path]) -> str:
    """Return a hash of the contents of files. A file that cannot be read counts as empty."""
    return hashlib.sha256(b"".join(hash_file(path) + b"/" for path in paths)).hexdigest()[:16]
