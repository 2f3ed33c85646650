"""Conversion of the argument `objects` to `Instances`.

The results of supervision, Ultralytics, torchvision and transformers are recognized by their attributes and
keys, so that none of these libraries is imported.
"""

import os
from collections.abc import Mapping, Sequence
from dataclasses import fields, replace
from typing import Any

import numpy as np
from torch import Tensor

from semraft.config.data import IdTable
from semraft.config.label_models import ObjectOptions
from semraft.data.labels.label_sizes import MIN_LABEL_WIDTH, has_same_aspect
from semraft.data.objects.boxes.units import check_units
from semraft.data.objects.checks import check_loss, check_traffic, paint_checked, resize_checked
from semraft.data.objects.detections import (
    MIN_SCORE,
    Detection,
    box_around,
    is_wanted,
    make_box,
    mask_detection,
    require_ordered,
)
from semraft.data.objects.doubts import is_settled
from semraft.data.objects.files.file_source import FileSource
from semraft.data.objects.files.matching import InputFrames
from semraft.data.objects.masks.class_scores import (
    MAX_COLOR_CHANNELS,
    as_stack,
    cut_masks,
    without_batch_axes,
)
from semraft.data.objects.masks.encodings import decode_array
from semraft.data.objects.masks.public_labels import KnownTable
from semraft.data.objects.masks.stacks import decode_scores
from semraft.data.objects.own_vehicle import without_windshield
from semraft.sample.instances import Instances, Size
from semraft.storage.paths import user_path
from semraft.system.notices import warn

AnyObjects = Any
"""The input of `to_instances`. It is `Any` because detection objects are recognized by their attributes."""
_COLUMNS_AFTER_BOX = {
    4: [""],
    5: ["scores", "tracks"],
    6: ["scores classes"],
    7: ["tracks scores classes", "tracks classes scores"],
    8: ["tracks scores classes"],
}
"""What the matrices of detectors and trackers hold after the box, by their number of columns."""


def to_instances(objects: AnyObjects, size: Size, table: KnownTable | None = None) -> Instances:
    """Convert the objects of one frame.

    Args:
        objects: `Instances`; an image (H, W) or (H, W, C) of object numbers, or a mask; masks (N, H, W);
            a segmenter's class map, or its logits or probabilities (K, H, W) or (H, W, K);
            boxes (N, 4) as left, top, right and bottom in pixels, optionally followed by the score and the
            class, or by the track id, the score and the class; the path of a label file; or a result of
            supervision, Ultralytics or torchvision. Arrays may be tensors or lists, and images may have
            another resolution of the same aspect ratio.
        size: The height and width of the frame.
        table: The label table of class maps and scores. It keeps a table that these objects reveal, and
            the warnings that need not be repeated for later frames.

    Raises:
        ValueError: The objects have an unsupported type, or do not fit the frame.
    """
    table = table or KnownTable()
    with table.reading():
        instances = _read_checked(objects, size, table)
    table.is_settled |= instances.count > 0
    return instances


def _read_checked(objects: AnyObjects, size: Size, table: KnownTable) -> Instances:
    if isinstance(objects, str | os.PathLike):
        if not user_path(objects).is_file():
            hint = "pass semraft.label(image1) to detect them" if objects == "detect" else "pass a label file"
            raise ValueError(f"objects: {objects} is not a file; {hint}")
        options = ObjectOptions(label_table=table.stated)
        source = FileSource(user_path(objects), InputFrames([0], [0], size), options, table)
        return source.instances(0, np.empty(size[:2], np.uint8))
    try:
        instances = resize_checked(_convert(objects, size, table), size, "objects")
    except ValueError as error:
        raise ValueError(f"objects: {error}") from error
    if isinstance(objects, Instances):
        return instances
    instances = without_windshield(instances, "objects")
    remedy = "as in `objects=np.isin(classes, ids_of_people_and_vehicles)`"
    check_traffic([instances], "objects", f"{remedy}. For scores, take their `argmax` first")
    return instances


def to_instances_per_pair(
    objects: AnyObjects, sizes: Sequence[Size], label_table: IdTable | None = None
) -> list[Instances | None]:
    """Convert the objects of a batch of image pairs.

    A batch takes a list with an entry for each pair, or a tensor (B, H, W) or (B, N, H, W). Anything else
    applies to all pairs.
    """
    is_list = isinstance(objects, list | tuple) and not any(map(_is_row, objects))
    is_stack = isinstance(objects, np.ndarray | Tensor) and objects.ndim >= 3
    is_batch = is_stack or is_list
    per_pair = list(objects) if is_batch and len(objects) == len(sizes) else [objects] * len(sizes)
    return [
        None if pair_objects is None else to_instances(pair_objects, size, KnownTable(label_table))
        for pair_objects, size in zip(per_pair, sizes, strict=True)
    ]


def _is_row(value: Any) -> bool:
    return isinstance(value, list | tuple) and np.ndim(value) == 1 and len(value) > 0


def _array(value: Any) -> np.ndarray:
    if isinstance(value, Tensor):
        value = value.detach().cpu()
        return np.asarray((value.float() if value.is_floating_point() else value).numpy())
    if isinstance(value, list | tuple) and value and isinstance(value[0], Tensor):
        return np.stack([_array(tensor) for tensor in value])
    return np.asarray(value)


def _convert(objects: Any, size: Size, table: KnownTable) -> Instances:
    if isinstance(objects, Instances):
        ids = objects.ids
        if ids.ndim != 2 or ids.dtype.kind not in "biu" or not 0 <= ids.min() <= ids.max() <= ids.size:
            raise ValueError("`ids` must be an integer array (H, W) that numbers the objects from 1")
        for field in fields(Instances)[1:]:
            if (values := getattr(objects, field.name)) is not None and len(values) < objects.count:
                raise ValueError(f"`{field.name}` needs an entry for each of {objects.count} objects")
        return replace(objects, ids=ids.astype(np.int32, copy=False)).select()
    if isinstance(objects, list | tuple) and len(objects) == 1 and _fields(objects[0], size) is not None:
        objects = objects[0]  # Detectors return a list with a result for each image.
    if (detector_fields := _fields(objects, size)) is not None:
        return _from_fields(size, **detector_fields)
    array = _array(objects)
    if array.dtype.kind not in "biuf" or (
        array.size and not 2 <= array.ndim <= 4 and len(array.flat) not in _COLUMNS_AFTER_BOX
    ):
        actual_type = (
            f"{array.dtype} of shape {array.shape}" if array.dtype != object else type(objects).__name__
        )
        raise ValueError(
            f"expected object numbers (H, W), masks (N, H, W), boxes (N, 4) or detections, got {actual_type}"
        )
    if not array.size:
        return Instances.empty(size)
    array = without_batch_axes(array)
    if array.ndim <= 2 and array.shape[-1] in _COLUMNS_AFTER_BOX:
        rows = np.atleast_2d(array)
        return _from_fields(size, **_boxes(objects, rows[:, :4]), **_name_columns(rows))
    if array.ndim == 2 and array.shape[1] < min(MIN_LABEL_WIDTH, size[1]):
        raise ValueError(f"has {array.shape[1]} columns: pass left, top, right, bottom, id, score and class")
    if (stack := as_stack(array)) is not None:
        masks = array if has_same_aspect(array.shape[1:], size) else stack
        return decode_scores(stack, table) or _from_fields(size, masks=masks)
    if array.ndim > 2 and array.shape[-1] > MAX_COLOR_CHANNELS:
        return _from_fields(size, masks=array)
    return decode_array(array, table)


def _name_columns(rows: np.ndarray) -> dict[str, Any]:
    """Name the columns that follow the box, by the first layout that their values fit."""
    for layout in _COLUMNS_AFTER_BOX[rows.shape[1]]:
        columns = dict(zip(layout.split(), rows.T[4:], strict=False))
        scores = columns.get("scores", rows[:0, 0])
        are_whole = all((column % 1 == 0).all() for name, column in columns.items() if name != "scores")
        # Some detectors give margins or percentages, but only ids are all whole numbers.
        if are_whole and ((scores <= 1).all() or (scores % 1 != 0).any()):
            return columns
    warn(
        f"objects: only the boxes are used, because the other {rows.shape[1] - 4} columns are neither the "
        "score and the class, nor the track id, the score and the class"
    )
    return {}


def _fields(prediction: Any, size: Size) -> dict[str, Any] | None:
    """Return the arguments of `_from_fields` for the result of a library, or None for anything else."""
    if isinstance(prediction, Mapping):  # torchvision's and transformers' detectors.
        if not {"boxes", "masks"} & prediction.keys():
            raise ValueError(
                f"expected a dictionary with `boxes` or `masks`, got the keys {list(prediction)}"
            )
        corners = _boxes(prediction["boxes"], _array(prediction["boxes"])) if "boxes" in prediction else {}
        arguments = {
            "masks": prediction.get("masks"),
            "scores": prediction.get("scores"),
            "classes": prediction.get("labels"),
        }
        return arguments | corners | {"min_score": MIN_SCORE}
    if hasattr(prediction, "class_id") and hasattr(prediction, "xyxy"):  # supervision's Detections.
        names = (getattr(prediction, "data", None) or {}).get("class_name", prediction.class_id)
        arguments = {
            "masks": getattr(prediction, "mask", None),
            "scores": getattr(prediction, "confidence", None),
        }
        return arguments | {
            "boxes": prediction.xyxy,
            "classes": names,
            "tracks": getattr(prediction, "tracker_id", None),
        }
    boxes = prediction if hasattr(prediction, "xyxy") else getattr(prediction, "boxes", None)
    boxes = getattr(prediction, "obb", None) if boxes is None else boxes
    masks = prediction if hasattr(prediction, "xy") else getattr(prediction, "masks", None)
    if not hasattr(boxes, "xyxy") and not hasattr(masks, "xy"):
        if hasattr(prediction, "orig_shape"):
            raise ValueError("the result has no boxes or masks: use a model that detects or segments objects")
        return None
    # Ultralytics' Results, Boxes or Masks. Only its masks are padded like the network's input.
    classes, names = getattr(boxes, "cls", None), getattr(prediction, "names", None)
    is_padded = masks is not None and tuple(masks.data.shape[1:]) != size[:2] and hasattr(masks, "xy")
    return {
        "boxes": getattr(boxes, "xyxy", None),
        "masks": None if masks is None or is_padded else masks.data,
        "polygons": masks.xy if masks is not None and is_padded else getattr(boxes, "xyxyxyxy", None),
        "scores": getattr(boxes, "conf", None),
        "classes": [names[int(key)] for key in classes] if names and classes is not None else classes,
        "tracks": getattr(boxes, "id", None),
        "canvas": getattr(prediction, "orig_shape", None),
    }


def _boxes(source: Any, boxes: np.ndarray) -> dict[str, Any]:
    """Return the corners and the canvas of boxes. torchvision's `BoundingBoxes` state both."""
    kind = getattr(getattr(source, "format", None), "name", "XYXY")
    if kind not in ("XYXY", "XYWH", "CXCYWH"):
        raise ValueError(f"boxes of the format {kind} are not supported: convert them to XYXY")
    if kind != "XYXY":
        starts = boxes[:, :2] - (kind == "CXCYWH") * boxes[:, 2:] / 2
        boxes = np.hstack([starts, starts + boxes[:, 2:]])
    return {"boxes": boxes, "canvas": getattr(source, "canvas_size", None)}


def _from_fields(
    size: Size,
    boxes: Any = None,
    masks: Any = None,
    polygons: Any = None,
    scores: Any = None,
    classes: Any = None,
    tracks: Any = None,
    canvas: tuple[int, int] | None = None,
    min_score: float = -np.inf,
) -> Instances:
    """Draw objects that are given as one array for each property."""
    if masks is not None:
        stack = _array(masks)
        stack = stack[:, 0] if stack.ndim == 4 and stack.shape[1] == 1 else stack
        if len(stack) and (stack.ndim != 3 or not has_same_aspect(stack.shape[1:], size)):
            raise ValueError(
                f"expected masks (N, {size[0]}, {size[1]}), got shape {stack.shape}. For class scores, pass "
                "their `argmax` over the classes, in the frame's size"
            )
        detections = [mask_detection(mask) for mask in cut_masks(stack)]
    elif polygons is not None:
        shapes = [
            _array(points).reshape(-1, 2) * 1.0 if len(points) else np.zeros((1, 2)) for points in polygons
        ]
        detections = [Detection(box_around(points), outline=[points], canvas=canvas) for points in shapes]
    else:
        rows = _array(boxes).reshape(-1, 4).astype(float)
        if len(rows) and rows.max() <= 1.5:
            raise ValueError(
                f"the boxes are fractions of the frame: multiply them by its size, {size[1]}x{size[0]}"
            )
        try:
            detections = [Detection(make_box(*row), canvas=canvas) for row in rows.tolist()]
            require_ordered(sum(detection.is_reversed for detection in detections), len(detections))
        except ValueError as error:
            raise ValueError(f"{error} (left, top, right, bottom)") from error
        if not is_settled.get() and (with_area := [box for box in detections if box.has_area]):
            check_units([(with_area, size)], max_outside_frac=0.5)
    details = ("score", scores, float), ("name", classes, _class_name), ("track", tracks, int)
    for field, values, convert in details:
        if values is not None:
            if len(values) != len(detections):
                raise ValueError(f"has {len(detections)} objects, but {len(values)} values of their {field}")
            changes: list[Any] = [{field: convert(value)} for value in _array(values).tolist()]
            detections = [
                detection._replace(**change) for detection, change in zip(detections, changes, strict=True)
            ]
    return paint_checked(_select(detections, min_score), size, "objects")


def _select(detections: list[Detection], min_score: float) -> list[Detection]:
    """Return the objects that have an area and a sufficient score. Empty masks and boxes are padding."""
    candidates = [
        detection for detection in detections if len(set(detection.box)) > 1 and is_wanted(detection.name)
    ]
    with_area = [detection for detection in candidates if detection.has_area]
    if any(detection.is_reversed for detection in detections):
        warn("objects: a box with a negative width or height is left out")
    else:
        check_loss(
            "objects", len(candidates), len(with_area), "they have no area: pass left, top, right and bottom"
        )
    confident = [
        detection for detection in with_area if detection.score is None or detection.score >= min_score
    ]
    if not confident:  # Beside its objects, a detector lists many more candidates with low scores.
        reason = f"their scores are below {min_score}: to use them, pass them without `scores`"
        check_loss("objects", len(with_area), 0, reason)
    return confident


def _class_name(value: object) -> str:
    return value if isinstance(value, str) else f"{value:.0f}"
