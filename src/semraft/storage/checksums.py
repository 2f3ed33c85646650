"""Fast checksums of the ground truth and of outputs, which reveal an edit that keeps a file's size."""

import math
import os
import re
import zlib
from collections.abc import Iterator
from pathlib import Path

FRAME_ROLES = ("image1", "image2")
"""The roles of a pair's files that are not ground truth."""
BLOCK_BYTES = 2**18
MAX_BLOCKS = 256
"""The number of blocks that are read of one file. They hold an uncompressed flow of 3840 x 2160 pixels."""
TEXT_SUFFIXES = (".csv", ".tsv", ".txt", ".json", ".yaml", ".yml", ".md", ".tex", ".html", ".htm", ".svg")


def file_checksum(path: Path) -> str:
    """Compute the CRC-32 of a file, or of evenly spaced blocks of a very large one, such as an archive.

    A cryptographic hash would take several times as long, and only accidental changes matter.
    """
    checksum = 0
    with open(path, "rb") as file:
        blocks = -(-file.seek(0, os.SEEK_END) // BLOCK_BYTES)
        count = min(blocks, MAX_BLOCKS)
        for number in range(count):
            file.seek(number * blocks // count * BLOCK_BYTES)
            checksum = zlib.crc32(file.read(BLOCK_BYTES), checksum)
    return f"{checksum:08x}"


def content_checksum(path: Path) -> str:
    """Compute the CRC-32 of all that `read_blocks` yields."""
    checksum = 0
    for block in read_blocks(path):
        checksum = zlib.crc32(block, checksum)
    return f"{checksum:08x}"


def is_cut_off(path: Path) -> bool:
    """Return whether a .flo, .npy or PNG file is empty, or ends before its format allows."""
    if path.suffix not in (".flo", ".npy", ".png"):
        return False
    with open(path, "rb") as file:
        head = file.read(256)
        size = file.seek(0, os.SEEK_END)
        if head.startswith(b"\x89PNG"):
            file.seek(max(size - 256, 0))
            return b"IEND" not in file.read()
    if head.startswith(b"PIEH"):
        return size < 12 + 8 * int.from_bytes(head[4:8], "little") * int.from_bytes(head[8:12], "little")
    if header := re.match(rb"(?s)\x93NUMPY.*?'descr': '\D*(\d+)'.*?'shape': \(([\d, ]*)\).*?\n", head):
        return size < header.end() + math.prod(map(int, [header[1], *re.findall(rb"\d+", header[2])]))
    return not head or head.startswith(b"\x93NUMPY")


def is_text(path: Path) -> bool:
    """Return whether a file is named like text, which an editor, a spreadsheet or git may save again."""
    return path.suffix.lower() in TEXT_SUFFIXES


def read_blocks(path: Path) -> Iterator[bytes]:
    """Yield the content of a file. Text loses its byte order mark, and its lines end as on Linux."""
    if is_text(path):
        with open(path, encoding="utf-8-sig", errors="surrogateescape") as text:
            while characters := text.read(BLOCK_BYTES):
                yield characters.encode(errors="surrogateescape")
    else:
        with open(path, "rb") as file:
            while block := file.read(BLOCK_BYTES):
                yield block
