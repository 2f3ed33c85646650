"""Helpers that several tests share: the location of the real frames, and small asymmetric samples."""

import os
from collections.abc import Iterable, Sequence
from itertools import product
from pathlib import Path
from typing import Any

import numpy as np
import pytest
import torch

from semraft.config import AugmentConfig
from semraft.data.augment import augment as augment_part
from semraft.data.augment import draw_window, resize
from semraft.data.block import block_of
from semraft.sample import FlowBatch, FlowSample, Window

REAL_DATA = Path(os.environ.get("SEMRAFT_REAL_DATA") or os.devnull)
"""The folder of the real frames. Without the variable, it is a path that holds no files."""
REAL_WEIGHTS = Path(os.environ.get("SEMRAFT_REAL_WEIGHTS") or REAL_DATA / "weights")
"""The folder of the RAFT authors' weights."""

needs_tracing = pytest.mark.skipif(not hasattr(torch.jit, "trace"), reason="needs torch.jit.trace")
needs_real_data = pytest.mark.skipif(
    not REAL_DATA.is_dir(), reason="needs real frames: set SEMRAFT_REAL_DATA to their folder"
)


def combinations_of(*values: Iterable[Any], short: Sequence[tuple[Any, ...]]) -> list[Any]:
    """Return every combination of the parameter values, and mark those that are not in `short` as slow.

    `short` should contain each value at least once, and each pair of values that is needed to expose a fault.
    """
    every = list(product(*values))
    assert set(short) <= set(every)
    return [pytest.param(*case, marks=() if case in short else pytest.mark.slow) for case in every]


def global_numpy() -> np.random.RandomState:
    """Return NumPy's global generator, so that tests can check that nothing reads or advances it."""
    return np.random.RandomState(np.random.get_bit_generator())


def make_sample(rng: np.random.Generator, height: int = 37, width: int = 53) -> FlowSample:
    """Return a sample with every field set, no symmetry, and some invalid pixels."""
    valid = rng.random((height, width)) > 0.2
    backward_valid = rng.random((height, width)) > 0.2
    flow = rng.normal(0, 4, (height, width, 2)).astype(np.float32) * valid[..., None]
    backward = rng.normal(0, 4, (height, width, 2)).astype(np.float32) * backward_valid[..., None]
    return FlowSample(
        id="made/000001",
        scene="made",
        dataset="made",
        image1=rng.integers(0, 256, (height, width, 3), dtype=np.uint8),
        image2=rng.integers(0, 256, (height, width, 3), dtype=np.uint8),
        flow=flow,
        valid=valid,
        valid_noc=valid & (rng.random((height, width)) > 0.1),
        backward_flow=backward,
        backward_valid=backward_valid,
        labels1=rng.choice(np.array([0, 2, 7, 10, 255], dtype=np.uint8), (height, width)),
        labels2=rng.choice(np.array([0, 2, 7, 10, 255], dtype=np.uint8), (height, width)),
        instances1=rng.integers(0, 4, (height, width)).astype(np.int32),
        instances2=rng.integers(0, 4, (height, width)).astype(np.int32),
        occluded1=rng.random((height, width)) > 0.8,
        occluded2=rng.random((height, width)) > 0.8,
        moving1=rng.random((height, width)) > 0.7,
    )


def augment(
    sample: FlowSample, config: AugmentConfig, crop: tuple[int, int], rng: np.random.Generator
) -> FlowSample:
    """Crop and augment a pair as the loader does, which reads only the sampled window from the files."""
    frame = sample.valid.shape
    window = draw_window(frame, crop, config, rng)
    return augment_part(sample.part(window), frame, window, config, crop, rng, resize)


def cut(sample: FlowSample, window: Window, crop: tuple[int, int]) -> FlowSample:
    """Resize a window of every array to `crop` and scale the flow to match. No mask is recomputed."""
    return resize(sample.part(window), crop)


def collate(samples: Sequence[FlowSample]) -> FlowBatch:
    """Stack samples of the same size into a batch."""
    return block_of(samples).on(torch.device("cpu"))
