"""Feature maps as the convolution's kernels see them: an address and two sizes.

A conversion to NumPy would take as long as a small layer, and a slice of the channels would need a copy or
another compilation. An address counts floats instead of bytes. It does not keep its tensor alive.
"""

import math
import threading
from typing import NamedTuple

import numpy as np
import torch
from jaxtyping import Float
from torch import Tensor

CACHE_LINE = 16
"""Number of floats in a cache line."""
HUGE_FLOATS = 1 << 20
"""From this size on, NumPy asks the system for huge pages, which torch never does."""
NO_MAP = 0, 0, 0
_CPU = torch.device("cpu")


class Map(NamedTuple):
    """The pixels of a batch in row-major order. Pixel n begins at `address + n * stride`."""

    address: int
    stride: int
    channels: int


class _Room(threading.local):
    """One buffer serves all layers, so that it stays in the caches and on huge pages."""

    values: np.ndarray
    address = 0
    floats = 0


_room = _Room()


def address_of(x: Tensor) -> int:
    """Return the address of a tensor's first value.

    Raises:
        RuntimeError: The tensor does not hold aligned float32 in the CPU's memory.
    """
    if x.dtype != torch.float32 or not x.is_cpu or not (address := x.data_ptr()):
        raise RuntimeError(f"expected float32 in the CPU's memory, got {x.dtype} on {x.device}")
    if address % 4:
        raise RuntimeError("expected a tensor that is aligned to four bytes: pass its clone")
    return address // 4


def as_dense(x: Tensor) -> Tensor:
    """Make a tensor contiguous and aligned. A tensor that is mapped from a file can begin at any byte."""
    return x.clone(memory_format=torch.contiguous_format) if x.data_ptr() % 4 else x.contiguous()


def as_pixels(x: Float[Tensor, "B C H W"]) -> Float[Tensor, "B C H W"]:
    """Convert a tensor to channels_last, unless it is a slice of the channels of such a tensor."""
    if x.data_ptr() % 4:
        return x.clone(memory_format=torch.channels_last)
    if x.is_contiguous(memory_format=torch.channels_last):
        return x
    _, channels, height, width = x.shape
    stride = x.stride(3)
    if stride >= channels and x.stride() == (height * width * stride, 1, width * stride, stride):
        return x
    return x.contiguous(memory_format=torch.channels_last)


def map_of(x: Float[Tensor, "B C H W"]) -> tuple[int, int, int]:
    """Return the `Map` of a result of `as_pixels` as a plain tuple, which Numba accepts much faster."""
    channels = x.shape[1]
    is_dense = x.is_contiguous(memory_format=torch.channels_last)  # An axis of size 1 can have any stride.
    return address_of(x), channels if is_dense else x.stride(3), channels


def empty(*shape: int) -> Tensor:
    """Allocate float32 at the start of a cache line, whatever torch's default type and device are."""
    if math.prod(shape) < HUGE_FLOATS:
        return torch.empty(shape, dtype=torch.float32, device=_CPU)
    return torch.from_numpy(_aligned_array(shape))


def empty_map(batch: int, channels: int, height: int, width: int) -> Float[Tensor, "B C H W"]:
    """Allocate like `empty` in channels_last. The result is no view, so autograd lets it be overwritten."""
    shape = batch, channels, height, width
    if math.prod(shape) < HUGE_FLOATS:
        return torch.empty(shape, dtype=torch.float32, device=_CPU, memory_format=torch.channels_last)
    return torch.from_numpy(_aligned_array((batch, height, width, channels)).transpose(0, 3, 1, 2))


def reserve_room(floats: int) -> int:
    """Return the address of memory to work in, which is valid until this thread reserves room again."""
    if _room.floats < floats:
        _room.floats = 0  # An interrupt must not leave the size without its memory.
        _room.values = _aligned_array((max(floats, HUGE_FLOATS),))
        _room.address = _room.values.ctypes.data // 4
        _room.floats = len(_room.values)
    return _room.address


def _aligned_array(shape: tuple[int, ...]) -> np.ndarray:
    size = math.prod(shape)
    values = np.empty(size + CACHE_LINE, np.float32)
    first = -(values.ctypes.data // values.itemsize) % CACHE_LINE
    return values[first : first + size].reshape(shape)
