"""The objects of one frame."""

from dataclasses import dataclass
from functools import cached_property

import cv2
import numpy as np
from jaxtyping import Float, Int32, Integer

from semraft.sample import Mask
from semraft.storage.pickles import accepts_old_pickles

type Size = tuple[int, ...]
"""The height and width of a frame. Further entries, as in the shape of an image, are ignored."""


@accepts_old_pickles
@dataclass(frozen=True, eq=False)
class Instances:
    """The objects of one frame. Entry `i` of each field after `ids` belongs to object `i + 1`.

    Examples:
        >>> ids = np.zeros((4, 6), np.int32)
        >>> ids[1:3, 2:5] = 1
        >>> semraft.Instances(ids, classes=("car",)).boxes.tolist()
        [[2, 1, 5, 3]]
    """

    ids: np.ndarray
    """An int32 array (H, W) with 0 for the background and 1 to N for the objects."""
    classes: tuple[str, ...] | None = None
    """The name of each object's class, or its number if the source has no names."""
    scores: np.ndarray | None = None
    """The detector's confidence in each object."""
    track_ids: np.ndarray | None = None
    """A number for each object that stays the same from frame to frame. It is negative where unknown."""
    is_region: np.ndarray | None = None
    """Whether each object is a connected region of a class map or a mask, which may hold several cars."""
    may_be_car: np.ndarray | None = None
    """Whether a duplicate detection or an earlier frame has called each object a car."""

    @classmethod
    def empty(cls, size: Size) -> Instances:
        """Return the objects of a frame that has none."""
        return cls(np.zeros(size[:2], np.int32))

    @cached_property
    def count(self) -> int:
        """The number of objects."""
        return int(self.ids.max())

    @cached_property
    def boxes(self) -> Integer[np.ndarray, "N 4"]:
        """The left, top, right and bottom edge of each object. Right and bottom lie just outside it."""
        return find_boxes(self.ids, bound(self.ids != 0))

    @property
    def numbers(self) -> list[int]:
        """The track id of each object, or its number in `ids` if there are no track ids."""
        return list(range(1, self.count + 1)) if self.track_ids is None else list(map(int, self.track_ids))

    def select(self, keep: np.ndarray | None = None) -> Instances:
        """Return the objects that have a pixel and for which `keep` is true, numbered from 1 again."""
        present = self.boxes[:, 2] > 0
        kept = np.flatnonzero(present if keep is None else present & keep[: len(present)])
        numbers = np.zeros(len(present) + 1, np.int32)
        numbers[kept + 1] = np.arange(1, len(kept) + 1)
        arrays = self.scores, self.track_ids, self.is_region, self.may_be_car
        selected = Instances(
            self.ids.astype(np.int32) if len(kept) == len(present) else numbers.take(self.ids),
            None if self.classes is None else tuple(self.classes[at] for at in kept),
            *(None if values is None else np.asarray(values)[kept] for values in arrays),
        )
        return with_boxes(selected, self.boxes[kept])


def with_boxes(objects: Instances, boxes: Integer[np.ndarray, "N 4"]) -> Instances:
    """Give new objects their known boxes, which saves two passes through a large frame."""
    vars(objects).update(boxes=boxes, count=len(boxes))
    return objects


def bound(mask: Mask) -> tuple[slice, slice]:
    """Return the rows and columns around a mask, with at least one pixel."""
    left, top, width, height = cv2.boundingRect(np.ascontiguousarray(mask).view(np.uint8))
    return slice(top, top + max(height, 1)), slice(left, left + max(width, 1))


def find_boxes(ids: np.ndarray, window: tuple[slice, slice]) -> Integer[np.ndarray, "N 4"]:
    """Return the value of `Instances.boxes` for objects that all lie in a window."""
    from scipy import ndimage  # The import takes half a second, and only frames with objects need it.

    top, left = (part.start for part in window)
    edges = [
        (left + box[1].start, top + box[0].start, left + box[1].stop, top + box[0].stop) if box else (0,) * 4
        for box in ndimage.find_objects(ids[window])
    ]
    return np.array(edges, np.int64).reshape(-1, 4)


def connected_parts(mask: Mask, connectivity: int = 8) -> tuple[int, Int32[np.ndarray, "H W"]]:
    """Return the number of a mask's connected parts, including the background, and each pixel's part."""
    count, parts = cv2.connectedComponents(mask.view(np.uint8), connectivity=connectivity)
    return count, np.asarray(parts, np.int32)


def number_parts(mask: Mask) -> Int32[np.ndarray, "H W"]:
    """Number the connected parts of a mask from 1."""
    return np.asarray(cv2.connectedComponents(mask.astype(np.uint8, order="C"))[1], np.int32)


def box_overlaps(
    boxes1: Float[np.ndarray, "N 4"], boxes2: Float[np.ndarray, "M 4"]
) -> Float[np.ndarray, "N M"]:
    """Return the intersection over union of each pair of boxes."""
    sides = np.minimum(boxes1[:, None, 2:], boxes2[:, 2:]) - np.maximum(boxes1[:, None, :2], boxes2[:, :2])
    intersection = sides.clip(min=0).prod(axis=2)
    areas = [(boxes[:, 2:] - boxes[:, :2]).prod(axis=1) for boxes in (boxes1, boxes2)]
    return np.asarray(intersection / np.maximum(areas[0][:, None] + areas[1] - intersection, 1e-9))


def match_greedily(overlaps: Float[np.ndarray, "N M"], least: float) -> list[tuple[int, int]]:
    """Pair rows with columns, from the largest overlap down to `least`. Each is used at most once."""
    candidates = np.argwhere(overlaps >= least)
    pairs: dict[int, int] = {}
    for row, column in candidates[np.argsort(-overlaps[*candidates.T], kind="stable")].tolist():
        if row not in pairs and column not in pairs.values():
            pairs[row] = column
    return list(pairs.items())
