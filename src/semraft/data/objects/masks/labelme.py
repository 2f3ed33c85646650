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

from semraft.data.files import png
from semraft.data.labels.converted import EMBEDDED
from semraft.data.labels.label_sizes import resize_labels
from semraft.data.objects.detections import Detection, scale_of
from semraft.sample import Labels
from semraft.storage.atomic import errors_with_path

LINE_WIDTH_PX = 10
POINT_RADIUS_PX = 5
MAX_COPY_DIFFERENCE = 3.0
"""The thumbnails of an image and its compressed copy differ by at most this many gray levels on average."""
_SUFFIXES = {png.SIGNATURE: ".png", b"BM": ".bmp", b"RIFF": ".webp"}
"""The suffix of an image file that starts with these bytes. Any other embedded image is taken for JPEG."""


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


def embedded_folder(folder: Path, out: Path) -> Path:
    """Return the folder of the embedded images, relative to the described `folder` if it lies inside it."""
    place = (out / EMBEDDED).absolute()
    if not place.is_relative_to(folder.absolute()):
        return place
    relative = place.relative_to(folder.absolute())
    return place if ".." in relative.parts else relative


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


def extract_image(folder: Path, out: Path, file: Path, embedded: str) -> Path | None:
    """Write the image that a file embeds beside the converted labels in `out`.

    Returns:
        The image's path below `embedded_folder`, or None if the text is not base64.
    """
    try:
        content = _decode(embedded)
    except ValueError:
        return None
    suffix = next((suffix for start, suffix in _SUFFIXES.items() if content.startswith(start)), ".jpg")
    image = embedded_folder(folder, out) / file.with_suffix(suffix)
    (folder / image).parent.mkdir(parents=True, exist_ok=True)
    with errors_with_path(folder / image):
        (folder / image).unlink(missing_ok=True)
        (folder / image).write_bytes(content)
    return image
