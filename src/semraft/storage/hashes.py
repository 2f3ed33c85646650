"""Hashes of the contents of files, and of names."""

import hashlib
from collections.abc import Iterable
from pathlib import Path

_DIGESTED = "sha256:"


def file_sha256(path: Path) -> str:
    """Compute the SHA-256 digest of a file, in hexadecimal digits."""
    with open(path, "rb") as file:
        return hashlib.file_digest(file, "sha256").hexdigest()


def hash_file(path: Path) -> bytes:
    """Return the SHA-256 of a file, or nothing if it cannot be read."""
    try:
        return bytes.fromhex(file_sha256(path))
    except OSError:
        return b""


def digest_files(paths: Iterable[Path]) -> str:
    """Return a hash of the contents of files. A file that cannot be read counts as empty."""
    return join_hashes(map(hash_file, paths))


def join_hashes(hashes: Iterable[bytes]) -> str:
    """Return the result of `digest_files` for files whose `hash_file` is known."""
    return hashlib.sha256(b"".join(file_hash + b"/" for file_hash in hashes)).hexdigest()[:16]


def digest_name(name: str) -> str:
    """Return a text by which a name can be recognized without being revealed. A digest stays as it is."""
    if name.startswith(_DIGESTED):
        return name
    return _DIGESTED + hashlib.sha256(name.encode(errors="surrogatepass")).hexdigest()[:16]
