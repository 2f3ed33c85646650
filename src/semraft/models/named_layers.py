"""The layers of any module by their names in `named_modules`, and the feature maps that they compute."""

import math
import threading
from collections.abc import Collection, Iterator, Mapping
from contextlib import ExitStack, contextmanager
from functools import partial
from typing import NamedTuple

import torch
from jaxtyping import Float
from torch import Tensor, nn
from torch.nn import functional as F
from torch.utils._pytree import tree_leaves

from semraft.models.correlation import in_full_precision
from semraft.models.encoder import STRIDE

MAX_CALLS = 2
"""An encoder runs at most once for each frame. A layer that runs more often belongs to the iterations."""
MAX_ASPECT_ERROR = 0.2
"""A map with another aspect ratio than the frame has other axes, such as the channels last."""


class LayerFeatures(NamedTuple):
    """The positions of both frames' features among the maps that a `Recorder` has collected for a layer."""

    first: int
    second: int | None
    """None if the layer runs only for frame 1, or for both frames together."""
    channels: int
    stride: int


class Recorder:
    """Collects the feature maps that some layers return in one call of their network.

    Attributes:
        padding: The left, right, top and bottom padding that was added to the images before the layers.
    """

    def __init__(self, layers: Mapping[str, nn.Module], images: Tensor) -> None:
        self.layers = layers
        self.batch, _, self.height, self.width = images.shape
        self.padding = [0, 0, 0, 0]
        self.calls: dict[str, list[list[Tensor]]] = {name: [] for name in layers}

    @contextmanager
    def recording(self) -> Iterator[None]:
        """Hook the layers during a `with` block."""
        with ExitStack() as hooks:
            for name, layer in self.layers.items():
                hooks.enter_context(
                    layer.register_forward_hook(partial(self._add, name, threading.get_ident()))
                )
            yield

    def _add(self, name: str, thread: int, _layer: nn.Module, _inputs: object, output: object) -> None:
        if threading.get_ident() == thread:  # Threads may share a network.
            tensors = [leaf for leaf in tree_leaves(output) if isinstance(leaf, Tensor) and leaf.ndim == 4]
            # The next layer may work in place.
            self.calls[name].append([tensor.clone() for tensor in tensors if tensor.is_floating_point()])

    def add_padding(self, padding: Collection[int]) -> None:
        """Record a further padding of the images."""
        self.padding = [known + added for known, added in zip(self.padding, padding, strict=True)]

    @property
    def padded_size(self) -> tuple[int, int]:
        """The height and the width of the images that the layers have seen."""
        return self.height + sum(self.padding[2:]), self.width + sum(self.padding[:2])

    def maps(self, name: str) -> list[Tensor]:
        """List the maps of a layer. A batch of both frames is divided in the two ways that networks use."""
        maps = []
        for tensor in tree_leaves(self.calls[name]):
            if len(tensor) == self.batch:
                maps.append(tensor)
            elif len(tensor) == 2 * self.batch:
                maps += [*tensor.chunk(2), tensor[::2], tensor[1::2]]
        return maps

    def read(self, name: str, position: int) -> Float[Tensor, "B C h w"]:
        """Return one of `maps` without the padding, which may end within a feature-map location."""
        features = in_full_precision(self.maps(name)[position])
        if not any(self.padding):
            return features
        left, right, top, bottom = self.padding
        height, width = self.padded_size
        affine = [
            [self.width / width, 0, (left - right) / width],
            [0, self.height / height, (top - bottom) / height],
        ]
        size = [*features.shape[:2], math.ceil(self.height / STRIDE), math.ceil(self.width / STRIDE)]
        with torch.autocast(features.device.type, enabled=False):
            grid = F.affine_grid(
                features.new_tensor(affine).expand(self.batch, 2, 3), size, align_corners=False
            )
        return F.grid_sample(features, grid, padding_mode="border", align_corners=False)


def locate_features(name: str, moving: Recorder, still: Recorder) -> LayerFeatures | None:
    """Find a layer's features of each frame, nearest to 1/8 resolution, or return None if it has none.

    Args:
        moving: The record of a batch with at least two pairs of different frames.
        still: The record of the same batch with frame 1 in the place of frame 2.
    """
    maps = moving.maps(name)
    repeated = still.maps(name)
    height, width = moving.padded_size
    positions = [
        position
        for position, features in enumerate(maps)
        if abs(math.log(features.shape[2] / features.shape[3] * width / height)) < MAX_ASPECT_ERROR
    ]
    if not positions or len(moving.calls[name]) > MAX_CALLS or len(maps) != len(repeated):
        return None
    shape = min(
        (maps[at].shape for at in positions), key=lambda shape: abs(math.log(STRIDE * shape[2] / height))
    )
    positions = [at for at in positions if maps[at].shape == shape]
    first = min(positions, key=lambda at: float((maps[at] - repeated[at]).norm()))
    twins = (
        at for at in positions if _agree(repeated[at], repeated[first]) and not _agree(maps[at], maps[first])
    )
    return LayerFeatures(first, next(twins, None), shape[1], round(height / shape[2]))


def _agree(features: Tensor, other: Tensor) -> bool:
    return bool((features - other).norm() <= 1e-5 * other.norm())


def list_layers(module: nn.Module) -> dict[str, nn.Module]:
    """Return the layers that have parameters, by name."""
    return {
        name: layer
        for name, layer in module.named_modules()
        if name and any(True for _ in layer.parameters())
    }


def keep_outermost(names: Collection[str]) -> list[str]:
    """Leave out the layers that lie inside another one."""
    return [name for name in names if not name.startswith(tuple(f"{outer}." for outer in names))]
