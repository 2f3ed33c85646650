"""Batched copies from an accelerator to the CPU. Every separate copy would synchronize with the device."""

from collections.abc import Callable, Sequence

import torch
from torch import Tensor


def start_copy_to_cpu(tensors: Sequence[Tensor]) -> Callable[[], list[Tensor]]:
    """Begin one transfer of tensors from the current device. Afterwards, they may be overwritten.

    Returns:
        A function that returns the copies. It waits for the transfer, but not for any later work.
    """
    device = tensors[0].device
    copy = torch.cat([tensor.detach().flatten() for tensor in tensors]).to("cpu", non_blocking=True)
    is_copied = None if device.type == "cpu" else torch.Event(device)
    if is_copied is not None:
        is_copied.record()

    def finish() -> list[Tensor]:
        if is_copied is not None:
            is_copied.synchronize()
        parts = torch.split(copy.clone(), [tensor.numel() for tensor in tensors])  # The clone is not pinned.
        return [part.view(tensor.shape).to(tensor.dtype) for part, tensor in zip(parts, tensors, strict=True)]

    return finish
