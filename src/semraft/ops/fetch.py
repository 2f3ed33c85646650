"""Batched copies from an accelerator to the CPU. Every separate copy would synchronize with the device."""

from collections.abc import Sequence

import torch
from torch import Tensor


def copy_to_cpu(tensors: Sequence[Tensor]) -> list[Tensor]:
    """Return the tensors detached and on the CPU, using a single transfer for all of them."""
    device_tensors = [tensor.detach() for tensor in tensors if tensor.device.type != "cpu"]
    if not device_tensors:
        return [tensor.detach() for tensor in tensors]
    flat = torch.cat([tensor.flatten() for tensor in device_tensors]).cpu()
    parts = iter(torch.split(flat, [tensor.numel() for tensor in device_tensors]))
    return [
        tensor.detach() if tensor.device.type == "cpu" else next(parts).view(tensor.shape).to(tensor.dtype)
        for tensor in tensors
    ]
