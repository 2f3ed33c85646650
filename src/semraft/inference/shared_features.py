"""Reuse of a frame's features by the two pairs of a video that contain it."""

import threading
from collections.abc import Hashable
from contextlib import AbstractContextManager
from dataclasses import dataclass, field
from typing import Any

from torch import Tensor

from semraft.geometry.derived import cache_of
from semraft.models.inputs import accepts_keywords
from semraft.models.iterative import IterativeNetwork
from semraft.models.network import FlowNetwork
from semraft.sample import Image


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
        frames: The frames, which keep their features if they are marked with `geometry.derived.share`.
        images: The same frames as the network reads them.
        settings: Whatever else the features depend on.
    """
    cache1, cache2 = map(cache_of, frames)
    if cache1 is None or cache2 is None or not isinstance(model, IterativeNetwork):
        return None
    if model.encodes_together(images[0].device) or not accepts_keywords(model.forward, ["features"]):
        return None
    # A caller may train or move the network between two frames.
    updates = sum(weight._version for weight in model.parameters() if not weight.is_inference())
    key = model, updates, images[0].device, images[0].dtype, settings

    def take(cache: dict[Hashable, Any], image: Tensor) -> Tensor:
        slot: _Slot = cache.setdefault(key, _Slot())
        with slot.lock:
            known = slot.features
            features = model.encode(image) if known is None else known
            # The second use is the last one, and the frame may wait long in a queue.
            slot.features = features if known is None else None
        return features

    # Frame 2 comes first, because the thread of the preceding pair may be encoding frame 1.
    features2 = take(cache2, images[1])
    return take(cache1, images[0]), features2
