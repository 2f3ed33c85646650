"""The classes that two decoders predict for one frame, matched by their names."""

from functools import lru_cache
from typing import NamedTuple

import cv2

from semraft.inference.writers.panels import draw_classes, tint
from semraft.ops.class_lists import (
    COMMON_LIST,
    Lookup,
    find_class,
    make_lookup,
    missing_from,
    with_distinct_colors,
)
from semraft.sample import IGNORE_LABEL, ClassList, Estimate, Image, Labels, Mask, required
from semraft.sample.geometry.derived import to_gray

DIFFERENT_COLOR = (255, 255, 0)
UNMATCHED_COLOR = (0, 90, 255)


class ClassCounts(NamedTuple):
    """The numbers of pixels in a comparison of classes. Black bars are not counted."""

    different: int = 0
    compared: int = 0
    unmatched: int = 0
    """The pixels at which a decoder predicts a class that the other one does not have."""

    def plus(self, other: ClassCounts) -> ClassCounts:
        """Add the counts of another frame."""
        return ClassCounts(*(total + increment for total, increment in zip(self, other, strict=True)))

    def describe(self) -> str:
        """Return the result as a sentence."""
        if not self.compared:
            return "the classes are not compared, because no pixel has classes that both decoders know"
        text = f"the classes differ at {100 * self.different / self.compared:.3g} % of the pixels"
        if not self.unmatched:
            return text
        unmatched_pct = 100 * self.unmatched / (self.compared + self.unmatched)
        return f"{text}, not counting the {unmatched_pct:.3g} % with a class that only one decoder has"


class ClassComparison(NamedTuple):
    """The classes of a second decoder for frame 1, and where they differ from the first decoder's."""

    labels: Labels
    classes: ClassList
    """The second decoder's classes, in colors that mean the same as the first decoder's."""
    different: Mask
    unmatched: Mask
    counts: ClassCounts

    def draw_second(self, frame: Image) -> tuple[str, Image]:
        """Return the title and the image of the second decoder's classes."""
        return "classes of B", draw_classes(frame, self.labels, self.classes)

    def draw_difference(self, frame: Image) -> tuple[str, Image]:
        """Return the title and the image of the pixels at which the decoders disagree."""
        counts = self.counts
        keys = []
        if counts.compared:
            keys.append(f"yellow: classes differ ({counts.different / counts.compared:.1%})")
        if counts.unmatched:
            keys.append("blue: class of only one decoder")
        gray = cv2.cvtColor(to_gray(frame), cv2.COLOR_GRAY2RGB)
        marked = tint(tint(gray, self.different, DIFFERENT_COLOR), self.unmatched, UNMATCHED_COLOR)
        return "; ".join(keys), marked


def compare_classes(first: Estimate, second: Estimate) -> ClassComparison:
    """Compare the classes of frame 1 at the pixels where both decoders predict a class that both have."""
    labels, other_labels = required(first.labels1), required(second.labels1)
    classes, others = first.classes or COMMON_LIST, second.classes or COMMON_LIST
    as_first = _lookup_by_name(others, classes)[other_labels]
    as_second = _lookup_by_name(classes, others)[labels]
    compared = (as_first != IGNORE_LABEL) & (as_second != IGNORE_LABEL)
    different = compared & (as_first != labels)
    unmatched = ~compared & (labels != IGNORE_LABEL) & (other_labels != IGNORE_LABEL)
    counts = ClassCounts(*(int(mask.sum()) for mask in (different, compared, unmatched)))
    return ClassComparison(other_labels, _recolor(others, classes), different, unmatched, counts)


@lru_cache(maxsize=8)
def _lookup_by_name(source: ClassList, target: ClassList) -> Lookup:
    return make_lookup(find_class(target, entry.name) for entry in source)


@lru_cache(maxsize=8)
def _recolor(classes: ClassList, known: ClassList) -> ClassList:
    """Give each class the color of its namesake in `known`, or else a color that `known` does not use."""
    joined = known + with_distinct_colors(known + missing_from(known, classes))[len(known) :]
    return tuple(joined[required(find_class(joined, entry.name))] for entry in classes)
