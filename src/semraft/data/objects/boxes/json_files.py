"""Detections with nested values: COCO, labelme, and the rows that supervision and Ultralytics write."""

import base64
import re
from collections.abc import Iterable, Iterator
from functools import partial
from pathlib import Path
from typing import Annotated, Any

import cv2
import msgspec
import numpy as np

from semraft.data.objects.boxes.box_rows import located
from semraft.data.objects.boxes.box_tables import LIST, read_named_rows
from semraft.data.objects.boxes.run_lengths import run_length_detection
from semraft.data.objects.boxes.text_files import read_user_text
from semraft.data.objects.detections import (
    NO_BOX,
    Detection,
    DetectionFile,
    FrameDetections,
    box_around,
    make_box,
    paint,
)
from semraft.sample import Mask
from semraft.storage.npz import MAX_PIXELS
from semraft.storage.records import Count, DamagedFile
from semraft.storage.table_rows import as_damaged

_Track = Annotated[int, msgspec.Meta(gt=-(2**53), lt=2**53)] | None
_STROKES = ("point", "points", "line", "linestrip")


class _RunLengths(msgspec.Struct):
    size: tuple[Count, Count]
    counts: str | list[Count]


class _Annotation(msgspec.Struct):
    image_id: int | str | None = None
    category_id: int | str = ""
    category_name: str | None = None
    bbox: list[float] | None = None
    segmentation: list[list[float] | float] | _RunLengths | None = None
    score: float | None = None
    track_id: _Track = None
    instance_id: _Track = None
    attributes: Any = None


class _Image(msgspec.Struct):
    id: int | str
    file_name: str = ""
    height: Count | None = None
    width: Count | None = None


class _Category(msgspec.Struct):
    id: int | str
    name: str
    supercategory: Any = None


class _Shape(msgspec.Struct):
    points: list[tuple[float, float]]
    label: str | int = ""
    shape_type: str | None = None
    group_id: _Track = None
    mask: str | None = None
    score: float | None = None


class _Document(
    msgspec.Struct,
    rename={"height": "imageHeight", "width": "imageWidth", "image": "imagePath", "embedded": "imageData"},
):
    annotations: list[_Annotation] | None = None
    images: list[_Image] = []
    categories: list[_Category] = []
    shapes: list[_Shape] | None = None
    height: Count | None = None
    width: Count | None = None
    image: str | None = None
    embedded: Any = None


_DECODER = msgspec.json.Decoder(_Document | list[_Annotation], strict=False)
_ROWS_DECODER = msgspec.json.Decoder(list[dict[str, Any]])


def read_json_file(path: Path, as_drawn: bool = False) -> DetectionFile:
    """Read a file of COCO or labelme, or a list of rows.

    Args:
        as_drawn: Return each of labelme's shapes with its own points, instead of the objects that they form.
    """
    content = read_user_text(path).encode()
    try:
        if content.lstrip().startswith(b"[") and not re.search(rb'"(bbox|segmentation)"\s*:', content):
            rows = enumerate(_ROWS_DECODER.decode(content))
            return read_named_rows(path, ((f"at `$[{at}]`", row) for at, row in rows), LIST, header=[])
        document = _DECODER.decode(content)
    except (msgspec.DecodeError, RecursionError) as error:
        byte = re.search(r"\(byte (\d+)\)", str(error))
        line = content.count(b"\n", 0, int(byte[1]) if byte else None) + 1
        place = "" if isinstance(error, msgspec.ValidationError) else f"line {line}: "
        raise DamagedFile(path, f"{place}{error}") from error
    if isinstance(document, list):
        return DetectionFile("COCO results", _coco(path, _Document(document), "$"))
    if document.annotations is not None:
        frames = _coco(path, document, "$.annotations")
        images = tuple(dict.fromkeys(image.file_name for image in document.images if image.file_name))
        return DetectionFile("COCO annotations", frames, classes=_class_names(document), images=images)
    if document.shapes is None:
        raise DamagedFile(path, "has neither COCO's `annotations` nor labelme's `shapes`")
    images = (document.image or path.name,)
    drawn = _labelme(path, document, as_drawn)
    shapes = list(drawn) if as_drawn else _join_groups(drawn)
    embedded = document.embedded if isinstance(document.embedded, str) else ""
    return DetectionFile("labelme", {None: shapes}, images=images, embedded=embedded)


def _coco(path: Path, document: _Document, place: str) -> FrameDetections:
    names = {str(category.id): category.name for category in document.categories}
    images = {str(image.id): image for image in document.images}
    frames: FrameDetections = {image.file_name or image.id: [] for image in images.values()}
    for index, annotation in enumerate(document.annotations or ()):
        with as_damaged(path), located(f"at `{place}[{index}]`"):
            detection, image = _annotation(annotation), images.get(str(annotation.image_id))
            if images and image is None:
                raise ValueError(f"no image has the id {annotation.image_id!r}")
        attributes = annotation.attributes if isinstance(annotation.attributes, dict) else {}
        tracks = annotation.track_id, annotation.instance_id, attributes.get("track_id")
        category = str(annotation.category_id)
        frames.setdefault(image.file_name or image.id if image else annotation.image_id, []).append(
            detection._replace(
                name=(annotation.category_name or names.get(category, category)).strip(),
                number=category,
                score=annotation.score,
                track=next((track for track in tracks if type(track) is int and abs(track) < 2**53), -1),
                canvas=detection.canvas or (_canvas(image) if image else None),
            )
        )
    return frames or {None: []}


def _class_names(document: _Document) -> tuple[str, ...]:
    # Roboflow lists the project as a category, and makes it the supercategory of all others.
    groups = {
        str(category.supercategory)
        for category in document.categories
        if category.supercategory != category.name
    }
    return tuple(category.name.strip() for category in document.categories if category.name not in groups)


def _canvas(image: _Image | _Document) -> tuple[int, int] | None:
    return (image.height, image.width) if image.height and image.width else None


def _annotation(entry: _Annotation) -> Detection:
    shape = entry.segmentation
    if isinstance(shape, _RunLengths):
        return run_length_detection(*shape.size, shape.counts)
    if shape and any(shape):
        parts = [np.array(part, float) for part in (shape if isinstance(shape[0], list) else [shape])]
        if any(part.ndim != 1 or len(part) % 2 for part in parts):
            raise ValueError("a polygon must be a list of alternating x and y")
        if polygons := [part.reshape(-1, 2) for part in parts if len(part) >= 6]:
            return Detection(box_around(np.vstack(polygons)), outline=polygons)
    if not entry.bbox and (shape is not None or entry.bbox is not None):
        return Detection(NO_BOX)
    if len(entry.bbox or ()) != 4 or entry.bbox is None:
        raise ValueError("expected `bbox` as [left, top, width, height], or `segmentation`")
    left, top, width, height = entry.bbox
    return Detection(make_box(left, top, left + width, top + height))


def _labelme(path: Path, document: _Document, as_drawn: bool) -> Iterator[Detection]:
    """Convert the shapes in the order of the file. Lines and points have no area, so they form no objects."""
    convert = _drawn_shape if as_drawn else _shape
    for index, shape in enumerate(document.shapes or ()):
        if as_drawn or shape.shape_type not in _STROKES:
            with as_damaged(path), located(f"at `$.shapes[{index}]`"):
                detection = convert(shape, _canvas(document))
            track = -1 if shape.group_id is None else shape.group_id
            yield detection._replace(name=str(shape.label).strip(), score=shape.score, track=track)


def _join_groups(shapes: Iterable[Detection]) -> list[Detection]:
    """Join the shapes with the same label and group, which are parts of one object."""
    groups: dict[tuple[str, int], Detection] = {}
    for index, shape in enumerate(shapes):
        key = shape.name, -1 - index if shape.track < 0 else shape.track
        if (group := groups.get(key)) and group.has_area:
            outline1, outline2 = group.outline, shape.outline
            united = partial(_unite, group, shape)
            outline = (
                outline1 + outline2 if isinstance(outline1, list) and isinstance(outline2, list) else united
            )
            box = box_around(np.reshape([group.box, shape.box], (-1, 2)))
            shape = shape._replace(box=box, outline=outline) if shape.has_area else group
        groups[key] = shape
    return list(groups.values())


def _is_unfinished(shape: _Shape) -> bool:
    """Return whether a shape has too few points for its type. A shape without a type is a polygon."""
    if shape.shape_type in ("point", "points"):
        return not shape.points
    needs_two = shape.mask or shape.shape_type in ("line", "linestrip", "circle", "rectangle", "mask")
    return len(shape.points) < (2 if needs_two else 3)


def _drawn_shape(shape: _Shape, canvas: tuple[int, int] | None) -> Detection:
    """Keep the points of a shape. An unfinished shape has no outline."""
    if shape.mask:
        return _shape(shape, canvas)
    points = np.array(shape.points).reshape(-1, 2)
    kind = shape.shape_type or "polygon"
    if _is_unfinished(shape):
        return Detection(NO_BOX)
    return Detection(box_around(points), outline=[points], canvas=canvas, shape_type=kind)


def _shape(shape: _Shape, canvas: tuple[int, int] | None) -> Detection:
    """Convert a shape to an area."""
    points = np.array(shape.points).reshape(-1, 2)
    is_box = shape.shape_type is None and len(points) == 2  # A detector's script may omit the type.
    if _is_unfinished(shape) and not is_box:
        return Detection(NO_BOX)
    left, top, right, bottom = box_around(points)
    if shape.mask:
        patch = cv2.imdecode(
            np.frombuffer(base64.b64decode(shape.mask) or b"0", np.uint8), cv2.IMREAD_GRAYSCALE
        )
        if patch is None or canvas is None or canvas[0] * canvas[1] > MAX_PIXELS:
            raise ValueError("`mask` needs a PNG file in base64, and a valid imageHeight and imageWidth")
        shift = np.array([[1.0, 0, int(left)], [0, 1, int(top)]])
        box = make_box(int(left), int(top), int(left) + patch.shape[1], int(top) + patch.shape[0])
        return Detection(box, outline=lambda: cv2.warpAffine(patch, shift, canvas[::-1]) > 0, canvas=canvas)
    if shape.shape_type == "circle":
        points = _circle(points[0], np.hypot(*points[1] - points[0]))
    elif len(points) == 2:
        points = np.array([[left, top], [right, top], [right, bottom], [left, bottom]])
    return Detection(box_around(points), outline=[points], canvas=canvas)


def _circle(center: np.ndarray, radius: float) -> np.ndarray:
    turn = np.linspace(0, 2 * np.pi, 48)
    return np.asarray(center + radius * np.stack([np.cos(turn), np.sin(turn)], 1))


def _unite(*parts: Detection) -> Mask:
    return np.asarray(np.any([paint([part], part.canvas or ()).ids for part in parts], axis=0))
