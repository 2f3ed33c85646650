"""A PNG reader that verifies the checksum of each chunk and decodes only a window of the pixels.

OpenCV always decodes the whole image. This reader does not inflate the rows below the window. It unfilters
the rows above the window only if later rows depend on them, and never the columns to its right.

Source: W3C, Portable Network Graphics (PNG) Specification, third edition, 5 (chunks) and 9 (filters).
"""

import struct
import sys
from pathlib import Path
from typing import NamedTuple

import numpy as np
from isal import isal_zlib
from jaxtyping import UInt8, UInt16

from semraft.ops.kernels.compiled import exact_checked_kernel, exact_kernel
from semraft.sample import DamagedFile, Window
from semraft.storage.npz import MAX_INFLATED, InflateError, require_size

SIGNATURE = b"\x89PNG\r\n\x1a\n"
GREY, RGB, PALETTE, RGBA = 0, 2, 3, 6
"""The color types in a PNG header."""
_CHANNELS = {GREY: 1, RGB: 3, PALETTE: 1, RGBA: 4}
_NONE, _SUB, _UP, _AVERAGE, _PAETH = range(5)
"""The filter types, one of which is stored in the first byte of each row."""
_HEADER = struct.Struct(">IIBBBBB")
HEAD_BYTES = len(SIGNATURE) + 8 + _HEADER.size
"""The size of the signature, the first chunk's length and type, and the header."""

type Chunks = list[tuple[bytes, bytes]]
"""The type and the body of each chunk, from IHDR to IEND."""


class Header(NamedTuple):
    """The fields of an IHDR chunk, in their stored order."""

    width: int
    height: int
    depth: int
    """Number of bits per sample."""
    color_type: int
    compression: int
    filter_method: int
    interlace: int

    def __bytes__(self) -> bytes:
        return _HEADER.pack(*self)

    @property
    def size(self) -> tuple[int, int]:
        """The height and the width."""
        return self.height, self.width

    @property
    def kind(self) -> str:
        """A description of the format for messages, such as "an 8-bit RGB PNG"."""
        names = {GREY: "grayscale", RGB: "RGB", PALETTE: "palette", RGBA: "RGBA"}
        return (
            f"{'an' if self.depth == 8 else 'a'} {self.depth}-bit {names.get(self.color_type, 'other')} PNG"
        )


def split_png(path: Path, data: bytes) -> Chunks:
    """Split the bytes of a PNG file into chunks.

    Raises:
        DamagedFile: If the file is not a PNG file, is truncated, fails a checksum, has no header, or declares
            a size that is too large for semraft or for its data.
    """
    if not data.startswith(SIGNATURE):
        raise DamagedFile(path, f"starts with {data[:8]!r}, which is not a PNG signature")
    chunks: Chunks = []
    at = len(SIGNATURE)
    while not chunks or chunks[-1][0] != b"IEND":
        body_end = at + 8 + int.from_bytes(data[at : at + 4])
        if body_end + 4 > len(data):
            raise DamagedFile(path, f"is truncated: the PNG data is incomplete at {len(data)} bytes")
        if isal_zlib.crc32(data[at + 4 : body_end]) != int.from_bytes(data[body_end : body_end + 4]):
            raise DamagedFile(path, f"the PNG checksum is wrong in the chunk at byte {at}")
        chunks.append((data[at + 4 : at + 8], data[at + 8 : body_end]))
        at = body_end + 4
    if chunks[0][0] != b"IHDR" or len(chunks[0][1]) != _HEADER.size:
        raise DamagedFile(path, "the PNG data does not begin with a header")
    header = header_of(chunks)
    inflated_bits = 8 * MAX_INFLATED * (64 + sum(len(body) for kind, body in chunks if kind == b"IDAT"))
    bits_per_pixel = header.depth * _CHANNELS.get(header.color_type, 1)
    require_size(path, *header.size, inflated_bits // max(1, bits_per_pixel))
    return chunks


def join_png(chunks: Chunks) -> bytes:
    """Join chunks into the bytes of a PNG file."""
    parts = [SIGNATURE]
    for kind, body in chunks:
        parts += [struct.pack(">I", len(body)), kind, body, struct.pack(">I", isal_zlib.crc32(kind + body))]
    return b"".join(parts)


def header_of(chunks: Chunks) -> Header:
    """Parse the header from the first chunk."""
    return Header(*_HEADER.unpack(chunks[0][1]))


def palette_entries(chunks: Chunks) -> UInt8[np.ndarray, "256 C"]:
    """Return the RGB color of each palette index, followed by its alpha if the file has transparency."""
    bodies = dict(chunks)
    colors = np.frombuffer(bodies.get(b"PLTE", b"").ljust(768, b"\0"), np.uint8, 768).reshape(256, 3)
    if b"tRNS" not in bodies:
        return colors
    return np.column_stack([colors, np.frombuffer(bodies[b"tRNS"].ljust(256, b"\xff"), np.uint8, 256)])


def palette_length(chunks: Chunks) -> int:
    """Return the number of entries that a file's palette lists."""
    return len(dict(chunks).get(b"PLTE", b"")) // 3


def has_blank_palette(chunks: Chunks) -> bool:
    """Return whether a palette has several entries that are all alike, so that only its indices count."""
    count = palette_length(chunks)
    return count != 1 and len(np.unique(palette_entries(chunks)[:count], axis=0)) <= 1


def peek_header(data: bytes) -> Header | None:
    """Parse the header from the first `HEAD_BYTES` of a file, unverified. Any other format gives None."""
    if not data.startswith(SIGNATURE) or len(data) < HEAD_BYTES:
        return None
    return Header(*_HEADER.unpack(data[HEAD_BYTES - _HEADER.size : HEAD_BYTES]))


def read_header(path: Path) -> Header | None:
    """Read only the header of a file, or return None if it is not a PNG file."""
    with path.open("rb") as file:
        return peek_header(file.read(HEAD_BYTES))


def is_16_bit_rgb(path: Path) -> bool:
    """Return whether a file is a PNG image of the kind that can hold flow."""
    header = read_header(path)
    return header is not None and (header.depth, header.color_type) == (16, RGB)


def is_plain(header: Header) -> bool:
    """Return whether `stored_pixels` supports an image: it is not interlaced and has 8 or 16 bits."""
    ways = (header.compression, header.filter_method, header.interlace)
    known = header.depth in (8, 16) and header.color_type in _CHANNELS and ways == (0, 0, 0)
    return known and min(header.size) > 0


def stored_pixels(
    path: Path, chunks: Chunks, window: Window
) -> UInt8[np.ndarray, "h w c"] | UInt16[np.ndarray, "h w c"]:
    """Decode a window of the samples of a plain PNG image: gray values, palette indices, or RGB(A).

    Raises:
        DamagedFile: If the data is corrupt, ends above the window's last row, or uses an unknown filter.
        ValueError: If the window extends beyond the image.
    """
    header = header_of(chunks)
    pixel_bytes = _CHANNELS[header.color_type] * header.depth // 8
    bottom, right = window.top + window.height, window.left + window.width
    if bottom > header.height or right > header.width:
        raise ValueError(f"{path}: {window} extends beyond an image of {header.width}x{header.height}")
    row_bytes = 1 + header.width * pixel_bytes
    needed = bottom * row_bytes
    deflated = b"".join(body for kind, body in chunks if kind == b"IDAT")
    try:
        inflated = isal_zlib.decompressobj().decompress(deflated, min(needed, sys.maxsize))
    except InflateError as error:
        raise DamagedFile(path, f"cannot be decoded: {error}") from error
    if len(inflated) < needed:
        raise DamagedFile(path, f"the PNG data ends in row {len(inflated) // row_bytes} of {header.height}")
    rows = np.frombuffer(inflated, np.uint8, needed).reshape(bottom, row_bytes)
    first = window.top
    while first > 0 and rows[first, 0] > _SUB:  # This row's filter needs the row above.
        first -= 1
    if rows[first:, 0].max() > _PAETH:
        raise DamagedFile(path, f"cannot be decoded: a row has the unknown filter {rows[first:, 0].max()}")
    # Filters treat a missing neighbor as 0, so the samples get a leading row and column of zeros.
    samples = np.zeros((1 + bottom - first, (1 + right) * pixel_bytes), np.uint8)
    _unfilter(rows[first:], pixel_bytes, samples)
    pixels = samples.reshape(len(samples), 1 + right, pixel_bytes)
    pixels = np.ascontiguousarray(pixels[1 + window.top - first :, 1 + window.left :])
    return pixels if header.depth == 8 else pixels.view(">u2").astype(np.uint16)


@exact_kernel
def _unfilter(rows, pixel_bytes, samples):
    """Undo the row filters into `samples`, which has a leading row and a leading pixel of zeros."""
    ahead, end = np.uint64(pixel_bytes), np.uint64(samples.shape[1])  # Unsigned indices skip wraparound.
    for number in range(len(rows)):
        kind, stored, above, row = rows[number, 0], rows[number, 1:], samples[number], samples[number + 1]
        if kind == _NONE:
            for x in range(ahead, end):
                row[x] = stored[x - ahead]
        elif kind == _SUB:
            for x in range(ahead, end):
                row[x] = stored[x - ahead] + row[x - ahead]
        elif kind == _UP:
            for x in range(ahead, end):
                row[x] = stored[x - ahead] + above[x]
        elif kind == _AVERAGE:
            for x in range(ahead, end):
                row[x] = stored[x - ahead] + ((np.uint16(row[x - ahead]) + above[x]) >> 1)
        else:
            for x in range(ahead, end):
                row[x] = stored[x - ahead] + _paeth(row[x - ahead], above[x], above[x - ahead])


@exact_checked_kernel
def _paeth(left, above, corner):
    """Return the Paeth predictor: the neighbor closest to left + above - corner, the first on a tie."""
    # The choice is unpredictable, so 16-bit arithmetic without branches halves the time.
    a, b, c = np.int16(left), np.int16(above), np.int16(corner)
    to_a, to_b = np.int16(b - c), np.int16(a - c)
    to_c = abs(np.int16(to_a + to_b))
    to_a, to_b = abs(to_a), abs(to_b)
    nearest = b if to_b <= to_c else c
    return np.uint8(a if (to_a <= to_b) & (to_a <= to_c) else nearest)
