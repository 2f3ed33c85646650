"""Files that declare a huge size are rejected by their headers, before memory is allocated."""

import io
import re
import struct
import tracemalloc
import zipfile
import zlib
from collections.abc import Callable
from pathlib import Path

import cv2
import numpy as np
import pytest
import torch
from PIL import ImageFile

from semraft.data.files import png
from semraft.data.files.formats import read_flow
from semraft.data.files.pictures import read_image
from semraft.models.weights import load_model
from semraft.storage.records import DamagedFile


def png_of(side: int) -> bytes:
    data = zlib.compress(bytes(999))
    header = png.Header(side, side, 8, png.RGB, 0, 0, 0)
    return png.join_png([(b"IHDR", bytes(header)), (b"IDAT", data), (b"IEND", b"")])


BMP = b"BM" + bytes(12) + struct.pack("<IiiHH", 40, 30000, -30000, 1, 24) + bytes(24)


def jpg_of(side: int) -> bytes:
    """Return a valid 64x64 JPEG file whose header declares another size."""
    data = bytearray(cv2.imencode(".jpg", np.zeros((64, 64, 3), np.uint8))[1].tobytes())
    at = data.index(b"\xff\xc0")
    data[at + 5 : at + 9] = struct.pack(">HH", side, side)
    return bytes(data)


def webp_of(side: int) -> bytes:
    """Return a lossy 64x64 WebP file whose header declares another size."""
    data = bytearray(
        cv2.imencode(".webp", np.zeros((64, 64, 3), np.uint8), [cv2.IMWRITE_WEBP_QUALITY, 50])[1]
    )
    data[26:30] = struct.pack("<HH", side, side)
    return bytes(data)


def npz_of(shape: tuple[int, int], inflated: int, way: int) -> bytes:
    buffer = io.BytesIO()
    text = repr({"descr": "<f2", "fortran_order": False, "shape": shape}).encode().ljust(117) + b"\n"
    with zipfile.ZipFile(buffer, "w", way) as archive:
        for name in ("u.npy", "v.npy"):
            archive.writestr(
                name, b"\x93NUMPY\x01\x00" + struct.pack("<H", len(text)) + text + bytes(inflated)
            )
    return buffer.getvalue()


def deflated_checkpoint() -> bytes:
    buffer, packed = io.BytesIO(), io.BytesIO()
    torch.save({"a": torch.zeros(1000)}, buffer)
    with zipfile.ZipFile(buffer) as source, zipfile.ZipFile(packed, "w", zipfile.ZIP_DEFLATED) as target:
        for name in source.namelist():
            target.writestr(name, source.read(name))
    return packed.getvalue()


BOMBS: dict[str, tuple[str, bytes, Callable[[Path], object], str]] = {
    "png of many pixels": (
        "a.png",
        png_of(20000),
        read_image,
        "67,108,864 pixels",
    ),
    "png with little data": (
        "a.png",
        png_of(4000),
        read_image,
        "too short for",
    ),
    "jpg of many pixels": ("a.jpg", jpg_of(30000), read_image, "67,108,864 pixels"),
    "jpg with little data": ("a.jpg", jpg_of(3000), read_image, "too short for"),
    "ppm": ("a.ppm", b"P6\n30000 30000\n255\n1234", read_image, "67,108,864 pixels"),
    "ppm with a comment": ("a.ppm", b"P6\n# c\n3000 3000\n255\n1234", read_image, "too short for"),
    "bmp": ("a.bmp", BMP, read_image, "67,108,864 pixels"),
    "bmp with half a header": ("a.bmp", BMP[:26], read_image, "truncated"),
    "webp": ("a.webp", webp_of(10000), read_image, "67,108,864 pixels"),
    "webp beyond the limit of Pillow": ("a.webp", webp_of(16000), read_image, "67,108,864 pixels"),
    "tiff": ("a.png", b"II*\0" + bytes(99), read_image, "not PNG, JPEG"),
    "npz": ("a.npz", npz_of((768000, 1024), 9, zipfile.ZIP_DEFLATED), read_flow, "but the limit is"),
    "npz of more": (
        "a.npz",
        npz_of((3, 4), 5_000_000, zipfile.ZIP_DEFLATED),
        read_flow,
        "longer or",
    ),
    "npz by LZMA": ("a.npz", npz_of((3, 4), 24, zipfile.ZIP_LZMA), read_flow, "numpy does not use"),
    "pfm of many digits": ("a.pfm", b"PF\n" + b"9" * 5000 + b" 1\n-1.0\n", read_flow, "pfm header"),
    "checkpoint": ("a.pt", deflated_checkpoint(), load_model, "compressed"),
}


MAX_PEAK_BYTES = 1_000_000
"""The smallest bomb inflates to 5 MB."""


def forbid_decoding(*arguments: object, **options: object) -> None:
    pytest.fail("the file has reached a decoder")


@pytest.mark.parametrize("name", BOMBS)
def test_a_bomb_is_refused_by_its_header(name: str, tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    """A file of 3 MB can decode to 15 GB. tracemalloc sees Python and NumPy, but not the other libraries."""
    file, content, read, reason = BOMBS[name]
    (tmp_path / file).write_bytes(content)
    for owner, decoder in ((cv2, "imdecode"), (ImageFile.ImageFile, "load"), (torch, "load")):
        monkeypatch.setattr(owner, decoder, forbid_decoding)
    with pytest.raises(DamagedFile, match=f"{re.escape(str(file))}: .*{reason}"):
        read(tmp_path / file)  # The first call may import modules, which allocates memory too.

    tracemalloc.start()
    try:
        with pytest.raises(DamagedFile):
            read(tmp_path / file)
        _, peak_bytes = tracemalloc.get_traced_memory()
    finally:
        tracemalloc.stop()
    assert peak_bytes < MAX_PEAK_BYTES
