"""The size and the EXIF data in the header of a JPEG file.

All other segments are skipped unread, so that faulty metadata cannot make intact pixels unreadable.

Source: ITU-T T.81, annex B.
"""

import re
from pathlib import Path
from typing import NamedTuple

from semraft.sample import DamagedFile

SIGNATURE = b"\xff\xd8"
_MARKER = re.compile(rb"\xff([^\x00\x01\xd0-\xd9\xff])")
"""A marker that starts a segment. Decoders skip any other bytes between segments."""
_START_OF_FRAME = frozenset(range(0xC0, 0xD0)) - {0xC4, 0xC8, 0xCC}
_START_OF_SCAN = 0xDA
_END_OF_IMAGE = b"\xff\xd9"
_APP1 = 0xE1


class JpegHeader(NamedTuple):
    """The stored height and width of an image, and its EXIF data, which may be empty."""

    size: tuple[int, int]
    exif: bytes
    scan_start: int


def parse_header(path: Path, data: bytes) -> JpegHeader:
    """Parse the segments before the first scan, or raise DamagedFile if they end early or give no size."""
    size = None
    exif = b""
    at = len(SIGNATURE)
    while marker := _MARKER.search(data, at):
        kind = marker[1][0]
        if kind == _START_OF_SCAN:
            break
        start = marker.end() + 2
        at = max(start, marker.end() + int.from_bytes(data[marker.end() : start]))
        body = data[start:at]
        if kind in _START_OF_FRAME and size is None:
            size = int.from_bytes(body[1:3]), int.from_bytes(body[3:5])
        elif kind == _APP1 and body.startswith(b"Exif\0\0") and not exif:
            exif = body
    if marker is None or size is None:
        raise DamagedFile(path, "cannot be decoded, because its JPEG header is truncated or corrupt")
    return JpegHeader(size, exif, marker.end())


def is_truncated(path: Path, data: bytes) -> bool:
    """Return whether the scans have no end. Any bytes may follow that end, such as a phone's short video."""
    return data.rfind(_END_OF_IMAGE, parse_header(path, data).scan_start) < 0
