"""The one switch between semraft's kernels and plain PyTorch operations."""

import operator
import threading
from collections.abc import Iterator
from contextlib import contextmanager

import torch
from torch import Tensor
from torch.autograd import forward_ad

from semraft.config import KernelChoice


class _ThreadState(threading.local):
    choice: KernelChoice | None = None


_thread = _ThreadState()
_open_blocks: dict[object, KernelChoice] = {}
"""The choices of all threads in their order. Blocks of different threads may end in any order."""


def current_choice() -> KernelChoice:
    """Return this thread's choice. A thread without one, such as a worker, follows the latest open block."""
    return _thread.choice or ("auto", *_open_blocks.values())[-1]


@contextmanager
def choose_for_thread(choice: KernelChoice) -> Iterator[None]:
    """Select the kernels without affecting any other thread."""
    previous = _thread.choice
    _thread.choice = choice
    try:
        yield
    finally:
        _thread.choice = previous


@contextmanager
def choose_for_process(choice: KernelChoice) -> Iterator[None]:
    """Select the kernels of this thread, and of all threads that have not selected any."""
    block = object()
    _open_blocks[block] = choice
    try:
        with choose_for_thread(choice):
            yield
    finally:
        del _open_blocks[block]


def is_tracing() -> bool:
    """Return whether `torch.jit.trace` is recording, under which the sizes of a tensor are tensors too."""
    return bool(torch.jit.is_tracing())  # type: ignore[attr-defined, no-untyped-call]


def fixed_shape(x: Tensor) -> tuple[int, ...]:
    """Return a shape for checks and for choices that hold at every image size, without a trace's warning."""
    return tuple(map(operator.index, x.shape)) if is_tracing() else tuple(x.shape)


def is_transformed() -> bool:
    """Return whether a trace, `torch.func` or forward-mode differentiation is following the operations.

    None of them can see into a kernel. torch has no public function that detects the last two.
    """
    if torch.compiler.is_compiling():
        return False
    return is_tracing() or torch._C._are_functorch_transforms_active() or forward_ad._current_level >= 0


def needs_plain() -> bool:
    """Return whether only PyTorch operations may run."""
    return current_choice() == "plain" or is_transformed()
