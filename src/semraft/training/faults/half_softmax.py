"""Convex upsampling with its softmax in float16, as the original study's code computed it.

docs/findings.md explains why this can make the upsampling collapse.
"""

from collections.abc import Callable, Iterator
from contextlib import contextmanager
from typing import Any

import torch
from jaxtyping import Float
from torch import Tensor
from torch.nn import functional as F

from semraft.config import ModelConfig
from semraft.models.encoder import STRIDE
from semraft.models.iterative import IterativeNetwork
from semraft.models.network import FlowNetwork
from semraft.models.update import upsample_convex
from semraft.models.weights import build_model, resolve_arch
from semraft.system.notices import option
from semraft.training.faults.fault_config import HALF_SOFTMAX

SCALED_GRADIENT = 2.0**12
"""The size to which the largest gradient is scaled before it is rounded. A sum of nine does not overflow."""


class _HalfSoftmax(torch.autograd.Function):
    """A softmax over the second axis, which rounds to float16 where torch's CUDA kernels do.

    A gradient scaler keeps small gradients from vanishing in float16, but only runs on a GPU have one. The
    backward pass therefore scales by a power of two itself, which changes no other rounding.
    """

    @staticmethod
    def forward(ctx: Any, logits: Tensor) -> Tensor:
        weights = _round_to_half(_round_to_half(logits).softmax(dim=1))
        ctx.save_for_backward(weights)
        return weights

    @staticmethod
    def backward(ctx: Any, gradient: Tensor) -> Tensor:
        (weights,) = ctx.saved_tensors
        largest = gradient.abs().amax().clamp(min=1e-20)
        scale = torch.exp2(torch.log2(SCALED_GRADIENT / largest).floor())
        products = _round_to_half(_round_to_half(scale * gradient) * weights)
        return _round_to_half(products - weights * products.sum(dim=1, keepdim=True)) / scale


def _round_to_half(values: Tensor) -> Tensor:
    return values.half().to(values.dtype)


def upsample_with_half_softmax(
    cells: Float[Tensor, "B C h w"], mask: Float[Tensor, "B 576 h w"]
) -> Float[Tensor, "B C 8*h 8*w"]:
    """Compute `models.update.upsample_convex` with nine float16 weights, whose sum is not exactly 1."""
    batch, channels, height, width = cells.shape
    apply: Any = _HalfSoftmax.apply
    weights = apply(mask.to(cells.dtype).reshape(batch, 9, STRIDE**2, height * width))
    neighbors = F.unfold(cells, 3, padding=1).view(batch, channels, 9, 1, height * width)
    pixels = (weights[:, None] * neighbors).sum(dim=2)
    return F.pixel_shuffle(pixels.view(batch, channels * STRIDE**2, height, width), STRIDE)


@contextmanager
def upsampling_with(model: FlowNetwork, upsample: Callable[[Tensor, Tensor], Tensor]) -> Iterator[None]:
    """Replace a network's `upsample_convex`. The backward pass may recompute it, so it belongs inside too."""
    assert isinstance(model, IterativeNetwork)
    model._altered_upsampling = upsample
    try:
        yield
    finally:
        del model._altered_upsampling


def require_convex_upsampling(config: ModelConfig) -> None:
    """Raise a ValueError unless a run's network calls the upsampling that the alteration replaces."""
    model = build_model(resolve_arch(config), seed=0).eval()
    masks = []

    def upsample(cells: Tensor, mask: Tensor) -> Tensor:
        masks.append(mask)
        return upsample_convex(cells, mask)

    if isinstance(model, IterativeNetwork):
        images = torch.full((1, 3, 128, 128), 128.0)
        labels = torch.zeros(1, 128, 128, dtype=torch.int64)
        with torch.no_grad(), upsampling_with(model, upsample):
            model(images, images, 1, labels1=labels, labels2=labels)
    if not masks:
        raise ValueError(
            f"{option('altered', HALF_SOFTMAX)} alters the convex upsampling of RAFT or SEA-RAFT, which "
            f"network {model.arch!r} does not use: train large, tiny, sea-raft-s or sea-raft-m"
        )
