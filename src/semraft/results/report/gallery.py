"""A page that shows the flow files, images and videos of a folder."""

import html
import os
from collections.abc import Sequence
from functools import lru_cache
from pathlib import Path
from typing import Literal
from urllib.parse import quote

import cv2
import numpy as np

from semraft.ops.color import color_wheel_legend, flow_to_color
from semraft.results.report.pair_pictures import data_uri

PICTURES = {".png": "image/png", ".jpg": "image/jpeg", ".jpeg": "image/jpeg"}
VIDEOS = {".mp4": "video/mp4", ".webm": "video/webm"}
FLOWS = (".flo", ".flo5", ".pfm")
"""Suffixes of flow files. A PNG file holds flow if `_png_encoding` recognizes it."""

MAX_FILES = 500
"""The page shows at most this many files of each kind."""

_STYLE = (
    "body{font:15px/1.5 system-ui,sans-serif;margin:1.5rem 2rem}h1,figcaption{overflow-wrap:anywhere}"
    "section>div{display:grid;grid-template-columns:repeat(auto-fill,minmax(min(100%,380px),1fr));gap:1rem}"
    "figure{margin:0}figure>*{width:100%}p img{vertical-align:middle}"
)


def is_shown(path: Path) -> bool:
    """Return whether a gallery shows files with this suffix."""
    return path.suffix.lower() in (*PICTURES, *VIDEOS, *FLOWS)


def gallery_page(folder: Path, files: Sequence[Path], report_link: str = "") -> bytes:
    """Return the page of a folder's files, with a heading for each kind and an optional link to a report."""
    kinds: dict[str, list[Path]] = {"Flow": [], "Images": [], "Videos": []}
    for path in files:
        kind = "Videos" if path.suffix.lower() in VIDEOS else "Flow" if _is_flow(path) else "Images"
        kinds[kind].append(path)
    wheel = f'<img src="{data_uri(color_wheel_legend(64), "flat")}" alt="Flow color wheel">'
    legend = f"<p>{wheel} Hue is direction and saturation is speed. Black pixels have no valid flow.</p>"
    parts = [f'<p><a href="{report_link}">Report of the runs in this folder</a></p>'] if report_link else []
    for heading, paths in kinds.items():
        if paths:
            figures = "".join(_figure(path.relative_to(folder)) for path in paths[:MAX_FILES])
            more = f"<p>{len(paths) - MAX_FILES} more files are not shown.</p>" * (len(paths) > MAX_FILES)
            note = legend if heading == "Flow" else ""
            parts.append(f"<section><h2>{heading}</h2>{note}<div>{figures}</div>{more}</section>")
    return simple_page(
        folder.name, "".join(parts) or "<p>This folder has no runs, flow files, images or videos yet.</p>"
    )


def simple_page(title: str, body: str) -> bytes:
    """Return an HTML page with a title, which is plain text, and a body, which is HTML."""
    title = html.escape(title)
    head = f'<meta charset="utf-8"><title>{title}</title><style>{_STYLE}</style>'
    return f"<!doctype html><html><head>{head}</head><body><h1>{title}</h1>{body}</body></html>".encode(
        errors="replace"
    )


def file_for_browser(path: Path) -> tuple[bytes, str]:
    """Return the content and media type that display a file. A flow file is converted to a color image."""
    if not _is_flow(path):
        return path.read_bytes(), (PICTURES | VIDEOS)[path.suffix.lower()]
    try:
        return _draw_flow(path), PICTURES[".png"]
    except ValueError as error:
        text = f'<p xmlns="http://www.w3.org/1999/xhtml">{html.escape(str(error))}</p>'
        box = f'<foreignObject width="400" height="120">{text}</foreignObject>'
        image = f'<svg xmlns="http://www.w3.org/2000/svg" viewBox="0 0 400 120">{box}</svg>'
        return image.encode(errors="replace"), "image/svg+xml"


def _figure(relative: Path) -> str:
    source, name = f"/{quote(os.fsencode(relative.as_posix()))}", html.escape(relative.as_posix())
    if relative.suffix.lower() in VIDEOS:
        return f'<figure><video controls src="{source}"></video><figcaption>{name}</figcaption></figure>'
    return f'<figure><img loading="lazy" src="{source}" alt=""><figcaption>{name}</figcaption></figure>'


def _draw_flow(path: Path) -> bytes:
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


def _is_flow(path: Path) -> bool:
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
