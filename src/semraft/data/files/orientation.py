"""The EXIF orientation, which tells a viewer how to turn the stored pixels of a photograph.

Source: CIPA DC-008 (Exif), tag 274. The value 1 means upright, and 5 to 8 swap the height and the width.
"""

import struct
from collections.abc import Iterator
from contextlib import suppress

import numpy as np

from semraft.data.files.png import SIGNATURE

UPRIGHT = 1
_TAG = 274
_PREFIX = b"Exif\0\0"
_APP1 = 0xE1
_START_OF_SCAN = 0xDA
_ALONE = {0x00, 0x01, *range(0xD0, 0xD9)}
"""JPEG markers that have no segment."""


def orientation_of(data: bytes) -> int:
    """Return the orientation in the bytes of a JPEG, PNG or WebP file. Without a valid tag, it is 1."""
    tiff = _exif_block(data).removeprefix(_PREFIX)
    order = "<" if tiff.startswith(b"II") else ">"
    with suppress(struct.error):
        (start,) = struct.unpack_from(f"{order}I", tiff, 4)
        (count,) = struct.unpack_from(f"{order}H", tiff, start)
        for at in range(start + 2, start + 2 + 12 * count, 12):
            tag, kind = struct.unpack_from(f"{order}HH", tiff, at)
            if tag == _TAG:
                (value,) = struct.unpack_from(order + ("I" if kind == 4 else "H"), tiff, at + 8)
                return int(value) if 1 <= value <= 8 else UPRIGHT
    return UPRIGHT


def turn_upright(image: np.ndarray, orientation: int) -> np.ndarray:
    """Turn and mirror the stored pixels of an image as a viewer does."""
    if orientation in (2, 3, 7, 8):
        image = image[:, ::-1]
    if orientation in (3, 4, 6, 7):
        image = image[::-1]
    return np.ascontiguousarray(image.swapaxes(0, 1) if orientation > 4 else image)


def upright_size(stored: tuple[int, int], orientation: int) -> tuple[int, int]:
    """Return the height and width of an image after `turn_upright`."""
    return stored[::-1] if orientation > 4 else stored


def jpeg_segments(data: bytes) -> Iterator[tuple[int, bytes]]:
    """Yield the marker and the body of each JPEG segment that precedes the pixel data."""
    at = 2
    while 0 <= (at := data.find(b"\xff", at)) < len(data) - 3 and (marker := data[at + 1]) != _START_OF_SCAN:
        if marker == 0xFF or marker in _ALONE:
            at += 1
        else:
            end = at + 2 + int.from_bytes(data[at + 2 : at + 4])
            yield marker, data[at + 4 : end]
            at = end


def _exif_block(data: bytes) -> bytes:
    if data.startswith(b"\xff\xd8"):
        bodies = (body for marker, body in jpeg_segments(data) if marker == _APP1)
        return next((body for body in bodies if body.startswith(_PREFIX)), b"")
    is_png = data.startswith(SIGNATURE)
    if not is_png and data[8:12] != b"WEBP":
        return b""
    at = 8 if is_png else 12
    while at + 8 <= len(data):
        if is_png:
            length, kind = struct.unpack_from(">I4s", data, at)
        else:
            kind, length = struct.unpack_from("<4sI", data, at)
        if kind.upper() == b"EXIF":
            return data[at + 8 : at + 8 + length]
        at += 8 + length + (4 if is_png else length % 2)  # A checksum or padding follows the chunk.
    return b""
