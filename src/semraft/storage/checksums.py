"""Fast checksums of the ground truth and of outputs, which reveal an edit that keeps a file's size."""

import json
import math
import os
import re
import zlib
from collections.abc import Iterator
from pathlib import Path
from typing import BinaryIO

from semraft.storage.table_rows import DELIMITERS, SPACES, split_cells

FRAME_ROLES = ("image1", "image2")
"""The roles of a pair's files that are not ground truth."""
BLOCK_BYTES = 2**18
MAX_BLOCKS = 256
"""The number of blocks that are read of one file. They hold an uncompressed flow of 3840 x 2160 pixels."""
SIZED_SUFFIXES = (
    ".flo",
    ".flo5",
    ".pfm",
    ".npy",
    ".npz",
    ".pt",
    ".png",
    ".jpg",
    ".jpeg",
    ".mp4",
    ".webm",
    ".html",
)
"""The formats, other than JSON and tables, in which a file's content shows where it must end."""
END_MARKS = {b"\x89PNG": b"IEND", b"PK\x03\x04": b"PK\x05\x06", b"<!DOCTYPE html>": b"</html>"}
"""What lies near the end of a PNG file, an archive and a page, by their first bytes."""
SIGNATURES = (*END_MARKS, b"\xff\xd8", b"PIEH", b"\x93NUMPY", b"\x89HDF\r\n\x1a\n")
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


def is_truncated(path: Path) -> bool:
    """Return whether a file ends before its format allows. A text may lack its last line break."""
    if path.suffix in (".json", ".inputs"):
        content = path.read_bytes()
        is_closed = 0 < content.count(b"{") <= content.count(b"}")  # A typo is not a cut.
        return not (is_closed or _is_json(content))
    if path.suffix in (".jsonl", ".csv", ".txt"):
        return _ends_within_a_line(path)
    if path.suffix.lower() not in SIZED_SUFFIXES:
        return False
    with open(path, "rb") as file:
        head = file.read(256)
        size = file.seek(0, os.SEEK_END)
        for start, end in END_MARKS.items():
            if head.startswith(start):
                file.seek(max(size - 256, 0))
                return end not in file.read()
        if head.startswith(b"\xff\xd8"):
            return _lacks_end_of_jpeg(file)
        if head[4:8] == b"ftyp":
            return _lacks_end_of_mp4(file, size)
    return size < _declared_size(head)


def is_whole(path: Path) -> bool:
    """Return whether a file exists and is not truncated."""
    return path.is_file() and not is_truncated(path)


def ends_within_a_record(path: Path) -> bool:
    """Follow the records of a TensorBoard file, each of which has its length and two checksums."""
    size = path.stat().st_size
    at = 0
    with open(path, "rb") as file:
        while at < size:
            file.seek(at)
            at += 16 + int.from_bytes(file.read(8), "little")
    return at > size


def _is_json(content: bytes) -> bool:
    try:
        json.loads(content)
    except ValueError, RecursionError:
        return False
    return True


def _ends_within_a_line(path: Path) -> bool:
    """Return whether a last line without a line break is no JSON, or has fewer cells than the one above."""
    with open(path, "rb") as file:
        file.seek(max(file.seek(0, os.SEEK_END) - BLOCK_BYTES, 0))
        *above, last = file.read().split(b"\n")
    if path.suffix == ".jsonl":
        return bool(last.strip()) and not _is_json(last)
    if not above:
        return path.suffix == ".csv"  # Its header is incomplete, or has no rows.
    previous, final = (line.decode(errors="replace").strip("\r\0") for line in (above[-1], last))
    delimiter = max(
        DELIMITERS + SPACES * (path.suffix == ".txt"), key=lambda mark: len(split_cells(previous, mark))
    )
    return bool(final) and len(split_cells(final, delimiter)) < len(split_cells(previous, delimiter))


def _declared_size(head: bytes) -> int:
    """Return the size of a file according to its first bytes."""
    if any(signature.startswith(head) for signature in SIGNATURES):
        return len(head) + 1
    if head.startswith(b"\x89HDF\r\n\x1a\n"):
        at = 40 + 4 * head[8] if head[8] < 2 else 28  # The version of the superblock moves its fields.
        return max(int.from_bytes(head[at : at + 8], "little"), at + 8)
    if head.startswith(b"PIEH"):
        return 12 + 8 * int.from_bytes(head[4:8], "little") * int.from_bytes(head[8:12], "little")
    if header := re.match(
        rb"(?s)\x93NUMPY.*?'descr': '[<>|][biufc](\d+)'.*?'shape': \(([\d, ]*)\).*?\n", head
    ):
        return header.end() + math.prod(map(int, [header[1], *re.findall(rb"\d+", header[2])]))
    if head.startswith(b"\x93NUMPY"):
        return 128
    if header := re.match(rb"P([Ff])\s+(\d+)\s+(\d+)\s+\S+\s", head):
        return header.end() + (12 if header[1] == b"F" else 4) * int(header[2]) * int(header[3])
    # The length of a WebM file's segment is all ones if it was written as a stream.
    if header := re.match(rb"(?s)\x1aE\xdf\xa3.*?\x18S\x80g\x01(?!\xff)(.{7})", head):
        return header.end() + int.from_bytes(header[1])
    return 1


def _lacks_end_of_jpeg(file: BinaryIO) -> bool:
    file.seek(-2, os.SEEK_END)
    if file.read() == b"\xff\xd9":
        return False
    # A phone appends a video, and a thumbnail has an end of its own. So search all after the headers.
    file.seek(2)
    while len(segment := file.read(4)) == 4 and segment[1] != 0xDA:
        file.seek(max(int.from_bytes(segment[2:]) - 2, 0), os.SEEK_CUR)
    return b"\xff\xd9" not in file.read()


def _lacks_end_of_mp4(file: BinaryIO, size: int) -> bool:
    """Follow the boxes of an MP4 file, each of which begins with its length and its name."""
    missing = {b"moov", b"mdat"}
    at = 0
    while at < size:
        file.seek(at)
        box = file.read(16)
        if not missing and box[4:8] not in (b"moof", b"mdat"):  # A camera may append data of any kind.
            break
        length = int.from_bytes(box[:4])
        at += max(int.from_bytes(box[8:]), 16) if length == 1 else length or size - at
        missing.discard(box[4:8])
    return bool(missing) or at > size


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
