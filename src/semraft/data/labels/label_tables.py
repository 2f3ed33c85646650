"""Recognition of the label table that a set of label ids belongs to.

Public tables use the same small numbers for different classes, and a label file does not name its table. A
table is recognized only if several of its classes lie where a street scene has them, none of its classes lies
where it cannot be, and no other table passes the same test.
"""

from collections.abc import Iterable, Sequence
from contextlib import suppress
from pathlib import Path
from typing import NamedTuple

import numpy as np
from jaxtyping import Int64, Integer

from semraft.config.data import ID_TABLES, IdTable
from semraft.data.files.pictures import holds_ids, read_ids
from semraft.data.labels.taxonomy import LABEL_TABLES, TABLE_NAMES, common_ids
from semraft.ops.classes import CLASSES
from semraft.sample import IGNORE_LABEL, AnyTable, DamagedFile, FlowDataset, SourceClass, spread
from semraft.system.notices import option

LOOKED_AT = 12
"""Number of label files, spread evenly over a dataset, that are read at the start of a run."""
RECOGNIZABLE: tuple[IdTable, ...] = tuple(
    name for name in ID_TABLES if name not in ("bdd100k", "common-ids", "camvid")
)
"""Tables that can be recognized from ids. `bdd100k` equals `train-ids`. `common-ids` and `camvid` (0 to 11)
look too much like a custom table."""
MAX_FOREIGN_FRAC = 0.001
"""Maximum fraction of the pixels whose ids a matching table may lack."""
MAX_255_FRAC = 0.01
"""Maximum fraction of the pixels with id 255 in Cityscapes labelIds, where it is the license plate."""
MIN_ROAD_FRAC = 0.1
"""Minimum fraction of the lower third of the images that the road must cover to count as evidence."""
MIN_CLASS_FRAC = 0.002
"""Minimum fraction of the pixels that any other class must cover to count as evidence."""
MIN_LANDMARKS = 4
"""Minimum number of classes that must lie where they are expected. The road and the car are required."""
MIN_LEAD = 3
"""A numbering of the classes is proven if it places this many more classes correctly than any other."""
_LANDMARK_HEIGHTS = {
    "car": (-1.0, 0.2),
    "sky": (0.5, 1.0),
    "building": (-0.3, 1.0),
    "vegetation": (-0.5, 1.0),
}
"""The expected range of each class's vertical position, from 1 (upper third only) to -1 (lower third
only)."""
_MAX_COVERAGE = {
    "road": ("upper", 0.02),
    "sidewalk": ("upper", 0.02),
    "terrain": ("upper", 0.3),
    "building": ("lower", 0.4),
    "barrier": ("upper", 0.15),
    "street_object": ("whole", 0.1),
    "vegetation": ("lower", 0.5),
    "sky": ("lower", 0.02),
    "person": ("whole", 0.08),
    "two_wheeler": ("whole", 0.05),
    "car": ("upper", 0.2),
    "large_vehicle": ("whole", 0.2),
    "ignored": ("upper", 0.2),
}
"""For each common class, a part of the image and the largest fraction of it that the class may cover."""


class IdCounts(NamedTuple):
    """Number of pixels per stored id in the whole image, in its upper third and in its lower third."""

    whole: Int64[np.ndarray, " 256"]
    upper: Int64[np.ndarray, " 256"]
    lower: Int64[np.ndarray, " 256"]


def recognize_table(counts: IdCounts) -> IdTable | None:
    """Return the public table that the ids belong to, or None if the evidence is weak or ambiguous."""
    matching = [table for table in RECOGNIZABLE if matches_table(counts, table)]
    readings = {common_ids(LABEL_TABLES[table])[counts.whole > 0].tobytes() for table in matching}
    return matching[0] if len(readings) == 1 else None


def matches_table(counts: IdCounts, table: IdTable) -> bool:
    """Return whether the ids, read with this table, give strong evidence of a street scene."""
    names = landmarks(counts, table)
    return allows_table(counts, table) and len(names) >= MIN_LANDMARKS and {"road", "car"} <= set(names)


def allows_table(counts: IdCounts, table: IdTable) -> bool:
    """Return whether the table contains all the ids, and all classes are at plausible image positions."""
    classes, total = LABEL_TABLES[table], max(1, counts.whole.sum())
    if 1 - counts.whole[[entry.id for entry in classes]].sum() / total > MAX_FOREIGN_FRAC:
        return False
    if table == "label-ids" and counts.whole[255] / total > MAX_255_FRAC:
        return False
    return not misplaced_classes(counts, classes)


def misplaced_classes(counts: IdCounts, classes: Sequence[SourceClass]) -> list[str]:
    """Return the common classes that cover an implausibly large part of the images for a street scene."""
    names = {entry.id: entry.name for entry in CLASSES} | {IGNORE_LABEL: "ignored"}
    misplaced = []
    for common, name in names.items():
        part, limit = _MAX_COVERAGE[name]
        pixels = getattr(counts, part)
        if pixels[[entry.id for entry in classes if entry.common == common]].sum() > limit * pixels.sum():
            misplaced.append(name)
    return misplaced


def landmarks(counts: IdCounts, table: IdTable) -> list[str]:
    """Return which of road, car, sky, building and vegetation are at their usual place in a street scene."""
    # Only the main id of a class is evidence: a rare one, such as a rail track, would match by chance.
    main_ids = {name: list[int]() for name in ("road", *_LANDMARK_HEIGHTS)}
    for entry in LABEL_TABLES[table]:
        main_ids.get("vegetation" if entry.name == "tree" else entry.name, []).append(entry.id)
    names = ["road"] if counts.lower[main_ids["road"]].sum() > MIN_ROAD_FRAC * counts.lower.sum() else []
    for name, (lowest, highest) in _LANDMARK_HEIGHTS.items():
        whole, upper, lower = (part[main_ids[name]].sum() for part in counts)
        if whole > MIN_CLASS_FRAC * counts.whole.sum() and lowest <= (upper - lower) / whole <= highest:
            names.append(name)
    return names


def count_classes(table: IdTable) -> int:
    """Return the number of outputs of a segmenter that predicts exactly the ids of a table."""
    return 1 + max(entry.id for entry in LABEL_TABLES[table] if entry.id != IGNORE_LABEL)


def find_shift(counts: IdCounts, table: IdTable, shifts: Sequence[int], lead: int = MIN_LEAD) -> int | None:
    """Return by which of `shifts` the ids exceed the table's, or None if the scene does not prove it.

    A segmenter that adds a void class in front raises all ids by 1, and one that omits it lowers them.
    """
    evidence = []
    for shift in shifts:
        moved = IdCounts(*np.roll(counts, -shift, axis=1))
        landmark_names = landmarks(moved, table)
        score = len(landmark_names) - len(misplaced_classes(moved, LABEL_TABLES[table]))
        evidence.append((score, "road" in landmark_names and len(landmark_names) >= max(lead, 2), shift))
    (score, is_street, shift), (second, _, _), *_ = sorted(evidence, reverse=True)
    return shift if is_street and score - second >= lead else None


def count_by_thirds(ids: Integer[np.ndarray, "H W"], size: int = 256) -> Int64[np.ndarray, "3 N"]:
    """Count the pixels per id in the whole image, in its upper third and in its lower third."""
    third = max(1, len(ids) // 3)
    return np.stack([np.bincount(part.ravel(), minlength=size) for part in (ids, ids[:third], ids[-third:])])


def count_ids(paths: Iterable[Path]) -> IdCounts:
    """Count the ids in label files. Files that are unreadable or hold colors or ids above 255 are skipped."""
    counts = np.zeros((3, 256), np.int64)
    for path in paths:
        with suppress(DamagedFile, OSError):
            if holds_ids(path) and (ids := read_ids(path)).max() <= 255:
                counts += count_by_thirds(ids)
    return IdCounts(*counts)


def contradiction(counts: IdCounts, table: AnyTable | None) -> str:
    """Return a message if the ids clearly belong to another public table than `table`.

    The result is empty if no table is recognized, and if `table` is a table of colors or a custom table.
    """
    actual_table = recognize_table(counts)
    read_with = next((name for name in ID_TABLES if name == table), None)
    if read_with is None or actual_table is None or matches_table(counts, read_with):
        return ""
    differs = common_ids(LABEL_TABLES[actual_table]) != common_ids(LABEL_TABLES[read_with])
    example = int((counts.whole * differs).argmax())
    right, wrong = (
        {entry.id: entry.name for entry in LABEL_TABLES[name]}.get(example, "no class")
        for name in (actual_table, read_with)
    )
    return (
        f"label files hold {TABLE_NAMES[actual_table]}, but are read as {TABLE_NAMES[read_with]}: "
        f"id {example} ({counts.whole[example] / counts.whole.sum():.0%} of the pixels) is {right}, "
        f"not {wrong}; pass {option('label_table', actual_table)} ({option('data.label_table')} in training)"
    )


def label_files(dataset: FlowDataset, most: int = LOOKED_AT) -> list[Path]:
    """Return up to `most` label files of first frames, spread evenly. A packed dataset has none."""
    if dataset.label_table is None or dataset.origin is not None:
        return []
    return spread([pair.files["labels1"] for pair in dataset.pairs if "labels1" in pair.files], most)
