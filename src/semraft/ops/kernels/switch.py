"""The one switch between semraft's kernels and plain PyTorch operations."""

import operator
import threading
from collections.abc import Iterator
from contextlib import contextmanager

import torch
from torch import Tensor
from torch.autograd import forward_ad
from torch.utils._device import DeviceContext

from semraft.config import KernelChoice


class _ThreadState(threading.local):
    choice: KernelChoice | None = None
    ignores_observers = False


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


@contextmanager
def ignoring_observers() -> Iterator[None]:
    """Keep this thread's fast paths under modes and global hooks, to repeat a pass that ran without them."""
    previous = _thread.ignores_observers
    _thread.ignores_observers = True
    try:
        yield
    finally:
        _thread.ignores_observers = previous


def ignores_observers() -> bool:
    """Return whether this thread is inside `ignoring_observers`."""
    return _thread.ignores_observers


def is_tracing() -> bool:
    """Return whether `torch.jit.trace` is recording, under which the sizes of a tensor are tensors too."""
    return bool(torch.jit.is_tracing())  # type: ignore[attr-defined, no-untyped-call]


def fixed_shape(x: Tensor) -> tuple[int, ...]:
    """Return a shape for checks and for choices that hold at every image size, without a trace's warning."""
    return tuple(map(operator.index, x.shape)) if is_tracing() else tuple(x.shape)


def has_observing_mode() -> bool:
    """Return whether a dispatch mode or a function mode gets this thread's operations.

    A default device does not count. A dispatch mode that simulates a device or measures the fast paths keeps
    those paths with a true attribute `allows_kernels`.
    """
    if torch.compiler.is_compiling():
        return False
    dispatch_depth = torch._C._len_torch_dispatch_stack()
    function_depth = torch._C._len_torch_function_stack()
    if not (dispatch_depth or function_depth) or ignores_observers():
        return False
    if dispatch_depth:
        modes = map(torch._C._get_dispatch_stack_at, range(dispatch_depth))
        return not any(getattr(mode, "allows_kernels", False) for mode in modes)
    modes = map(torch._C._get_function_stack_at, range(function_depth))
    return not all(isinstance(mode, DeviceContext) for mode in modes)


def is_transformed() -> bool:
    """Return whether a mode, a trace, `torch.func` or forward-mode differentiation follows the operations.

    None of them can see into a kernel. torch has a public function only for detecting a trace.
    """
    if torch.compiler.is_compiling():
        return False
    return (
        torch._C._is_tracing()
        or torch._C._are_functorch_transforms_active()
        or forward_ad._current_level >= 0
        or has_observing_mode()
    )


def has_own_memory(x: Tensor) -> bool:
    """Return whether a tensor's values are at its address, unlike those of a fake, wrapped or batched one."""
    return type(x).__torch_dispatch__ is Tensor.__torch_dispatch__ and torch._C._has_storage(x)


def needs_plain() -> bool:
    """Return whether only PyTorch operations may run."""
    return current_choice() == "plain" or is_transformed()
