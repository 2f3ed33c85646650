"""Reuse of a frame's features by the two pairs of a video that contain it."""

import threading
import zlib
from collections.abc import Hashable
from contextlib import AbstractContextManager
from dataclasses import dataclass, field
from typing import Any

import torch
from torch import Tensor, nn

from semraft.models.iterative import IterativeNetwork
from semraft.models.network import FlowNetwork, list_modules
from semraft.ops.kernels.plain_layers import has_hooks
from semraft.sample import Image
from semraft.sample.geometry.derived import cache_of


@dataclass
class _Slot:
    """The features of a frame between their two uses. With the lock, only one thread computes them."""

    features: Tensor | None = None
    lock: AbstractContextManager[object] = field(default_factory=threading.Lock)


def shared_features(
    model: FlowNetwork, frames: tuple[Image, Image], images: list[Tensor], settings: Hashable
) -> tuple[Tensor, Tensor] | None:
    """Return the features of two frames of a video, or None if the network must compute them itself.

    Args:
        frames: The frames, which keep their features if they are marked with `imaging.derived.enable_cache`.
        images: The same frames as the network reads them.
        settings: Whatever else the features depend on.
    """
    cache1, cache2 = map(cache_of, frames)
    if cache1 is None or cache2 is None or not isinstance(model, IterativeNetwork):
        return None
    if model.encodes_together(images[0].device) or _may_change_images(model):
        return None
    if (encoder := _describe_encoder(model)) is None:
        return None
    key = model, encoder, images[0].device, images[0].dtype, settings

    def take(cache: dict[Hashable, Any], image: Tensor) -> Tensor:
        slot: _Slot = cache.setdefault(key, _Slot())
        with slot.lock:
            known = slot.features
            features = IterativeNetwork.encode(model, image) if known is None else known
            # The second use is the last one, and the frame may wait long in a queue.
            slot.features = features if known is None else None
        return features

    # Frame 2 comes first, because the thread of the preceding pair may be encoding frame 1.
    features2 = take(cache2, images[1])
    return take(cache1, images[0]), features2


def _may_change_images(model: IterativeNetwork) -> bool:
    """Return whether a call of the network runs a user's hooks or `forward`, which `encode` would bypass."""
    if getattr(model.forward, "__func__", None) is not IterativeNetwork.forward:
        return True
    return any(map(has_hooks, list_modules(model)))


def _describe_encoder(model: IterativeNetwork) -> Hashable | None:
    """Return a value that changes if a caller trains or edits the network between two frames.

    It reads the tensors, because torch counts neither a write through `.data` nor a fused optimizer's step.
    The result is None if a tensor is not a plain array, such as a quantized weight.
    """
    is_built_in = type(model).__module__.startswith("semraft.")
    encoder = model.get_submodule("feature_encoder") if is_built_in else model
    modules = list_modules(encoder)
    checksum = 0
    for module in modules:
        for tensor in (*module._parameters.values(), *module._buffers.values()):
            if tensor is None:
                continue
            if type(tensor) not in (Tensor, nn.Parameter) or tensor.is_quantized:
                return None
            checksum = zlib.crc32(_read_bytes(tensor), checksum)
    settings: tuple[Any, ...] = tuple(
        (type(module), name, value)
        for module in (model, *modules)
        for name, value in vars(module).items()
        if name[0] != "_" and isinstance(value, (str, int, float))
    )
    return checksum, settings


def _read_bytes(tensor: Tensor) -> memoryview:
    if tensor.dtype != torch.float32 or tensor.layout != torch.strided:  # NumPy lacks some of torch's types.
        tensor = tensor.detach().to_dense().contiguous().flatten().view(torch.uint8)
    return tensor.numpy(force=True).ravel().data
