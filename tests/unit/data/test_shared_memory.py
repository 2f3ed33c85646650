"""Loader workers and a small /dev/shm."""

import dataclasses
import sys
from contextlib import closing

import numpy as np
import pytest
import torch

from semraft.config import DataConfig, OptimConfig, WorldConfig
from semraft.data import open_dataset, shared_memory
from semraft.data.block import BYTES_PER_PIXEL, block_bytes, block_of
from semraft.data.loader import training_batches
from semraft.sample import OPTIONAL_FIELDS
from tests.helpers import make_sample

VIPER_BATCH = block_bytes(6, (288, 960), ("labels1", "labels2", "instances1", "instances2"))


def test_the_size_of_a_block_is_known_in_advance(rng: np.random.Generator) -> None:
    sample = make_sample(rng)
    fields = (*OPTIONAL_FIELDS, "occluded_by_flow", "class_ids1", "class_ids2")
    masks = {name: sample.valid for name in fields if getattr(sample, name) is None}
    masks |= {"class_ids1": sample.labels1, "class_ids2": sample.labels2}
    block = block_of([dataclasses.replace(sample, **masks)] * 3, fields)
    assert block.places.keys() == BYTES_PER_PIXEL.keys()
    assert 0 <= block_bytes(3, sample.valid.shape, fields) - len(block.content) < 1000


@pytest.mark.parametrize(
    ("free_mb", "processes", "expected"), [(64, 1, 0), (512, 1, 4), (512, 2, 1), (2048, 1, 16)]
)
@pytest.mark.usefixtures("as_command")
def test_workers_are_reduced_until_their_batches_fit(
    free_mb: int,
    processes: int,
    expected: int,
    monkeypatch: pytest.MonkeyPatch,
    capsys: pytest.CaptureFixture[str],
) -> None:
    monkeypatch.setattr(shared_memory, "free_shared_bytes", lambda: free_mb * 2.0**20)
    monkeypatch.setenv("LOCAL_WORLD_SIZE", str(processes))
    assert shared_memory.workers_that_fit(16, VIPER_BATCH) == expected
    assert ("--shm-size" in capsys.readouterr().err) == (expected < 16)


def test_shared_memory_that_fills_up_later_is_an_error(monkeypatch: pytest.MonkeyPatch) -> None:
    def full(tensor: torch.Tensor) -> None:
        raise RuntimeError("unable to allocate shared memory(shm): No space left on device (28)")

    if sys.platform != "linux":
        pytest.skip("needs Linux's forked workers, which inherit the patch")
    monkeypatch.setattr(torch.Tensor, "share_memory_", full)
    world = open_dataset("world", None, "train", WorldConfig(size=(64, 72), scenes=1))
    batches = training_batches([world], [1.0], DataConfig(crop=(64, 64), workers=1), 0, OptimConfig(batch=1))
    with closing(batches), pytest.raises(OSError, match="--shm-size"):
        next(batches)
