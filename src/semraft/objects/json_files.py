"""Detections in JSON files: COCO's annotations and results, and labelme's shapes."""

import re
from pathlib import Path
from typing import Annotated, Any

import msgspec
import numpy as np

from semraft.objects.detections import Detection, box_around, make_box
from semraft.objects.run_lengths import run_length_detection
from semraft.objects.text_files import DetectionFile, read_user_text
from semraft.storage.records import Count, DamagedFile

_Track = Annotated[int, msgspec.Meta(gt=-(2**53), lt=2**53)] | None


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


class _Shape(msgspec.Struct):
    points: list[tuple[float, float]]
    label: str | int = ""
    shape_type: str | None = None
    group_id: _Track = None
    score: float | None = None


class _Document(msgspec.Struct, rename={"height": "imageHeight", "width": "imageWidth"}):
    annotations: list[_Annotation] | None = None
    images: list[_Image] = []
    categories: list[_Category] = []
    shapes: list[_Shape] | None = None
    height: Count | None = None
    width: Count | None = None


_DECODER = msgspec.json.Decoder(_Document | list[_Annotation], strict=False)


def read_json_file(path: Path) -> DetectionFile:
    """Read a file of COCO or labelme.

    Raises:
        DamagedFile: The file is of neither format, or an entry is wrong. The message names the place.
    """
    content = read_user_text(path).encode()
    try:
        document = _DECODER.decode(content)
    except (msgspec.DecodeError, RecursionError) as error:
        byte = re.search(r"\(byte (\d+)\)", str(error))
        line = content.count(b"\n", 0, int(byte[1]) if byte else None) + 1
        place = "" if isinstance(error, msgspec.ValidationError) else f"line {line}: "
        raise DamagedFile(path, f"{place}{error}") from error
    if isinstance(document, list):
        return DetectionFile("COCO results", _coco(path, _Document(document), "$"))
    if document.annotations is not None:
        return DetectionFile("COCO annotations", _coco(path, document, "$.annotations"))
    if document.shapes is None:
        raise DamagedFile(path, "has neither COCO's `annotations` nor labelme's `shapes`")
    return DetectionFile("labelme", {None: _labelme(path, document)})


def _coco(path: Path, document: _Document, place: str) -> dict[int | str | None, list[Detection]]:
    names = {str(category.id): category.name for category in document.categories}
    images = {str(image.id): image for image in document.images}
    frames: dict[int | str | None, list[Detection]] = {
        image.file_name or image.id: [] for image in images.values()
    }
    for at, entry in enumerate(document.annotations or ()):
        try:
            found, image = _annotation(entry), images.get(str(entry.image_id))
            if images and image is None:
                raise ValueError(f"no image has the id {entry.image_id!r}")
        except ValueError as error:
            raise DamagedFile(path, f"{error} - at `{place}[{at}]`") from error
        tracks = (
            entry.track_id,
            entry.instance_id,
            isinstance(entry.attributes, dict) and entry.attributes.get("track_id"),
        )
        category = str(entry.category_id)
        frames.setdefault(image.file_name or image.id if image else entry.image_id, []).append(
            found._replace(
                name=(entry.category_name or names.get(category, category)).strip(),
                score=entry.score,
                track=next((track for track in tracks if type(track) is int and abs(track) < 2**53), -1),
                canvas=found.canvas or (_canvas(image) if image else None),
            )
        )
    return frames or {None: []}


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
    if len(entry.bbox or ()) != 4 or entry.bbox is None:
        raise ValueError("expected `bbox` as [left, top, width, height], or `segmentation`")
    left, top, width, height = entry.bbox
    return Detection(make_box(left, top, left + width, top + height))


def _labelme(path: Path, document: _Document) -> list[Detection]:
    """Convert the shapes that have an area. Those with the same label and group are parts of one object."""
    groups: dict[tuple[str, int], Detection] = {}
    for at, shape in enumerate(document.shapes or ()):
        if shape.shape_type in ("point", "points", "line", "linestrip"):
            continue
        points = np.array(shape.points).reshape(-1, 2)
        try:
            if len(points) < 2:
                raise ValueError("a shape needs at least two points")
            (left, top, right, bottom), track = (
                box_around(points),
                -1 if shape.group_id is None else shape.group_id,
            )
            if shape.shape_type == "circle":
                turn = np.linspace(0, 2 * np.pi, 48)
                points = points[0] + np.hypot(*points[1] - points[0]) * np.stack(
                    [np.cos(turn), np.sin(turn)], 1
                )
            elif len(points) == 2:
                points = np.array([[left, top], [right, top], [right, bottom], [left, bottom]])
            key = str(shape.label).strip(), -1 - at if track < 0 else track
            before = groups[key].outline if key in groups else None
            polygons = [*(before if isinstance(before, list) else ()), points]
            groups[key] = Detection(
                box_around(np.vstack(polygons)), key[0], shape.score, track, polygons, _canvas(document)
            )
        except ValueError as error:
            raise DamagedFile(path, f"{error} - at `$.shapes[{at}]`") from error
    return list(groups.values())
