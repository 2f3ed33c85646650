"""The masks of Labelme's shapes, and the images that its files embed.

Labelme draws its masks with Pillow. Drawing with Pillow too gives the same pixels, which include the outline.
"""

import base64
import math
from collections.abc import Mapping, Sequence
from pathlib import Path

import cv2
import numpy as np
from PIL import Image, ImageDraw

from semraft.data.labels.label_sizes import resize_labels
from semraft.data.objects.detections import Detection, scale_of
from semraft.sample import Labels

LINE_WIDTH_PX = 10
POINT_RADIUS_PX = 5
MAX_COPY_DIFFERENCE = 3.0
"""The thumbnails of an image and its compressed copy differ by at most this many gray levels on average."""


def draw_shapes(shapes: Sequence[Detection], size: tuple[int, int], ids: Mapping[str, int]) -> Labels:
    """Draw the class ids of shapes in their order, so that a later shape lies on top."""
    image = Image.new("L", size[::-1])
    pen = ImageDraw.Draw(image)
    for shape in shapes:
        if callable(shape.outline):
            image.paste(ids[shape.name], mask=Image.fromarray(resize_labels(shape.outline(), size)))
        elif shape.outline:
            points = [(x, y) for x, y in (shape.outline[0] * scale_of(shape, size)).tolist()]
            _draw_shape(pen, shape.shape_type, points, ids[shape.name])
    return np.array(image)


def _draw_shape(pen: ImageDraw.ImageDraw, kind: str, points: list[tuple[float, float]], value: int) -> None:
    if kind in ("line", "linestrip"):
        pen.line(points, fill=value, width=LINE_WIDTH_PX)
    elif kind in ("point", "points"):
        for point in points:
            _draw_disc(pen, point, POINT_RADIUS_PX, value)
    elif kind == "circle":
        _draw_disc(pen, points[0], math.dist(points[0], points[1]), value)
    elif kind in ("rectangle", "mask") and len(points) == 2:
        xs, ys = zip(*points, strict=True)
        pen.rectangle((min(xs), min(ys), max(xs), max(ys)), fill=value)
    else:
        pen.polygon(points, fill=value)


def _draw_disc(pen: ImageDraw.ImageDraw, center: tuple[float, float], radius: float, value: int) -> None:
    x, y = center
    pen.ellipse((x - radius, y - radius, x + radius, y + radius), fill=value)


def shows_other_image(embedded: str, image: Path) -> bool:
    """Return whether an embedded image differs from a file. If one cannot be read, the result is False."""
    try:
        difference = _thumbnail(_decode(embedded)) - _thumbnail(image.read_bytes())
    except OSError, ValueError, cv2.error:
        return False
    return bool(np.abs(difference).mean() > MAX_COPY_DIFFERENCE)


def _thumbnail(content: bytes) -> np.ndarray:
    gray = cv2.imdecode(np.frombuffer(content, np.uint8), cv2.IMREAD_GRAYSCALE)  # It is turned upright.
    if gray is None:
        raise ValueError("not an image")
    return cv2.resize(gray, (16, 16), interpolation=cv2.INTER_AREA).astype(float)


def _decode(embedded: str) -> bytes:
    return base64.b64decode(embedded.rpartition(",")[2])  # Some tools write a data URL.
