"""A page that shows the flow files, images and videos of a folder."""

import html
import math
from collections.abc import Mapping, Sequence
from functools import lru_cache
from pathlib import Path
from typing import Literal

import cv2
import numpy as np

from semraft.config.formats import FORMATS
from semraft.ops.color import color_wheel_legend, flow_to_color
from semraft.results.report.drive_index import TABLES, address_of, natural_order
from semraft.results.report.pair_pictures import data_uri
from semraft.storage.pages.page import printable, render_html

TEMPLATE = Path(__file__).with_name("gallery.html.jinja")
PICTURES = {".png": "image/png", ".jpg": "image/jpeg", ".jpeg": "image/jpeg"}
VIDEOS = {".mp4": "video/mp4", ".webm": "video/webm"}
MEDIA_TYPES = PICTURES | VIDEOS
FLOWS = (".flo", ".flo5", ".pfm")
"""Suffixes of flow files. A PNG file holds flow if `_png_encoding` recognizes it."""
SAME_FLOW = tuple(FORMATS[name].ending for name in ("color", "flo", "kitti"))
"""The endings of the files that show one pair's flow. The first has the colors of the whole video."""

FILES_PER_PAGE = 500
"""A page shows at most this many files of each kind."""


def is_shown(path: Path) -> bool:
    """Return whether a gallery shows files with this suffix."""
    return path.suffix.lower() in (*MEDIA_TYPES, *FLOWS)


def is_table(path: Path) -> bool:
    """Return whether a file is named like a table of a drive."""
    return path.name.endswith(tuple(TABLES))


def list_gallery(folder: Path, files: Mapping[Path, int]) -> dict[str, list[tuple[str, str]]]:
    """Return the address and the name of each file to show, by its kind. `files` holds their times."""
    kinds: dict[str, list[tuple[str, str]]] = {"Videos": [], "Tables": [], "Flow": [], "Images": []}
    for path in sorted(sorted(files), key=natural_order):
        ending = next((ending for ending in SAME_FLOW if path.name.endswith(ending)), None)
        preferred = SAME_FLOW[: SAME_FLOW.index(ending)] if ending else ()
        if any(path.with_name(path.name.removesuffix(ending or "") + other) in files for other in preferred):
            continue
        if path.suffix.lower() in VIDEOS:
            kind = "Videos"
        elif is_table(path):
            kind = "Tables"
        else:
            kind = "Flow" if ending == SAME_FLOW[0] or is_flow(path) else "Images"
        name = path.relative_to(folder)
        # The time changes the page when a job replaces a file, so that an open page reloads.
        kinds[kind].append((f"/{address_of(name)}?{files[path]:x}", name.as_posix()))
    return kinds


def gallery_page(
    folder: Path, kinds: Mapping[str, list[tuple[str, str]]], number: int, links: Sequence[tuple[str, str]]
) -> str:
    """Return a page of `list_gallery`, counted from 1. `links` holds the address and text of each link."""
    count = math.ceil(max(map(len, kinds.values())) / FILES_PER_PAGE)
    number = max(min(number, count), 1)
    shown = slice((number - 1) * FILES_PER_PAGE, number * FILES_PER_PAGE)
    values = {
        "title": folder.name,
        "links": links,
        "number": number,
        "count": count,
        "kinds": {kind: entries[shown] for kind, entries in kinds.items()},
        "wheel": data_uri(color_wheel_legend(64), "flat"),
    }
    return printable(render_html(TEMPLATE, values, ["gallery.css"]))


def draw_flow(path: Path) -> tuple[bytes, str]:
    """Return a flow file as a color image with its media type. A corrupt file gives an image of the error."""
    try:
        return _encode_flow(path), PICTURES[".png"]
    except ValueError as error:
        text = f'<p xmlns="http://www.w3.org/1999/xhtml" style="color:gray">{html.escape(str(error))}</p>'
        box = f'<foreignObject width="400" height="120">{text}</foreignObject>'
        image = f'<svg xmlns="http://www.w3.org/2000/svg" viewBox="0 0 400 120">{box}</svg>'
        return image.encode(errors="replace"), "image/svg+xml"


def _encode_flow(path: Path) -> bytes:
    """Encode a flow file as a color PNG image, with its scale written in a bar below."""
    from semraft.data.files.formats import read_flow  # It imports torch, which a report does not need.

    flow, valid = read_flow(path, _png_encoding(path, path.stat().st_mtime_ns))
    # A percentile keeps a few outliers from turning the rest of the image white.
    scale_px = (
        max(float(np.percentile(np.linalg.norm(flow[valid], axis=-1), 99)), 1.0) if valid.any() else 1.0
    )
    width = flow.shape[1]
    bar = np.full((max(width // 20, 8), width, 3), 255, np.uint8)
    origin, size = (2, len(bar) * 3 // 4), len(bar) / 40
    label = f"full color at {scale_px:.1f} px"
    cv2.putText(
        bar, label, origin, cv2.FONT_HERSHEY_SIMPLEX, size, (0, 0, 0), max(1, width // 600), cv2.LINE_AA
    )
    image = np.vstack([flow_to_color(flow, valid, scale_px)[..., ::-1], bar])
    return cv2.imencode(".png", image)[1].tobytes()


def is_flow(path: Path) -> bool:
    """Return whether a file holds flow."""
    try:
        return path.suffix.lower() in FLOWS or _png_encoding(path, path.stat().st_mtime_ns) is not None
    except OSError:
        return False


@lru_cache(maxsize=100_000)
def _png_encoding(path: Path, modified_ns: int) -> Literal["kitti", "virtual-kitti"] | None:
    """Return the flow encoding of a PNG file, or None for any other file. `modified_ns` is for the cache.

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
