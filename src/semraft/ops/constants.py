"""Small tables on a device. Each is copied there once, because a copy would wait for the device."""

from functools import cache
from typing import Any

import torch
from torch import Tensor


def constant(values: tuple[Any, ...], device: torch.device) -> Tensor:
    """Return a tuple of numbers, or of such tuples, as a tensor that must not be changed."""
    if torch.compiler.is_compiling() or device.type == "cpu":
        return torch.tensor(values, device=device)
    return _copy_once(values, device)


@cache  # A CUDA graph may read a table, so none is ever dropped.
def _copy_once(values: tuple[Any, ...], device: torch.device) -> Tensor:
    with torch.inference_mode(False):
        return torch.tensor(values, device=device)
