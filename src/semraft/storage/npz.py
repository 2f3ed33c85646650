"""Readers for .npz and .npy files that check each array's dtype and size before decompressing it.

They do not use `numpy.load`, and they reject object arrays from the header. They raise `DamagedFile` for an
invalid archive, and for an array that is missing, corrupt, too large or of the wrong layout.
"""

import io
import math
import struct
import zipfile
import zlib
from collections.abc import Callable, Iterator, Mapping, Sequence
from contextlib import contextmanager
from pathlib import Path
from typing import IO, Any, cast

import numpy as np
from isal import isal_zlib

from semraft.storage.records import DamagedFile, read_bytes

MAX_PIXELS = 2**26
"""Maximum size of an image in any file: 67 million pixels, twice as many as 8K. Larger images are rejected
from their header, before any memory is allocated."""
MAX_SIDE_PX = 32766
"""The longest side that OpenCV can warp."""
MAX_TEXT_BYTES = 4096
"""Maximum size of a string in an array."""
MAX_INFLATED = 1032
"""The maximum compression ratio of a deflate stream, as documented by zlib."""

type Layout = tuple[str, str]
"""An array's dtype (a prefix of `numpy.dtype.name`) and shape, such as ("float16", "H W 2"). A letter must
have the same value in all arrays of a file."""
ANY_SHAPE = "..."
"""A placeholder for the dimensions that accepts any shape, for callers that check the shape themselves."""
InflateError = cast("type[Exception]", isal_zlib.IsalError)
"""The exception that isal raises for corrupt data. The cast corrects isal's type annotation."""
_LOCAL_HEADER = struct.Struct("<26xHH")
"""The start of a member of a zip file. It ends with the lengths of the two fields that precede the data."""


def require_size(path: Path, height: int, width: int, most: int = MAX_PIXELS) -> None:
    """Raise `DamagedFile` if an image is empty, exceeds the limits, or has more than `most` pixels."""
    if min(height, width) < 1 or height * width > MAX_PIXELS or max(height, width) > MAX_SIDE_PX:
        limits = f"an image must have 1 to {MAX_PIXELS:,} pixels, and at most {MAX_SIDE_PX:,} px per side"
        raise DamagedFile(path, f"declares {width}x{height} (width x height): {limits}")
    if height * width > most:
        raise DamagedFile(path, f"is too short for its declared size of {width}x{height} (width x height)")


def npz_keys(path: Path) -> list[str]:
    """Return the names of the arrays in a .npz file."""
    with _readable(path), zipfile.ZipFile(io.BytesIO(read_bytes(path))) as archive:
        return [name.removesuffix(".npy") for name in archive.namelist()]


def read_npz(path: Path, layout: Mapping[str, Layout], may_lack: Sequence[str] = ()) -> dict[str, Any]:
    """Read and validate only the arrays that `layout` names. The arrays in `may_lack` are optional."""
    sizes: dict[str, int] = {}
    arrays: dict[str, Any] = {}
    with _readable(path), zipfile.ZipFile(io.BytesIO(content := read_bytes(path))) as archive:
        names = {name.removesuffix(".npy") for name in archive.namelist()}
        if absent := layout.keys() - names - set(may_lack):
            raise DamagedFile(path, f"has the arrays {sorted(names)}, but lacks {sorted(absent)}")
        for name in [name for name in layout if name in names]:
            entry = archive.getinfo(f"{name}.npy")
            if entry.compress_type not in (zipfile.ZIP_STORED, zipfile.ZIP_DEFLATED):
                raise DamagedFile(path, f"{name} is compressed in a way that numpy does not use")
            with archive.open(entry) as member:
                view = _read_header(path, name, member, entry.file_size, layout[name], sizes)
            arrays[name] = view(_extract(content, entry))
    return arrays


def read_npy(path: Path) -> np.ndarray:
    """Read the array in a .npy file, which may have any shape."""
    content = read_bytes(path)
    with _readable(path):
        view = _read_header(path, "the array", io.BytesIO(content), len(content), ("", ANY_SHAPE), {})
        return view(content)


def _extract(archive: bytes, entry: zipfile.ZipInfo) -> bytes:
    """Return a member whose header zipfile has accepted. isal inflates it twice as fast as zipfile would."""
    start = entry.header_offset + _LOCAL_HEADER.size
    start += sum(_LOCAL_HEADER.unpack_from(archive, entry.header_offset))
    content = archive[start : start + entry.compress_size]
    if entry.compress_type == zipfile.ZIP_DEFLATED:
        content = isal_zlib.decompressobj(-zlib.MAX_WBITS).decompress(content, entry.file_size)
    if len(content) != entry.file_size or isal_zlib.crc32(content) != entry.CRC:
        raise zipfile.BadZipFile(f"{entry.filename} is truncated or has a wrong checksum")
    return content


@contextmanager
def _readable(path: Path) -> Iterator[None]:
    """Convert the errors that NumPy, zipfile and zlib raise on corrupt content to `DamagedFile`."""
    try:
        yield
    except DamagedFile, MemoryError:
        raise
    except Exception as error:  # The errors of their parsers share no base class.
        if isinstance(error, OSError) and error.filename is not None:
            raise  # The file cannot be opened, so its content may still be valid.
        raise DamagedFile(path, f"its arrays can't be read: {error}") from error


def _read_header(
    path: Path,
    name: str,
    member: IO[bytes] | io.BufferedIOBase,
    size: int,
    layout: Layout,
    sizes: dict[str, int],
) -> Callable[[bytes], np.ndarray]:
    """Check the header of a .npy file of `size` bytes, and return a function from its bytes to the array.

    `sizes` records the values of the layout's letters.
    """
    version = np.lib.format.read_magic(member)
    readers = {(1, 0): np.lib.format.read_array_header_1_0, (2, 0): np.lib.format.read_array_header_2_0}
    shape, is_fortran, dtype = readers[version](member)
    kind, dimensions = layout
    expected = [str(length) for length in shape] if dimensions == ANY_SHAPE else dimensions.split()
    fits = dtype.name.startswith(kind) and len(shape) == len(expected) and min(shape, default=1) >= 1
    fits = fits and not dtype.hasobject
    for word, length in zip(expected, shape, strict=False) if fits else ():
        fits = fits and length == (int(word) if word.isdigit() else sizes.setdefault(word, length))
    if not fits:
        actual_type = f"{dtype}{shape}" if dtype.kind != "O" else "objects"
        expected_shape = " ".join(str(sizes.get(word, word)) for word in expected)
        raise DamagedFile(
            path, f"{name} is {actual_type}, expected {kind or 'numbers'} of shape ({expected_shape})"
        )
    count = math.prod(shape)
    if count > 3 * MAX_PIXELS:
        raise DamagedFile(
            path, f"{name} declares the shape {shape}, but the limit is {3 * MAX_PIXELS:,} values"
        )
    if dtype.itemsize > (MAX_TEXT_BYTES if dtype.kind == "U" else 8):
        raise DamagedFile(path, f"{name} has values of {dtype.itemsize} bytes each")
    if size != member.tell() + count * dtype.itemsize:
        raise DamagedFile(path, f"{name} is longer or shorter than its header declares")
    start = member.tell()
    return lambda content: np.ndarray(shape, dtype, content, start, order="F" if is_fortran else "C")
