"""A dataset of random samples for the loader, which needs no files."""

import dataclasses
from pathlib import Path

import numpy as np
import torch

from semraft.config import AugmentConfig, DataConfig
from semraft.data.loader import TrainingBatch
from semraft.sample import OPTIONAL_FIELDS, DamagedFile, FlowDataset, FlowSample, Pair
from tests.helpers import make_sample

CONFIG = DataConfig(
    crop=(64, 72), workers=0, augment=AugmentConfig(eraser_size_px=(3, 6), asymmetric_probability=0.5)
)


def read(pair: Pair) -> FlowSample:
    if pair.scene == "damaged":
        raise DamagedFile(pair.files["flow"], "is truncated")
    sample = make_sample(np.random.default_rng(int(pair.id.split("/")[1])), 70, 90)
    return dataclasses.replace(sample, id=pair.id)


def make_dataset(name: str = "one", length: int = 7, damaged: tuple[int, ...] = ()) -> FlowDataset:
    pairs = tuple(
        Pair(
            id=f"{name}/{number:03d}",
            scene="damaged" if number in damaged else "sound",
            files={"flow": Path(f"/data/{name}/{number:03d}.flo")},
        )
        for number in range(length)
    )
    return FlowDataset(name=name, split="train", pairs=pairs, read=read, provides=frozenset(OPTIONAL_FIELDS))


def assert_same(first: TrainingBatch, second: TrainingBatch) -> None:
    assert first.skipped == second.skipped
    for field in dataclasses.fields(first.batch):
        one, other = getattr(first.batch, field.name), getattr(second.batch, field.name)
        if isinstance(one, torch.Tensor):
            assert torch.equal(one, other), field.name
        else:
            assert one == other
