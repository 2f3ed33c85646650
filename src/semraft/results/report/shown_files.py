"""Decide what a file holds for the viewer, and draw the flow files and arrays that a browser cannot show."""

import html
import zipfile
from functools import lru_cache
from pathlib import Path
from typing import Literal

import cv2
import numpy as np

from semraft.ops.color import flow_to_color
from semraft.results.report.drive_index import PAGE_ENDING, TABLES
from semraft.storage.checksums import is_truncated
from semraft.storage.npz import read_npy
from semraft.storage.records import DamagedFile

type Content = Literal["flow", "map", "media", "table", "truncated"]
"""A map is an array with one value per pixel, such as a depth. Media are the files that a browser shows."""

PICTURES = {".png": "image/png", ".jpg": "image/jpeg", ".jpeg": "image/jpeg"}
VIDEOS = {".mp4": "video/mp4", ".webm": "video/webm"}
MEDIA_TYPES = PICTURES | VIDEOS
FLOWS = (".flo", ".flo5", ".pfm")
"""Suffixes of flow files. Whether a PNG file or an array holds flow depends on its content."""
ARRAYS = (".npy", ".npz")
MIN_MAP_SIDE_PX = 16
"""A smaller array is a matrix or a list of boxes."""


def is_table(path: Path) -> bool:
    """Return whether a file is named like a table of a drive."""
    return path.name.endswith(tuple(TABLES))


@lru_cache(maxsize=500_000)
def find_content(path: Path, stamp: tuple[int, int]) -> Content | None:
    """Return what a file holds, or None if the gallery omits it. Its time and size are for the cache."""
    suffix = path.suffix.lower()
    try:
        if suffix not in (*MEDIA_TYPES, *FLOWS, *ARRAYS) and not path.name.endswith(
            (*TABLES, PAGE_ENDING, "_settings.json")
        ):
            return None
        if is_truncated(path):
            return "truncated"
        if is_table(path):
            return "table"
        if suffix in ARRAYS:
            return _find_array_content(path)
        if suffix in FLOWS or _png_encoding(path):
            return "flow"
    except OSError, ValueError, zipfile.BadZipFile:
        return None
    return "media" if suffix in MEDIA_TYPES else None


def _find_array_content(path: Path) -> Content | None:
    from semraft.data.files.arrays import FLOW_KEYS  # It imports torch, which a report does not need.

    array = np.load(path, mmap_mode="r")
    if isinstance(array, np.lib.npyio.NpzFile):
        with array as archive:
            if {"u", "v"} <= set(archive) or not set(FLOW_KEYS).isdisjoint(archive):
                return "flow"
            array = np.asarray(archive[archive.files[0]] if len(archive) == 1 else [])
    shape = array.squeeze().shape
    if array.dtype.kind == "f" and len(shape) == 3 and 2 in (shape[0], shape[2]):
        return "flow"
    is_map = array.dtype.kind in "buif" and len(shape) == 2 and min(shape) >= MIN_MAP_SIDE_PX
    return "map" if is_map and path.suffix.lower() == ".npy" else None


def _png_encoding(path: Path) -> Literal["kitti", "virtual-kitti"] | None:
    """Return the flow encoding of a PNG file, or None for any other file.

    Both encodings are 16-bit RGB. The blue channel of a valid pixel is 1 (KITTI) or 65535 (Virtual KITTI).
    """
    if path.suffix.lower() != ".png":
        return None
    from semraft.data.files.png import is_16_bit_rgb  # It imports torch, which a report does not need.

    if not is_16_bit_rgb(path):
        return None
    image = cv2.imdecode(np.fromfile(path, np.uint8), cv2.IMREAD_UNCHANGED)
    if image is None:
        return None
    blue = image[..., 0]
    return "kitti" if blue.max() <= 1 else "virtual-kitti" if np.isin(blue, (0, 65535)).all() else None


def draw_file(path: Path, content: Content) -> tuple[bytes, str]:
    """Return a flow or a map as an image with its media type. A corrupt file gives an image of the error."""
    try:
        image, scale = _draw_flow(path) if content == "flow" else _draw_map(path)
    except ValueError as error:
        reason = html.escape(f"{path.name}: {error.reason}" if isinstance(error, DamagedFile) else str(error))
        text = f'<p xmlns="http://www.w3.org/1999/xhtml" style="color:#d33;font:14px sans-serif">{reason}</p>'
        box = f'<foreignObject width="400" height="120">{text}</foreignObject>'
        drawing = f'<svg xmlns="http://www.w3.org/2000/svg" viewBox="0 0 400 120">{box}</svg>'
        return drawing.encode(errors="replace"), "image/svg+xml"
    width = image.shape[1]
    bar = np.full((max(width // 20, 8), width, 3), 255, np.uint8)
    origin, size = (2, len(bar) * 3 // 4), len(bar) / 40
    cv2.putText(
        bar, scale, origin, cv2.FONT_HERSHEY_SIMPLEX, size, (0, 0, 0), max(1, width // 600), cv2.LINE_AA
    )
    return cv2.imencode(".png", np.vstack([image, bar]))[1].tobytes(), PICTURES[".png"]


def _draw_flow(path: Path) -> tuple[np.ndarray, str]:
    """Return a BGR image, and a text that states its scale."""
    from semraft.data.files.formats import read_flow  # It imports torch, which a report does not need.

    flow, valid = read_flow(path, _png_encoding(path))
    # A percentile keeps a few outliers from turning the rest of the image white.
    scale_px = (
        max(float(np.percentile(np.linalg.norm(flow[valid], axis=-1), 99)), 1.0) if valid.any() else 1.0
    )
    return flow_to_color(flow, valid, scale_px)[..., ::-1], f"full color at {scale_px:.1f} px"


def _draw_map(path: Path) -> tuple[np.ndarray, str]:
    """Return a BGR image in which unknown values are black, and a text that states its scale."""
    values = read_npy(path).squeeze().astype(float)
    known = np.isfinite(values)
    if not known.any():
        return np.zeros((*values.shape, 3), np.uint8), "all values are unknown"
    low, high = np.percentile(values[known], (1, 99))
    if low == high:  # It is a mask of a small object.
        low, high = values[known].min(), values[known].max()
    levels = np.interp(np.where(known, values, low), (low, high), (0, 255)).astype(np.uint8)
    image = cv2.applyColorMap(levels, cv2.COLORMAP_VIRIDIS) * known[..., None]
    return image, f"violet at {low:.3g}, yellow at {high:.3g}"
