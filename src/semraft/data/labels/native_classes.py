"""The native classes of a label table, which a decoder can learn instead of the common classes."""

from dataclasses import replace
from functools import cache
from typing import Any

import cv2
import numpy as np
from jaxtyping import Int

from semraft.data.labels.public_classes import CITYSCAPES_CLASSES
from semraft.data.labels.taxonomy import CITYSCAPES_TRAIN_CLASSES, VIPER_CLASSES, classes_of, common_ids
from semraft.ops.class_lists import COMMON_LIST, Lookup, training_lookup, with_distinct_colors
from semraft.sample import (
    IGNORE_LABEL,
    AnyTable,
    ClassList,
    FlowSample,
    Labels,
    Mask,
    NamedClass,
    SourceClass,
)
from semraft.sample.samples import CLASS_FIELDS

_VIPER_UNSCORED = ("railtrack", "animal", "bicycle", "trailer", "train")
_BENCHMARKS = (
    (CITYSCAPES_CLASSES, CITYSCAPES_TRAIN_CLASSES),
    (VIPER_CLASSES, tuple(entry for entry in VIPER_CLASSES if entry.name not in _VIPER_UNSCORED)),
)
"""The public tables whose benchmark scores only a part of the classes, each with that part."""


@cache
def native_classes(table: AnyTable) -> ClassList:
    """Return the classes of a table that are not void. Rows with the same name are one class.

    Cityscapes and VIPER have the 19 and the 23 classes of their benchmarks, in the order of their train ids.
    """
    rows = classes_of(table)
    for public, scored in _BENCHMARKS:
        # A table that is read by color lacks the classes that repeat a color.
        if _meanings(scored) <= _meanings(rows) <= _meanings(public):
            rows = scored
    by_name: dict[str, NamedClass] = {}
    for row in rows:
        if row.common != IGNORE_LABEL:
            by_name.setdefault(row.name, NamedClass(row.name, row.color, row.common))
    return with_distinct_colors(tuple(by_name.values()))


def _meanings(rows: tuple[SourceClass, ...]) -> set[tuple[str, int | None]]:
    return {(row.name, row.common) for row in rows if row.common != IGNORE_LABEL}


@cache
def _native_ids(table: AnyTable) -> Lookup:
    positions = {entry.name: number for number, entry in enumerate(native_classes(table))}
    lookup = np.full(256, IGNORE_LABEL, np.uint8)
    for row in classes_of(table):
        lookup[row.id] = positions.get(row.name, IGNORE_LABEL)
    return lookup


def label_fields(role: str, source_ids: Labels, table: AnyTable) -> dict[str, Labels]:
    """Convert the ids of a label file to the sample's field `role`, such as `labels1`, and its class ids."""
    lookups = {role: common_ids(classes_of(table)), CLASS_FIELDS[role]: _native_ids(table)}
    return {field: np.asarray(cv2.LUT(source_ids, lookup), np.uint8) for field, lookup in lookups.items()}


def convert_labels(sample: FlowSample, source: ClassList, target: ClassList) -> FlowSample:
    """Convert the class ids of a sample to another list. If it has none, they come from its common labels."""
    changes: dict[str, Any] = {}
    for role, field in CLASS_FIELDS.items():
        if source and (ids := getattr(sample, field)) is not None:
            changes[field] = cv2.LUT(ids, training_lookup(source, target))
        elif (labels := getattr(sample, role)) is not None:
            changes[field] = cv2.LUT(labels, training_lookup(COMMON_LIST, target))
    return replace(sample, **changes)


def count_id_pairs(
    labels: Labels | None, class_ids: Labels | None, among: Mask
) -> Int[np.ndarray, "256 256"]:
    """Count some pixels by their common label (rows) and their class id (columns). None means all ignored."""
    cells = np.zeros(np.count_nonzero(among), np.uint16)
    for ids in (labels, class_ids):
        cells = cells * 256 + (IGNORE_LABEL if ids is None else ids[among])
    return np.bincount(cells, minlength=256 * 256).reshape(256, 256)
