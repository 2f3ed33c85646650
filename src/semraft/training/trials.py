"""Contexts in which a pass through the network can be repeated, and leaves no trace."""

import random
from collections.abc import Iterator, Sequence
from contextlib import contextmanager

import numpy as np
import torch
from torch import Tensor, nn

from semraft.distributed import process_count

_STEP_STREAM_ID = 5  # Separates this random stream from the streams of the loader and the auxiliary passes.


@contextmanager
def keeping_buffers(model: nn.Module) -> Iterator[None]:
    """Restore the values of a network's buffers after a `with` block, even if it replaces them."""
    buffers = [buffer.clone() for buffer in model.buffers()]
    try:
        yield
    finally:
        for buffer, kept in zip(model.buffers(), buffers, strict=False):
            buffer.detach().copy_(kept)


@contextmanager
def keeping_values(tensors: Sequence[Tensor]) -> Iterator[None]:
    """Restore the values of some tensors after a `with` block."""
    values = [tensor.detach().clone() for tensor in tensors]
    try:
        yield
    finally:
        for tensor, kept in zip(tensors, values, strict=True):
            tensor.detach().copy_(kept)


@contextmanager
def seeded_step(seed: int, step: int, device: torch.device) -> Iterator[None]:
    """Seed the global generators of PyTorch, NumPy and Python from (seed, step, rank), then restore them."""
    rank = torch.distributed.get_rank() if process_count() > 1 else 0
    step_seed = int(np.random.SeedSequence([seed, step, rank, _STEP_STREAM_ID]).generate_state(1)[0])
    gpus = [device] if device.type == "cuda" else []
    # A plugin may draw from NumPy's legacy generator, and its run must still resume exactly.
    python_state, numpy_state = random.getstate(), np.random.get_state()  # noqa: NPY002
    with torch.random.fork_rng(devices=gpus):
        torch.default_generator.manual_seed(step_seed)
        for gpu in gpus:
            with torch.cuda.device(gpu):
                torch.cuda.manual_seed(step_seed)
        random.seed(step_seed)
        np.random.seed(step_seed)  # noqa: NPY002
        try:
            yield
        finally:
            random.setstate(python_state)
            np.random.set_state(numpy_state)  # noqa: NPY002
