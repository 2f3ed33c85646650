"""The checks of the dataset `files` that concern all splits of its table."""

from contextlib import suppress
from dataclasses import replace
from pathlib import Path
from typing import get_args

from semraft.config import WorldConfig
from semraft.config.data import IdTable, Split
from semraft.data import open_dataset
from semraft.data.checks.check import Report
from semraft.data.checks.leaks import describe_leaks
from semraft.data.checks.overlap import split_overlaps
from semraft.data.datasets.turned_images import describe_doubts
from semraft.sample import FlowDataset, spread


def check_splits(
    report: Report, checked: FlowDataset, root: Path, label_table: IdTable | None, read_pairs: int | None
) -> Report:
    """Add to the report on one split what it shares with the other splits."""
    splits = {checked.split: checked}
    for other in get_args(Split):
        if other != checked.split:
            with suppress(ValueError):  # The table may have no rows of a split.
                splits[other] = open_dataset("files", root, other, WorldConfig(), label_table=label_table)
    warnings = [] if checked.origin else describe_doubts(spread(checked.pairs, read_pairs or len(checked)))
    overlaps = []
    scored = splits.get("test" if checked.split == "test" else "val")
    if "train" in splits and scored is not None:
        overlaps = split_overlaps([splits["train"]], scored, range(len(scored)))
    pairs = {name: dataset.pairs for name, dataset in splits.items()}
    leaks = describe_leaks(pairs, scores_test=checked.split == "test")
    return replace(report, split_overlaps=tuple(overlaps), leaks=leaks, label_warnings=tuple(warnings))
