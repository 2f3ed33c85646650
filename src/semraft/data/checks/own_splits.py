"""The checks of the dataset `files` that concern all splits of its table."""

from contextlib import suppress
from dataclasses import replace
from pathlib import Path

from semraft.config import WorldConfig
from semraft.config.data import IdTable
from semraft.data import open_dataset
from semraft.data.checks.check import Report
from semraft.data.checks.class_coverage import describe_coverage
from semraft.data.checks.leaks import describe_leaks
from semraft.data.checks.overlap import split_overlaps
from semraft.data.datasets import own_files
from semraft.data.datasets.turned_images import describe_doubts
from semraft.sample import FlowDataset, spread
from semraft.storage.paths import user_path


def check_splits(
    report: Report, checked: FlowDataset, root: Path, label_table: IdTable | None, read_pairs: int | None
) -> Report:
    """Add to the report on one split what it shares with the other splits, and what it lacks."""
    splits = {checked.split: checked}
    other = "val" if checked.split == "train" else "train"
    with suppress(ValueError):  # The table may have no rows of a split.
        splits[other] = open_dataset("files", root, other, WorldConfig(), label_table=label_table)
    with suppress(ValueError):
        splits["test"] = own_files.index(user_path(root), "test", label_table)
    warnings = [] if checked.origin else describe_doubts(spread(checked.pairs, read_pairs or len(checked)))
    overlaps = []
    if other in splits:
        train, val = splits["train"], splits["val"]
        overlaps = split_overlaps([train], val, range(len(val)))
        warnings += describe_coverage(train, val)
    leaks = describe_leaks({name: dataset.pairs for name, dataset in splits.items()})
    return replace(report, split_overlaps=tuple(overlaps), leaks=leaks, label_warnings=tuple(warnings))
