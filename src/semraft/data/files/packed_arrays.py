"""The file format of a pack: the arrays of a frame or a pair, in bands of rows that are read separately.

A JSON header lists the arrays and their positions. Each band is compressed separately and has a checksum.
Multi-byte numbers, and the two components of flow, are stored as one plane per byte, which compresses them to
a third of their size.
"""

import json
import zlib
from collections.abc import Collection, Mapping
from math import prod
from pathlib import Path
from typing import Any, Literal, NotRequired, TypedDict

import cv2
import numpy as np
from isal import isal_zlib
from jaxtyping import Shaped

from semraft.data.checks.sample_checks import LAYOUTS
from semraft.data.files.pictures import decode_image
from semraft.sample import OPTIONAL_FIELDS, Window
from semraft.storage.npz import InflateError, require_size
from semraft.storage.records import Count, DamagedFile, parse_json, validate_schema

LARGEST_FILE = 2**30
"""Maximum size in bytes of an image file inside a pack."""
OF_A_FRAME = ("image", "labels", "instances", "class_ids")
"""The fields that are stored per frame. A frame's `labels` are `labels1` or `labels2` of a pair."""
_KINDS = {name: LAYOUTS[name] for name in ("flow", "valid", *OPTIONAL_FIELDS)}
_KINDS |= {name: LAYOUTS.get(f"{name}1", LAYOUTS["labels1"]) for name in OF_A_FRAME}
"""The dtype and the number of channels of each packed array, by name."""


class StoredArray(TypedDict):
    """The header entry of one array."""

    stored: Literal["file", "bool", "uint8", "uint16", "int32", "float16", "float32"]
    dtype: NotRequired[str]
    channels: NotRequired[list[int]]
    bodies: list[Count]


class Header(TypedDict):
    """The header of a packed file."""

    frame: tuple[int, int]
    arrays: dict[str, StoredArray]


type Array = Shaped[np.ndarray, "H W *channels"]
type Stored = Array | bytes
"""An array, or an encoded image file that is stored in its place."""

_MAGIC = b"semraft pack 1\n"
_BAND_ROWS = 32
_LEVEL = 3
_IMAGE_LEVEL = 0
"""Images are not compressed: this would save 20 to 40 % and make reading twenty times slower."""


def to_bytes(frame: tuple[int, int], arrays: Mapping[str, Stored]) -> bytes:
    """Serialize arrays of the same height and width as a packed file."""
    entries: dict[str, Any] = {}
    bodies: list[bytes] = []
    for name, array in arrays.items():
        level = _IMAGE_LEVEL if name == "image" else _LEVEL
        if isinstance(array, bytes):
            bands = [zlib.compress(array, level)]
            entries[name] = {"stored": "file"}
        else:
            small = _smallest(array)
            bands = [
                zlib.compress(_planes(small[row : row + _BAND_ROWS]), level)
                for row in range(0, frame[0], _BAND_ROWS)
            ]
            kinds = {"stored": small.dtype.name, "dtype": array.dtype.name}
            entries[name] = {**kinds, "channels": array.shape[2:]}
        entries[name]["bodies"] = [len(band) for band in bands]
        bodies.extend(bands)
    text = json.dumps({"frame": frame, "arrays": entries}).encode()
    lengths = len(text).to_bytes(4) + zlib.crc32(text).to_bytes(4)
    return b"".join([_MAGIC, lengths, text, *bodies])


class PackedFile:
    """A packed file, from which any window of its arrays can be read."""

    def __init__(self, path: Path) -> None:
        """Read the header. This and `read` raise DamagedFile for a corrupt or foreign file."""
        self.path = path
        with path.open("rb") as file:
            start = file.read(len(_MAGIC) + 8)
            text = file.read(int.from_bytes(start[-8:-4]))
        if not start.startswith(_MAGIC) or zlib.crc32(text) != int.from_bytes(start[-4:]):
            raise DamagedFile(path, "is not a packed file, or its header is corrupt")
        header = validate_schema(path, parse_json(path, text), Header)
        self._first_body = len(start) + len(text)
        self.frame: tuple[int, int] = (header["frame"][0], header["frame"][1])
        require_size(path, *self.frame)
        self._arrays = header["arrays"]
        for name, entry in self._arrays.items():
            kind, is_file = _KINDS.get(name), entry["stored"] == "file" and name == "image"
            if kind is None or len(entry["bodies"]) != (1 if is_file else -(-self.frame[0] // _BAND_ROWS)):
                raise DamagedFile(path, f"its header has no valid entry for {name}")
            stored_kind = (entry.get("dtype"), *entry.get("channels", ["?"]))
            if not is_file and stored_kind != kind:
                raise DamagedFile(path, f"{name} is {stored_kind}, expected {kind}")

    def read(self, window: Window, unread: Collection[str] = ()) -> dict[str, Array]:
        """Read a window of every array except `unread`, with its values and dtype from before packing."""
        arrays: dict[str, Array] = {}
        offset = self._first_body
        with self.path.open("rb") as file:
            for name, entry in self._arrays.items():
                as_file, lengths = entry["stored"] == "file", entry["bodies"]
                if name in unread:
                    offset += sum(lengths)
                    continue
                first, last = window.top // _BAND_ROWS, -(-(window.top + window.height) // _BAND_ROWS)
                bands = slice(0, 1) if as_file else slice(first, last)
                file.seek(offset + sum(lengths[: bands.start]))
                bodies = [file.read(length) for length in lengths[bands]]
                try:
                    if as_file:
                        data = _inflated(bodies[0], LARGEST_FILE)
                        arrays[name] = decode_image(self.path, data, lambda size: window)
                    else:
                        arrays[name] = _join(bodies, first * _BAND_ROWS, entry, self.frame, window)
                except (InflateError, ValueError) as error:
                    raise DamagedFile(self.path, f"the packed {name} is corrupt: {error}") from error
                offset += sum(lengths)
        return arrays


def _join(bands: list[bytes], top: int, entry: StoredArray, frame: tuple[int, int], window: Window) -> Array:
    stored = np.dtype(entry["stored"])
    channels = prod(entry["channels"])
    row_bytes = frame[1] * stored.itemsize * channels
    result = np.empty((window.height, window.width, *entry["channels"]), stored)
    planes = result.view(np.uint8).reshape(window.height, window.width, -1)
    for row, band in enumerate(bands):
        rows = slice(top + row * _BAND_ROWS, min(top + (row + 1) * _BAND_ROWS, frame[0]))
        raw = np.frombuffer(_inflated(band, (rows.stop - rows.start) * row_bytes), np.uint8)
        start, end = max(rows.start, window.top), min(rows.stop, window.top + window.height)
        inside = slice(start - rows.start, end - rows.start), slice(window.left, window.left + window.width)
        target = planes[start - window.top : end - window.top]
        if stored.itemsize == 1:
            target[...] = raw.reshape(rows.stop - rows.start, frame[1], channels)[inside]
        else:
            split = raw.reshape(planes.shape[2], rows.stop - rows.start, frame[1])
            cv2.merge([plane[inside] for plane in split], target)
    return result.astype(entry["dtype"], copy=False)


def _inflated(deflated: bytes, most: int) -> bytes:
    """Decompress a band, and raise a ValueError if it is truncated or exceeds `most` bytes."""
    stream = isal_zlib.decompressobj()
    content: bytes = stream.decompress(deflated, most + 1)
    if len(content) > most or not stream.eof:
        raise ValueError(f"it is truncated, or decompresses to more than {most} bytes")
    return content


def _planes(band: Array) -> bytes:
    """Return the bytes of a band in planes: the first byte of every number, then the second, and so on."""
    if band.itemsize == 1:
        return band.tobytes()
    height, width = band.shape[:2]
    split = np.ascontiguousarray(band).view(np.uint8).reshape(height, width, -1)
    return np.ascontiguousarray(split.transpose(2, 0, 1)).tobytes()


def _smallest(array: Array) -> Array:
    """Convert an array to the smallest dtype that holds its values exactly."""
    if array.dtype == np.float32:
        with np.errstate(over="ignore"):  # Values that overflow become infinite and fail the comparison.
            half = array.astype(np.float16)
        return half if np.array_equal(half.astype(np.float32).view(np.int32), array.view(np.int32)) else array
    if array.dtype == np.int32 and array.min() >= 0:
        for kind in (np.uint8, np.uint16):
            if array.max() <= np.iinfo(kind).max:
                return array.astype(kind)
    return array
