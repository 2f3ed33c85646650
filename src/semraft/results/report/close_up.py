"""Draw each variant's error on the people and vehicles of one validation pair, for the first screen."""

import math
from collections.abc import Mapping
from typing import NamedTuple

import cv2
import numpy as np
from jaxtyping import Bool, UInt8

from semraft.metrics import CLASS_GROUPS, OBJECTS
from semraft.results.analysis.runs import Run, SavedPair
from semraft.results.analysis.variants import format_value
from semraft.results.report.pair_pictures import (
    Picture,
    change_scale_px,
    data_uri,
    error_picture,
    error_scale_px,
    shrink,
)

MAX_VARIANTS = 6
"""The number of variants that fit side by side."""

ASPECT = 4 / 3
"""The width of the close-up divided by its height."""

MARGIN = 1.25
"""The size of the close-up relative to its group of objects."""

MIN_HEIGHT_FRAC = 0.25
"""The least height of the close-up, as a fraction of the frame's."""

CUT_OFF_WEIGHT = 0.1
"""The weight of objects that a side of the frame cuts off. They are hard to recognize, and often leave it."""

ERROR_QUANTILE = 0.9
"""The fraction of the errors below the brightest color. A higher one would leave most of a vehicle black."""

BACKGROUND_CONTRAST = 0.35
"""The contrast of the pale copy of the frame that surrounds the objects."""

Window = tuple[slice, slice]


class Group(NamedTuple):
    """Connected objects: their weighted size as a fraction of the frame, and their box in pixels."""

    size: float
    left: int
    top: int
    width: int
    height: int


class Column(NamedTuple):
    """A variant's error on the objects, and below it the change from its reference, or the frame."""

    variant: str
    error: Picture
    below: Picture


class CloseUp(NamedTuple):
    """The close-ups of the variants. `window` holds their rows and columns in the frame."""

    window: Window
    columns: list[Column]
    error_scale_px: float
    change_scale_px: float


def object_ids(run: Run) -> list[int]:
    """Return the ids of people and vehicles in a run's saved labels.

    The list is empty if the labels follow a decoder's own classes, which need not say what the objects are.
    """
    ids = {entry["name"]: entry["id"] for entry in run.environment.get("classes", ())}
    names = CLASS_GROUPS[OBJECTS]
    return [ids[name] for name in names] if ids.keys() >= set(names) else []


def draw_close_up(
    labeled: Bool[np.ndarray, "H W"],
    versions: Mapping[str, tuple[Run, SavedPair]],
    split: str,
    against: Mapping[str, str],
) -> CloseUp | None:
    """Draw the first variants' errors on the `labeled` objects, or return None if none has ground truth."""
    _, first = next(iter(versions.values()))
    group = find_main_group(labeled, first)
    if group is None:
        return None
    window = _choose_window(group, *labeled.shape)
    crops = {variant: _crop(pair, labeled & first.valid, window) for variant, (_, pair) in versions.items()}
    shown = list(crops)[:MAX_VARIANTS]
    references = {variant: crops[against[variant]] for variant in shown if against.get(variant) in crops}
    error_px = error_scale_px([crops[variant] for variant in shown], ERROR_QUANTILE)
    change_px = change_scale_px([(crops[variant], reference) for variant, reference in references.items()])
    columns = []
    for variant in shown:
        crop, (run, _) = crops[variant], versions[variant]
        epe = run.per_sample.get((split, first.id), {}).get("epe_objects", math.nan)
        error = _on_frame(error_picture(crop, error_px), crop)
        below = Picture("Frame 1", data_uri(shrink(crop.image1), "sharp"))
        if variant in references:
            change = _on_frame(error_picture(crop, change_px, references[variant]), crop)
            below = Picture(f"minus {against[variant]}", change)
        columns.append(Column(variant, Picture(f"{format_value('epe', epe)} px", error), below))
    return CloseUp(window, columns, error_px, change_px)


def find_main_group(labeled: Bool[np.ndarray, "H W"], pair: SavedPair) -> Group | None:
    """Return the connected objects with the most true motion, or None if none has ground truth.

    The error grows with the flow, so a large vehicle that keeps its distance says little about the mean.
    """
    _, groups, boxes, _ = cv2.connectedComponentsWithStats(labeled.astype(np.uint8))
    scored = labeled & pair.valid
    weights = 1 + np.linalg.norm(pair.flow_gt[scored], axis=-1)
    sizes = np.bincount(groups[scored], weights, minlength=len(boxes)) / labeled.size
    at_sides = np.unique(groups[:, [0, -1]])
    sizes[at_sides] *= CUT_OFF_WEIGHT
    left, top, width, height, _ = boxes[sizes.argmax()].tolist()
    return Group(float(sizes.max()), left, top, width, height) if sizes.any() else None


def _choose_window(group: Group, frame_height: int, frame_width: int) -> Window:
    wanted = max(MARGIN * group.height, MARGIN * group.width / ASPECT, MIN_HEIGHT_FRAC * frame_height)
    rows = _around(group.top + group.height / 2, wanted, frame_height)
    columns = _around(group.left + group.width / 2, ASPECT * wanted, frame_width)
    return rows, columns


def _around(center: float, wanted: float, limit: int) -> slice:
    length = min(math.ceil(wanted), limit)
    start = min(max(round(center - length / 2), 0), limit - length)
    return slice(start, start + length)


def _crop(pair: SavedPair, objects: Bool[np.ndarray, "H W"], window: Window) -> SavedPair:
    """Cut out the frames and the flows, and keep the ground truth only on the objects."""
    return SavedPair(
        id=pair.id,
        image1=pair.image1[window],
        image2=pair.image2[window],
        flow_gt=pair.flow_gt[window],
        valid=objects[window],
        flow=pair.flow[window],
    )


def _on_frame(picture: UInt8[np.ndarray, "h w 3"], crop: SavedPair) -> str:
    """Encode a picture of the objects, with a pale copy of the frame around them."""
    is_object = shrink(np.dstack([255 * crop.valid.astype(np.uint8)] * 3)) > 0
    gray = shrink(crop.image1).mean(axis=-1, keepdims=True)
    pale = 200 + BACKGROUND_CONTRAST * (gray - 128)
    return data_uri(np.where(is_object, picture, pale.astype(np.uint8)), "sharp")
