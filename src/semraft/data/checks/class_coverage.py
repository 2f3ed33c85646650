"""Detection of classes that occur in only one of the training and the validation split."""

from collections.abc import Sequence
from contextlib import suppress
from pathlib import Path

import numpy as np

from semraft.data.labels.taxonomy import classes_of, read_source_ids
from semraft.ops.class_lists import quote_names
from semraft.sample import AnyTable, DamagedFile, FlowDataset
from semraft.sample.samples import CLASS_FIELDS


def describe_coverage(train: FlowDataset, val: FlowDataset, max_files: int | None = None) -> list[str]:
    """Return a warning for the classes that only `val` has, and one for those that only `train` has.

    Args:
        max_files: Nothing is compared if the splits have more label files than this.
    """
    table = train.label_table
    if table is None or train.origin or val.origin:
        return []
    files = _label_files(train), _label_files(val)
    if not all(files) or (max_files is not None and sum(map(len, files)) > max_files):
        return []
    names = {entry.name for entry in train.classes}
    trained, validated = (_find_classes(paths, table, names) for paths in files)
    findings = (
        (validated - trained, "test" if val.split == "test" else "validation", "learn"),
        (trained - validated, "training", "be scored on"),
    )
    return [
        f"only the {split} split has {quote_names(entry for entry in train.classes if entry.name in alone)}, "
        f"which a decoder therefore cannot {verb}: move some such images to the other split"
        for alone, split, verb in findings
        if alone
    ]


def _label_files(dataset: FlowDataset) -> list[Path]:
    paths = (pair.files[role] for pair in dataset.pairs for role in CLASS_FIELDS if role in pair.files)
    return list(dict.fromkeys(paths))


def _find_classes(paths: Sequence[Path], table: AnyTable, names: set[str]) -> set[str]:
    """Return those of `names` that occur in some label files. Reading stops when all of them are found."""
    present_names: set[str] = set()
    for path in paths:
        with suppress(DamagedFile, OSError):  # Reading the pair reports it.
            pixels = np.bincount(read_source_ids(path, table).ravel(), minlength=256)
            present_names |= {entry.name for entry in classes_of(table) if pixels[entry.id]}
        if names <= present_names:
            break
    return present_names & names
