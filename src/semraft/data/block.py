"""Packing of a batch into one buffer, for the transfer from a loader worker to the device.

The fields keep the compact types of the samples during the transfer, because float32 and int64 would take 2.5
times as many bytes. They share one block, because every tensor from another process costs the receiver a
connection and a file descriptor.
"""

from collections.abc import Collection, Sequence
from dataclasses import dataclass, replace
from math import prod
from typing import Any, NamedTuple

import numpy as np
import torch
from jaxtyping import UInt8
from torch import Tensor

from semraft.data.checks.sample_checks import LAYOUTS
from semraft.sample import OPTIONAL_FIELDS, FlowBatch, FlowSample
from semraft.sample.samples import CLASS_FIELDS, DERIVED_FIELDS

ALIGNED_BYTES = 64
"""Fields start at multiples of this size, because devices require aligned reads."""
BYTES_PER_PIXEL = {name: np.dtype(kind).itemsize * prod(shape) for name, (kind, *shape) in LAYOUTS.items()}
"""The size of each field of a sample."""
BYTES_PER_PIXEL |= dict.fromkeys((*DERIVED_FIELDS, *CLASS_FIELDS.values()), 1)
_ALL_OPTIONAL = (*OPTIONAL_FIELDS, *DERIVED_FIELDS, *CLASS_FIELDS.values())


class Place(NamedTuple):
    """The position, shape and type of a field in a block."""

    first_byte: int
    shape: tuple[int, ...]
    dtype: torch.dtype

    def of(self, content: UInt8[Tensor, " N"]) -> Tensor:
        """Return the field as a view of the block's content."""
        size = prod(self.shape) * self.dtype.itemsize
        return content[self.first_byte : self.first_byte + size].view(self.dtype).view(self.shape)


@dataclass(frozen=True, slots=True)
class Block:
    """Samples of one size, stacked field by field in their original types with the channels last."""

    ids: tuple[str, ...]
    content: UInt8[Tensor, " N"]
    places: dict[str, Place]
    """The position of each field. A field is omitted if it was not requested or if any sample lacks it."""

    def pin_memory(self) -> Block:
        """Return the block in page-locked memory. DataLoader calls this in its pinning thread."""
        return replace(self, content=self.content.pin_memory())

    def on(self, device: torch.device) -> FlowBatch:
        """Copy the block to a device, and convert it there to float32, int64 and bool, channels first."""
        content, fields = self.content.to(device, non_blocking=is_pinned_for(device)), dict[str, Any]()
        for name, place in self.places.items():
            field = place.of(content)
            if field.ndim == 4:
                field = field.permute(0, 3, 1, 2).to(torch.float32, memory_format=torch.contiguous_format)
            elif field.dtype == torch.bool:
                field = field.clone()  # A view would keep the whole block, which may be in shared memory.
            else:
                field = field.to(torch.int64)
            fields[name] = field
        return FlowBatch(ids=self.ids, **fields)


def is_pinned_for(device: torch.device) -> bool:
    """Return whether batches for a device use page-locked memory, which CUDA can copy while it computes."""
    return device.type == "cuda"


def block_bytes(samples: int, size: tuple[int, int], optional: Collection[str]) -> int:
    """Compute an upper bound on the size of a block of `samples` samples with the given optional fields."""
    fields = ("image1", "image2", "flow", "valid", *optional)
    return sum(samples * prod(size) * BYTES_PER_PIXEL[name] + ALIGNED_BYTES for name in fields)


def block_of(samples: Sequence[FlowSample], optional: Collection[str] = _ALL_OPTIONAL) -> Block:
    """Stack samples of one size into a block, including only the `optional` fields that are named."""
    places, end = dict[str, Place](), 0
    for name in ("image1", "image2", "flow", "valid", *optional):
        arrays = [getattr(sample, name) for sample in samples]
        if all(array is not None for array in arrays):
            first_byte = -(-end // ALIGNED_BYTES) * ALIGNED_BYTES
            dtype = torch.from_numpy(np.empty(0, arrays[0].dtype)).dtype
            places[name] = Place(first_byte, (len(arrays), *arrays[0].shape), dtype)
            end = first_byte + sum(array.nbytes for array in arrays)
    content = torch.empty(end, dtype=torch.uint8, device="cpu")
    for name, place in places.items():
        np.stack([getattr(sample, name) for sample in samples], out=place.of(content).numpy())
    return Block(tuple(sample.id for sample in samples), content, places)
