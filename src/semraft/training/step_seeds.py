"""Seeding of the global random generators for a step, which makes dropout in a plugin resume exactly."""

import random
from collections.abc import Iterator
from contextlib import contextmanager

import numpy as np
import torch
import torch.distributed

from semraft.distributed import process_count

_STEPS = 5  # Separates this random stream from the streams of the loader and the auxiliary passes.


@contextmanager
def seeded_step(seed: int, step: int, device: torch.device) -> Iterator[None]:
    """Seed the global generators of PyTorch, NumPy and Python from (seed, step, rank), then restore them."""
    rank = torch.distributed.get_rank() if process_count() > 1 else 0
    number = int(np.random.SeedSequence([seed, step, rank, _STEPS]).generate_state(1)[0])
    gpus = [device] if device.type == "cuda" else []
    python_state, numpy_state = random.getstate(), np.random.get_state()  # noqa: NPY002
    with torch.random.fork_rng(devices=gpus):
        torch.default_generator.manual_seed(number)
        for gpu in gpus:
            with torch.cuda.device(gpu):
                torch.cuda.manual_seed(number)
        random.seed(number)
        np.random.seed(number)  # noqa: NPY002
        try:
            yield
        finally:
            random.setstate(python_state)
            np.random.set_state(numpy_state)  # noqa: NPY002
