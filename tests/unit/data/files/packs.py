"""Pack a dataset, and compare its samples with the original ones."""

import dataclasses
import functools
from pathlib import Path
from typing import Any

import numpy as np

from semraft.config import WorldConfig
from semraft.data import open_dataset
from semraft.data.files import packed
from semraft.sample import FlowDataset, FlowSample


def index(name: str, root: Path, split: str = "train") -> FlowDataset:
    return open_dataset(name, root, split, WorldConfig(), may_be_empty=True)


def make_pack(name: str, root: Path, out: Path, **options: Any) -> dict[str, int]:
    return packed.pack(functools.partial(index, name, root), root, out, ("train",), **options)


def assert_same(one: FlowSample, other: FlowSample) -> None:
    for field in dataclasses.fields(FlowSample):
        ours, theirs = getattr(one, field.name), getattr(other, field.name)
        if isinstance(ours, np.ndarray):
            assert ours.dtype == theirs.dtype, field.name
            np.testing.assert_array_equal(ours, theirs, field.name)
        else:
            assert ours == theirs, field.name
