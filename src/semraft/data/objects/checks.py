"""The check that follows every reader of labels: it reports objects that are lost or implausible."""

from collections.abc import Sequence
from dataclasses import replace

import cv2
import numpy as np

from semraft.config.data import IdTable
from semraft.data.labels.label_sizes import resize_labels
from semraft.data.labels.label_tables import (
    IdCounts,
    contradiction,
    count_classes,
    find_shift,
    recognize_table,
)
from semraft.data.labels.taxonomy import LABEL_TABLES
from semraft.data.objects.detections import MIN_SCORE, Detection, boxes_in_frame, paint, remove_repeats
from semraft.data.objects.doubts import doubt, way_to_state
from semraft.data.objects.ids import number_values
from semraft.data.objects.masks.levels import has_blended_corners, is_interpolated
from semraft.data.objects.own_vehicle import MAX_COVERED_FRAC
from semraft.ops.classes import THINGS
from semraft.sample import IGNORE_LABEL
from semraft.sample.instances import Instances, Size
from semraft.system.notices import option, warn

MAX_SPECK_PX = 2
"""A box whose sides have at most this length cannot show an object."""
MAX_USUAL_OBJECTS = 100
MAX_FRINGED_NUMBERS = 6
"""More objects leave slivers by hiding each other, and their interpolation shows along many edges."""
FRINGE_REACH_PX = 8
"""A sliver within this distance of a wider part with its number belongs to that part."""


def check_loss(source: str, held: int, kept: int, reason: str) -> None:
    """Warn if a step of the reading keeps less than half of the objects that the labels held."""
    if 2 * kept < held:
        warn(f"{source}: {held - kept} of {held} objects are left out, because {reason}")


def check_edges(image: np.ndarray) -> None:
    """Raise a doubt if interpolation has blended the values of an image that are taken for exact."""
    levels = image if image.ndim == 2 else image.sum(axis=2, dtype=np.float32)
    has_regions = (levels[1:] == levels[:-1]).any()
    signs = is_interpolated, has_blended_corners, _has_fringe, _has_rings
    if has_regions and any(has_sign(levels) for has_sign in signs):
        report_blended_labels()


def report_blended_labels() -> None:
    """Report that labels seem to have been interpolated."""
    doubt(
        "the labels are blended along their edges, so objects may be lost, merged or added",
        "resize them with nearest-neighbor interpolation. If the values are exact, pass "
        + way_to_state("instances", "classes"),
    )


def _has_rings(levels: np.ndarray) -> bool:
    """Return whether all of three or more values share a center, as the blends around one object do."""
    if 2 * np.count_nonzero(levels) > levels.size:
        return False
    boxes = Instances(number_values(levels)[0]).boxes
    return len(boxes) > 2 and bool(np.ptp(boxes[:, :2] + boxes[:, 2:], axis=0).max() <= 1)


def _has_fringe(levels: np.ndarray) -> bool:
    """Return whether a stray sliver between an object and the background has half of the object's number."""
    labeled = levels[levels != 0]
    is_class_map = 2 * labeled.size > levels.size  # There, a pole may lie between the road and the sky.
    if is_class_map or not 1 < len(np.unique(labeled)) <= MAX_FRINGED_NUMBERS:
        return False
    image = levels.astype(np.float32, order="C")
    lowest, highest = (change(image, np.ones((3, 3), np.uint8)) for change in (cv2.erode, cv2.dilate))
    rounding = highest > 7  # Among smaller numbers, too many would be roughly half of another.
    is_half = (lowest == 0) & (image > 0) & (np.abs(2 * image - highest) <= rounding)
    for pixel in np.argwhere(is_half):
        near = tuple(slice(max(at - FRINGE_REACH_PX, 0), at + FRINGE_REACH_PX + 1) for at in pixel)
        if is_half[near][image[near] == image[*pixel]].all():
            # An object that passes behind the other one also touches it elsewhere.
            return bool(is_half[(image == image[*pixel]) & (highest == highest[*pixel])].all())
    return False


def check_table(counts: IdCounts, table: IdTable, is_first: bool) -> None:
    """Check that the ids of class maps fit the table that the user has stated.

    Raises:
        ValueError: The first images of a source show other ids. A later frame may just be unusual.
    """
    pixels = counts.whole
    void = count_classes(table)
    if pixels[void + 1 : IGNORE_LABEL].any():  # These ids raise an error when they are read.
        return
    things = pixels[[entry.id for entry in LABEL_TABLES[table] if entry.common in THINGS]].sum()
    has_background = all(2 * part[0] > part.sum() for part in (pixels, counts.upper))
    shift = find_shift(counts, table, (-1, 0, 1), lead=1)
    stated = option("label_table", table)
    if shift or contradiction(counts, table):
        issue = f"the ids look like {recognize_table(counts)}: state that table"
        if shift:
            issue = f"a void class in front seems to shift the ids: pass `ids {'-' if shift > 0 else '+'} 1`"
        if is_first:
            raise ValueError(f"{stated} does not fit, because {issue}")
        warn(f"objects: {stated} is applied, but {issue}")
    elif has_background and 2 * things < pixels[1:].sum():
        remedy = f"omit it for masks and object numbers, or else pass {way_to_state('classes')}"
        doubt(f"{stated} makes scenery of most of the labeled pixels", remedy)
    elif pixels[void] and shift is None:
        doubt(f"{stated} lacks the id {void}", "set void to 255, or if void is 0, pass `ids - 1`")


def resize_checked(instances: Instances, size: Size, source: str) -> Instances:
    """Scale objects to their frame, and warn if most of them vanish."""
    if instances.ids.shape == size[:2]:
        return instances
    resized = replace(instances, ids=resize_labels(instances.ids, size)).select()
    reason = "they are smaller than a pixel of the frame: use larger frames"
    check_loss(source, instances.count, resized.count, reason)
    return resized


def paint_checked(detections: list[Detection], size: Size, source: str) -> Instances:
    """Draw detections, and warn if most of them vanish, or if some have almost no size or share an id."""
    detections, shared_ids = remove_repeats(detections)
    if shared_ids:
        warn(f"{source}: several objects have the track id {shared_ids[0]}, so it is not used for them")
    instances = paint(detections, size)
    boxes = boxes_in_frame([box for box in detections if box.outline is None and not box.is_tight], size)
    if specks := np.sum((boxes[:, 2:] - boxes[:, :2]).max(axis=1) <= MAX_SPECK_PX):
        warn(f"{source}: {specks} of {len(detections)} boxes are too small to show an object")
    confident = sum(detection.score is None or detection.score >= MIN_SCORE for detection in detections)
    reason = "they coincide or lie outside the frame: check their coordinates and frame numbers"
    check_loss(source, confident, instances.count, reason)
    return instances


def check_traffic(frame_objects: Sequence[Instances], source: str, remedy: str, most: float = np.inf) -> str:
    """Describe the objects of some frames, and warn if they fill a frame or number more than `most`."""
    count = np.mean([objects.count for objects in frame_objects] or 0)
    covered = np.mean([np.count_nonzero(objects.ids) / objects.ids.size for objects in frame_objects] or 0)
    if covered > MAX_COVERED_FRAC or count > most:
        finding = f"hold {count:.0f} objects"
        if covered > MAX_COVERED_FRAC:
            finding = f"cover most of the frame ({covered:.0%})"
        warn(
            f"{source}: the labels {finding}, which is unusual for traffic. Name the table of their classes "
            f"with {option('label_table')}, or label only what may move, {remedy}"
        )
    where = "an average labeled frame" if len(frame_objects) > 1 else "the frame"
    return f"{count:.3g} {'object covers' if count == 1 else 'objects cover'} {covered:.1%} of {where}"
