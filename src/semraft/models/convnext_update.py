"""SEA-RAFT's update block, in which ConvNeXt blocks take the place of RAFT's recurrent units."""

from collections.abc import Iterable, Sequence
from typing import NamedTuple, cast

import numpy as np
import torch
from jaxtyping import Float
from torch import Tensor, nn
from torch.nn import functional as F

from semraft.models.update import Kernels, MotionEncoder
from semraft.ops.kernels.conv2d import (
    Convolution,
    Kernel,
    convolve,
    has_float32_kernels,
    has_same_padding,
    is_plain_convolution,
    prepare,
    prepare_all,
)
from semraft.ops.kernels.cpu import convnext_numba
from semraft.ops.kernels.plain_layers import is_plain
from semraft.ops.kernels.switch import fixed_shape

INITIAL_SCALE = 1e-6


class BlockConstants(NamedTuple):
    """The prepared weights of a `ConvNeXtBlock`."""

    expand: Kernel
    from_expanded: Kernel
    from_input: Kernel
    fused: tuple[np.ndarray, ...] | None
    """The same for the CPU kernel, if that can be used."""


class ConvNeXtBlock(nn.Module):
    """A ConvNeXt block (Liu et al., CVPR 2022), followed by a projection to the hidden state.

    It computes to_hidden(x + scale * contract(gelu(expand(norm(depthwise(x)))))). The last three layers are
    linear, so `prepare` multiplies them into one matrix, which has a third of the rows of `contract`.
    """

    def __init__(self, channels: int, hidden_channels: int) -> None:
        super().__init__()
        self.depthwise = nn.Conv2d(channels, channels, 7, padding=3, groups=channels)
        self.norm = nn.LayerNorm(channels, eps=1e-6)
        self.expand = nn.Linear(channels, 4 * hidden_channels)
        self.contract = nn.Linear(4 * hidden_channels, channels)
        self.scale = nn.Parameter(torch.full((channels,), INITIAL_SCALE))
        self.to_hidden = Convolution(channels, hidden_channels, 1)

    def prepare(self, like: Float[Tensor, "B _ h w"]) -> BlockConstants | None:
        """Prepare the weights for all iterations of a pair, or return None if the layers must be called."""
        if not self._has_plain_layers():
            return None
        with torch.autocast(like.device.type, enabled=False):
            scaled = self.to_hidden.weight.flatten(1) * self.scale
            weight, bias = scaled @ self.contract.weight, scaled @ self.contract.bias
        fused = None
        if has_float32_kernels(weight) and not torch.is_grad_enabled():
            last = torch.cat([weight, self.to_hidden.weight.flatten(1)], dim=1)
            last_bias = bias + cast(Tensor, self.to_hidden.bias)
            fused = convnext_numba.arrange_weights(self.depthwise, self.norm, self.expand, last, last_bias)
        return BlockConstants(
            prepare(self.expand.weight[..., None, None], self.expand.bias, like),
            prepare(weight[..., None, None], bias, like),
            self.to_hidden.prepare(like),
            fused,
        )

    def _has_plain_layers(self) -> bool:
        """Return whether all layers are plain and have the settings of a new block."""
        return (
            is_plain(self, ConvNeXtBlock)  # A hook of the block may compute `scale`, as pruning does.
            and is_plain(self.depthwise, nn.Conv2d)
            and is_plain(self.norm, nn.LayerNorm)
            and is_plain(self.expand, nn.Linear)
            and is_plain(self.contract, nn.Linear)
            and is_plain_convolution(self.to_hidden)
            and has_same_padding(self.depthwise)
            and fixed_shape(self.depthwise.weight)[1:] == (1, 7, 7)
            and self.to_hidden.kernel_size == (1, 1)
            and self.expand.out_features == 4 * self.to_hidden.out_channels
            and all(
                layer.bias is not None for layer in (self.depthwise, self.norm, self.expand, self.contract)
            )
        )

    def forward(self, parts: Sequence[Tensor], constants: BlockConstants | None) -> Float[Tensor, "B H h w"]:
        if constants is not None and constants.fused is not None:
            return convnext_numba.apply_block(parts, constants.fused, self.norm.eps)
        x = torch.cat(list(parts), dim=1)
        mixed = self.norm(self.depthwise(x).permute(0, 2, 3, 1))
        if constants is None:
            change = self.scale * self.contract(F.gelu(self.expand(mixed)))
            return cast(Tensor, self.to_hidden(x + change.permute(0, 3, 1, 2)))
        expanded = F.gelu(convolve(mixed.permute(0, 3, 1, 2), constants.expand))
        return convolve(x, constants.from_input) + convolve(expanded, constants.from_expanded)


class ConvNeXtConstants(NamedTuple):
    """The values that all iterations of a pair share."""

    context: Tensor
    kernels: Kernels
    blocks: list[BlockConstants | None]


class ConvNeXtUpdate(nn.Module):
    """A motion encoder and two ConvNeXt blocks that read the hidden state, the context and the motion."""

    def __init__(self, motion_encoder: MotionEncoder, hidden_channels: int, context_channels: int) -> None:
        super().__init__()
        self.channels = (hidden_channels, context_channels)
        self.motion_encoder = motion_encoder
        width = hidden_channels + context_channels + motion_encoder.out_channels
        self.blocks = nn.ModuleList(ConvNeXtBlock(width, hidden_channels) for _ in range(2))

    def prepare(self, context: Float[Tensor, "B C h w"]) -> ConvNeXtConstants:
        """Compute the constants of a pair from its context features."""
        blocks = [block.prepare(context) for block in cast(Iterable[ConvNeXtBlock], self.blocks)]
        return ConvNeXtConstants(context, prepare_all(self.motion_encoder, context), blocks)

    def forward(
        self,
        hidden: Float[Tensor, "B H h w"],
        constants: ConvNeXtConstants,
        correlation: Float[Tensor, "B D h w"],
        flow: Float[Tensor, "B 2 h w"],
    ) -> Float[Tensor, "B H h w"]:
        """Return the new hidden state."""
        motion = self.motion_encoder(correlation, flow, constants.kernels)
        # In half precision, the encoder appends the flow's remainder, which a layer norm cannot read.
        motion = motion[:, : self.motion_encoder.out_channels]
        for block, of_block in zip(self.blocks, constants.blocks, strict=True):
            hidden = block((hidden, constants.context, motion), of_block)
        return hidden
