"""The semantic classes common to all datasets. `data.labels.taxonomy` maps each dataset's labels to them."""

from collections.abc import Iterable
from typing import NamedTuple

import numpy as np

from semraft.sample import IGNORE_LABEL, Labels

type Color = tuple[int, int, int]


class CommonClass(NamedTuple):
    """A class of the common taxonomy. The RGB `color` is used only for visualization."""

    id: int
    name: str
    color: Color


CLASSES = (
    CommonClass(0, "road", (128, 64, 128)),
    CommonClass(1, "sidewalk", (244, 35, 232)),
    CommonClass(2, "terrain", (152, 251, 152)),
    CommonClass(3, "building", (70, 70, 70)),
    CommonClass(4, "barrier", (190, 153, 153)),
    CommonClass(5, "street_object", (220, 220, 0)),
    CommonClass(6, "vegetation", (107, 142, 35)),
    CommonClass(7, "sky", (70, 130, 180)),
    CommonClass(8, "person", (220, 20, 60)),
    CommonClass(9, "two_wheeler", (119, 11, 32)),
    CommonClass(10, "car", (0, 0, 142)),
    CommonClass(11, "large_vehicle", (0, 60, 100)),
)
SKY = 7
"""The id of the sky, which has no ground-truth flow in any dataset."""


def class_ids(names: Iterable[str]) -> tuple[int, ...]:
    """Return the ids of the named classes."""
    known = {entry.name: entry.id for entry in CLASSES}
    unknown = [name for name in names if name not in known]
    if unknown:
        raise ValueError(f"unknown class {' or '.join(unknown)}: choose from {', '.join(known)}")
    return tuple(known[name] for name in names)


THINGS = class_ids(("person", "two_wheeler", "car", "large_vehicle"))
"""Classes of countable objects, which can move independently. All other classes are static "stuff"."""
(BACKGROUND,) = class_ids(["building"])
"""The static class that stands for everything around a detector's objects."""
PLANAR = class_ids(("road", "sidewalk", "terrain", "building", "barrier"))
"""Classes whose segments are approximately planar."""
RIGID = (*class_ids(("street_object",)), *THINGS)
"""Classes whose segments are small or distant enough to be described by an affine motion."""


def with_background(labels: Labels) -> Labels:
    """Give the pixels that a detector left unlabeled one static class. Other labels are returned unchanged.

    The label losses skip ignored pixels, so without a background they could not see an object's outline.
    """
    counts = np.bincount(labels.ravel(), minlength=256)
    if counts[[*THINGS, IGNORE_LABEL]].sum() < labels.size:
        return labels
    return np.where(labels == IGNORE_LABEL, np.uint8(BACKGROUND), labels)
