"""The way in which a run of an earlier release read its data, which it keeps when it is resumed."""

import re
from dataclasses import replace
from pathlib import Path
from typing import NamedTuple

from semraft.runs.directory import ENVIRONMENT
from semraft.sample import FlowDataset
from semraft.storage.records import read_json


class EarlierReading(NamedTuple):
    """The differences from the way in which a new run reads its data."""

    ignores_orientation: bool = False
    """Up to 0.6.0, photographs were not turned upright."""
    ignores_sides: bool = False
    """Up to 0.7.0, a mirrored crop kept its classes."""
    shares_frames: bool = False
    """Up to 0.7.0, a training pair could have a frame of a pair that `data.split` holds out."""

    def apply(self, dataset: FlowDataset) -> FlowDataset:
        """Return a dataset that is read and mirrored in this way."""
        if self.ignores_orientation:
            pairs = tuple(replace(pair, ignores_orientation=True) for pair in dataset.pairs)
            dataset = replace(dataset, pairs=pairs)
        return replace(dataset, mirrored_ids=()) if self.ignores_sides else dataset


def reading_of(run: Path) -> EarlierReading:
    """Return the reading of the release that started a run."""
    if not (run / ENVIRONMENT).exists():
        return EarlierReading()
    version = str(read_json(run / ENVIRONMENT, dict).get("semraft"))
    release = tuple(map(int, re.findall(r"\d+", version)[:2]))
    return EarlierReading(
        ignores_orientation=release < (0, 7),
        ignores_sides=release < (0, 8),
        shares_frames=release < (0, 8),
    )
