"""The conversions of bfloat16 that version 0.1.0 offered to Numba kernels, which receive it as uint16."""

from collections.abc import Callable
from typing import Any, no_type_check

import numpy as np
from numba import types
from numba.extending import overload, register_jitable


@no_type_check
def _same(block, bits):
    return block


@no_type_check
def _nothing(block, bits):
    pass


@register_jitable
@no_type_check
def _room(block, bits):
    return bits[: block.size].view(np.float32).reshape(block.shape)


@no_type_check
def _widen(block, bits):
    stored = block.reshape(block.size)
    for n in range(stored.size):
        bits[n] = np.uint32(stored[n]) << np.uint32(16)
    return _room(block, bits)


@no_type_check
def _narrow(block, bits):
    stored = block.reshape(block.size)
    for n in range(stored.size):
        # Round to nearest, ties to even: add just under half a unit, plus 1 if the upper half is odd.
        rounding = np.uint32(0x7FFF) + ((bits[n] >> np.uint32(16)) & np.uint32(1))
        stored[n] = np.uint16((bits[n] + rounding) >> np.uint32(16))


def _by_storage(of_float32: Callable[..., Any], of_bfloat16: Callable[..., Any]) -> Callable[..., Any]:
    """Return a function of (block, bits) that dispatches on the block's dtype, in Python and in Numba."""

    def either(block: np.ndarray, bits: np.ndarray) -> Any:
        return (of_bfloat16 if block.dtype == np.uint16 else of_float32)(block, bits)

    overload(either)(lambda block, bits: of_bfloat16 if block.dtype == types.uint16 else of_float32)
    return either


opened = _by_storage(_same, _widen)
"""Return a block's values as float32. For bfloat16, `bits` is a uint32 buffer that can hold the block."""
room = _by_storage(_same, _room)
"""Return the float32 buffer for a block's new values, which `close` then stores."""
close = _by_storage(_nothing, _narrow)
"""Store the values from `room` in the block, rounded to nearest with ties to even."""
