"""Fast checksums of the ground truth's files, which reveal an edit that keeps a file's size."""

import os
import zlib
from pathlib import Path

FRAME_ROLES = ("image1", "image2")
"""The roles of a pair's files that are not ground truth."""
BLOCK_BYTES = 2**18
MAX_BLOCKS = 256
"""The number of blocks that are read of one file. They hold an uncompressed flow of 3840 x 2160 pixels."""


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
