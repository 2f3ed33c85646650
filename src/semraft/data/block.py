"""A batch as one block of bytes: from a loader process, through pinned memory, to the device.

Fields keep the small types of their samples on the way: as float32 and int64 they are two and a half times
the bytes, and a loader process, pinned memory and the bus are held up by every one. One block, because each
tensor that comes from another process costs its receiver a connection, and a descriptor until it is freed.
"""

from collections.abc import Collection, Sequence
from dataclasses import dataclass, replace
from math import prod
from typing import Any, NamedTuple

import numpy as np
import torch
from jaxtyping import UInt8
from torch import Tensor

from semraft.sample import OPTIONAL_FIELDS, FlowBatch, FlowSample

ALIGNED_BYTES = 64
"""Fields begin at multiples of it: a device reads no number across its own unit of memory."""
BYTES_PER_PIXEL = {
    **{"image1": 3, "image2": 3, "flow": 8, "valid": 1, "valid_noc": 1, "backward_flow": 8},
    **{"backward_valid": 1, "labels1": 1, "labels2": 1, "instances1": 4, "instances2": 4},
    **{"occluded1": 1, "occluded2": 1, "moving1": 1},
}
"""The size of each field of a sample."""


class Place(NamedTuple):
    """The place of a field in a block."""

    first_byte: int
    shape: tuple[int, ...]
    dtype: torch.dtype

    def of(self, content: UInt8[Tensor, " N"]) -> Tensor:
        """The field, not copied."""
        size = prod(self.shape) * self.dtype.itemsize
        return content[self.first_byte : self.first_byte + size].view(self.dtype).view(self.shape)


@dataclass(frozen=True, slots=True)
class Block:
    """Samples of one size, stacked field by field in their own types, channels last."""

    ids: tuple[str, ...]
    content: UInt8[Tensor, " N"]
    places: dict[str, Place]
    """Field -> where it lies; a field that is not asked for, or that any sample lacks, is not there."""

    def pin_memory(self) -> "Block":
        """The same in page-locked memory. DataLoader calls it, in a thread of the training process."""
        return replace(self, content=self.content.pin_memory())

    def on(self, device: torch.device) -> FlowBatch:
        """The batch on a device: channels first and float32, or int64, or bool; converted there."""
        content, fields = self.content.to(device, non_blocking=is_pinned_for(device)), dict[str, Any]()
        for name, place in self.places.items():
            field = place.of(content)
            if field.ndim == 4:
                field = field.permute(0, 3, 1, 2).to(torch.float32, memory_format=torch.contiguous_format)
            elif field.dtype != torch.bool:
                field = field.to(torch.int64)
            fields[name] = field
        return FlowBatch(ids=self.ids, **fields)


def is_pinned_for(device: torch.device) -> bool:
    """True where batches wait in page-locked memory, which CUDA copies from while it computes."""
    return device.type == "cuda"


def block_bytes(samples: int, size: tuple[int, int], optional: Collection[str]) -> int:
    """Compute an upper bound on the size of a block of `samples` samples with the given optional fields."""
    fields = ("image1", "image2", "flow", "valid", *optional)
    return sum(samples * prod(size) * BYTES_PER_PIXEL[name] + ALIGNED_BYTES for name in fields)


def block_of(samples: Sequence[FlowSample], optional: Collection[str] = OPTIONAL_FIELDS) -> Block:
    """Stacks samples of one size; of the optional fields those that are named."""
    places, end = dict[str, Place](), 0
    for name in ("image1", "image2", "flow", "valid", *optional):
        arrays = [getattr(sample, name) for sample in samples]
        if all(array is not None for array in arrays):
            first_byte = -(-end // ALIGNED_BYTES) * ALIGNED_BYTES
            dtype = torch.from_numpy(arrays[0][:0]).dtype
            places[name] = Place(first_byte, (len(arrays), *arrays[0].shape), dtype)
            end = first_byte + sum(array.nbytes for array in arrays)
    content = torch.empty(end, dtype=torch.uint8)
    for name, place in places.items():
        np.stack([getattr(sample, name) for sample in samples], out=place.of(content).numpy())
    return Block(tuple(sample.id for sample in samples), content, places)
