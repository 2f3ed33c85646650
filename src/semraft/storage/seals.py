"""The seal by which a file shows that semraft has written it, and that nobody has changed it since.

A seal is a short text in a comment of the file's format, such as `semraft report checksum=0123456789abcdef`.
The checksum covers all other bytes. The seal thus survives every copy, and needs no second file.
"""

import hashlib
import io
import os
import re
from pathlib import Path
from typing import BinaryIO, Literal, NamedTuple

Kind = Literal["camera", "graph", "image", "list", "overlay", "report", "scores", "submission", "weights"]
"""What an output file holds. An output replaces only a file of its own kind."""

HEAD_BYTES = 2**25
"""A seal that does not end its file lies within this many bytes. A long MP4 file starts with its index."""
_TAIL_BYTES = 2**14
_DIGITS = 16
_SEAL = re.compile(rb"semraft ([a-z]+) ((?:[0-9a-f]+ )*)checksum=([0-9a-f]{%d})" % _DIGITS)
_COMMENTS = {".tex": "% {}\n", ".yaml": "# {}\n", ".yml": "# {}\n"}
"""The comments of the text formats, apart from HTML and Markdown."""


class Seal(NamedTuple):
    """A seal that was found in a file."""

    kind: str
    sources: list[str]
    """The digests of what the file was made from, if its writer compares them."""
    checksum: bytes
    position: int
    """The offset of the checksum in the file."""


def blank_seal(kind: Kind, *sources: str) -> str:
    """Return the text that a writer puts into a comment, and that `fill_seal` completes."""
    return " ".join(["semraft", kind, *sources, f"checksum={'0' * _DIGITS}"])


def fill_seal(file: BinaryIO) -> None:
    """Write the checksum into the blank seal of a complete file, which is open for reading and writing."""
    seal = _find_seal(file)
    assert seal is not None
    checksum = _compute_checksum(file, seal.position)
    file.seek(seal.position)
    file.write(checksum)


def seal_bytes(content: bytes) -> bytes:
    """Complete the blank seal in the content of a file."""
    file = io.BytesIO(content)
    fill_seal(file)
    return file.getvalue()


def seal_text(text: str, kind: Kind, suffix: str, *sources: str) -> str:
    """End a text with a seal. `suffix` selects the syntax of the comment."""
    comment = _COMMENTS.get(suffix.lower(), "\n<!-- {} -->\n").format(blank_seal(kind, *sources))
    return seal_bytes((text + comment).encode()).decode()


def seal_archive(content: bytes, kind: Kind, *sources: str) -> bytes:
    """Give a seal to a ZIP archive without a comment, such as a file of `torch.save`."""
    comment = blank_seal(kind, *sources).encode()
    # An archive ends with the length of its comment in two bytes, followed by the comment.
    return seal_bytes(content[:-2] + len(comment).to_bytes(2, "little") + comment)


def read_seal(path: Path) -> Seal | None:
    """Return the seal of a file, or None if it has none."""
    with path.open("rb") as file:
        return _find_seal(file)


def is_intact(path: Path, seal: Seal) -> bool:
    """Return whether a file still has the content for which its seal was made."""
    with path.open("rb") as file:
        return _compute_checksum(file, seal.position) == seal.checksum


def _find_seal(file: BinaryIO) -> Seal | None:
    for start in (max(file.seek(0, os.SEEK_END) - _TAIL_BYTES, 0), 0):
        file.seek(start)
        if match := _SEAL.search(file.read(HEAD_BYTES)):
            return Seal(match[1].decode(), match[2].decode().split(), match[3], start + match.start(3))
    return None


def _compute_checksum(file: BinaryIO, position: int) -> bytes:
    total = hashlib.sha256()
    file.seek(0)
    total.update(file.read(position))
    file.seek(position + _DIGITS)
    while block := file.read(2**20):
        total.update(block)
    return total.hexdigest()[:_DIGITS].encode()
