"""Detection of class ids that a user's code has left behind while it cropped or mirrored a sample."""

import numpy as np

from semraft.data.labels.native_classes import count_id_pairs
from semraft.ops.class_lists import common_lookup
from semraft.sample import IGNORE_LABEL, ClassList, FlowSample, Labels
from semraft.sample.samples import CLASS_FIELDS

MAX_CONTRADICTING_FRAC = 0.05
"""Class ids may contradict a few common labels, because a class may join rows of several meanings."""


def has_stale_ids(sample: FlowSample, classes: ClassList = ()) -> bool:
    """Return whether a sample's class ids do not fit the size of its images or the regions of its labels.

    A class may have another common label than `classes` gives it, if all of its pixels have that label.
    """
    for role, field in CLASS_FIELDS.items():
        labels = getattr(sample, role)
        ids = getattr(sample, field)
        if ids is None:
            continue
        if ids.shape != sample.valid.shape:
            return True
        if labels is not None and _are_displaced(ids, labels, classes):
            return True
    return False


def _are_displaced(ids: Labels, labels: Labels, classes: ClassList) -> bool:
    if not classes:
        return _count_ambiguous(ids, labels) > MAX_CONTRADICTING_FRAC * ids.size
    implied = common_lookup(classes)[ids]
    contradicts = (implied != labels) & (implied != IGNORE_LABEL) & (labels != IGNORE_LABEL)
    if contradicts.mean() <= MAX_CONTRADICTING_FRAC:
        return False
    # Mirroring a symmetric scene looks like an exchange of labels.
    is_mirrored = any(np.array_equal(np.flip(implied, axes), labels) for axes in (0, 1, (0, 1)))
    return is_mirrored or _count_ambiguous(ids, labels) > 0


def _count_ambiguous(ids: Labels, labels: Labels) -> int:
    """Count the pixels whose label is not the most frequent label of their class id."""
    table = count_id_pairs(labels, ids, (labels != IGNORE_LABEL) & (ids != IGNORE_LABEL))
    return int(table.sum() - table.max(axis=0).sum())
