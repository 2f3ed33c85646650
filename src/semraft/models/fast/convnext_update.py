"""The fast paths of SEA-RAFT's update block."""

from collections.abc import Callable, Sequence
from typing import NamedTuple, cast

import numpy as np
import torch
from jaxtyping import Float
from torch import Tensor, nn
from torch.nn import functional as F

from semraft.models.convnext_update import ConvNeXtBlock, ConvNeXtUpdate
from semraft.models.fast.update import takes_prepared, with_prepared
from semraft.ops.kernels.backends import without_autocast
from semraft.ops.kernels.conv2d import (
    Convolution,
    Kernel,
    computed_in,
    convolve,
    has_float32_kernels,
    has_same_padding,
    is_plain_convolution,
    prepare,
)
from semraft.ops.kernels.cpu import convnext_numba
from semraft.ops.kernels.equations import has_fast_path, is_edited
from semraft.ops.kernels.plain_layers import is_plain
from semraft.ops.kernels.switch import fixed_shape

for _layer in (ConvNeXtBlock, ConvNeXtUpdate):
    has_fast_path(_layer.forward)


class BlockConstants(NamedTuple):
    """The prepared weights of a `ConvNeXtBlock`."""

    expand: Kernel
    from_expanded: Kernel
    from_input: Kernel
    fused: tuple[np.ndarray, ...] | None
    """The same for the CPU kernel, if that can be used."""


def prepare_block(block: nn.Module, like: Float[Tensor, "B _ h w"]) -> BlockConstants | None:
    """Prepare a block's weights for all iterations of a pair, or return None if the block must be called.

    The last three layers are linear, so they are multiplied into one matrix, which has a third of the rows of
    `contract`.
    """
    if not is_plain(block, ConvNeXtBlock) or is_edited(ConvNeXtBlock.forward) or not _has_plain_layers(block):
        return None
    to_hidden = cast(Convolution, block.to_hidden)
    with without_autocast(like.device):
        scaled = to_hidden.weight.flatten(1) * block.scale
        weight, bias = scaled @ block.contract.weight, scaled @ block.contract.bias
    fused = None
    has_whole_vectors = not any(size % convnext_numba.STEP for size in fixed_shape(scaled))
    if has_whole_vectors and has_float32_kernels(weight) and not torch.is_grad_enabled():
        last = torch.cat([weight, to_hidden.weight.flatten(1)], dim=1)
        last_bias = bias + cast(Tensor, to_hidden.bias)
        fused = convnext_numba.arrange_weights(block.depthwise, block.norm, block.expand, last, last_bias)
    return BlockConstants(
        prepare(block.expand.weight[..., None, None], block.expand.bias, like),
        prepare(weight[..., None, None], bias, like),
        to_hidden.prepare(like),
        fused,
    )


def _has_plain_layers(block: ConvNeXtBlock) -> bool:
    """Return whether all layers are plain and have the settings of a new block."""
    return (
        is_plain(block.depthwise, nn.Conv2d)
        and is_plain(block.norm, nn.LayerNorm)
        and is_plain(block.expand, nn.Linear)
        and is_plain(block.contract, nn.Linear)
        and is_plain_convolution(block.to_hidden)
        and has_same_padding(block.depthwise)
        and fixed_shape(block.depthwise.weight)[1:] == (1, 7, 7)
        and block.to_hidden.kernel_size == (1, 1)
        and block.expand.out_features == 4 * block.to_hidden.out_channels
        and all(
            layer.bias is not None for layer in (block.depthwise, block.norm, block.expand, block.contract)
        )
    )


def run_block(
    block: ConvNeXtBlock, parts: Sequence[Tensor], constants: BlockConstants
) -> Float[Tensor, "B H h w"]:
    """Compute a block's output for the concatenation of several inputs."""
    if constants.fused is not None:
        return convnext_numba.apply_block(parts, constants.fused, block.norm.eps)
    x = torch.cat(list(parts), dim=1)
    mixed = block.norm(block.depthwise(x).permute(0, 2, 3, 1))
    expanded = F.gelu(convolve(mixed.permute(0, 3, 1, 2), constants.expand))
    return convolve(x, constants.from_input) + convolve(expanded, constants.from_expanded)


class ConvNeXtConstants(NamedTuple):
    """The values that all iterations of a pair share."""

    motion_encoder: Callable[..., Tensor]
    blocks: list[BlockConstants | None]


class FastConvNeXtUpdate(ConvNeXtUpdate):
    """The fast path of a `ConvNeXtUpdate`."""

    def prepare(self, like: Float[Tensor, "B _ h w"]) -> ConvNeXtConstants:
        """Prepare the weights for all iterations of a pair."""
        blocks = [prepare_block(block, like) for block in self.blocks]
        return ConvNeXtConstants(with_prepared(self.motion_encoder, like), blocks)

    def forward(
        self,
        hidden: Float[Tensor, "B H h w"],
        context: Float[Tensor, "B C h w"],
        correlation: Float[Tensor, "B D h w"],
        flow: Float[Tensor, "B 2 h w"],
        *,
        prepared: ConvNeXtConstants | None = None,
    ) -> Float[Tensor, "B H h w"]:
        if prepared is None:
            return super().forward(hidden, context, correlation, flow)
        motion = prepared.motion_encoder(correlation, flow)
        if computed_in(flow).itemsize == 2:
            # A layer norm cannot read the flow's remainder, which a fast motion encoder appends.
            motion = motion[:, :-4] if takes_prepared(self.motion_encoder) else motion.to(computed_in(flow))
        for block, constants in zip(self.blocks, prepared.blocks, strict=True):
            if constants is None:
                hidden = block(torch.cat([hidden, context, motion], dim=1))
            else:
                hidden = run_block(cast(ConvNeXtBlock, block), (hidden, context, motion), constants)
        return hidden
