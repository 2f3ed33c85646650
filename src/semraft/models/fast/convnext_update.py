"""The fast paths of SEA-RAFT's update block."""

from collections.abc import Iterable, Sequence
from typing import NamedTuple, cast

import numpy as np
import torch
from jaxtyping import Float
from torch import Tensor, nn
from torch.nn import functional as F

from semraft.models.fast.equations import runs_as_written
from semraft.models.fast.update import Kernels
from semraft.ops.kernels.backends import without_autocast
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


class BlockConstants(NamedTuple):
    """The prepared weights of a `ConvNeXtBlock`."""

    expand: Kernel
    from_expanded: Kernel
    from_input: Kernel
    fused: tuple[np.ndarray, ...] | None
    """The same for the CPU kernel, if that can be used."""


class FastConvNeXtBlock(nn.Module):
    """Runs a `ConvNeXtBlock` on the concatenation of several inputs.

    The last three layers are linear, so `prepare` multiplies them into one matrix, which has a third of the
    rows of `contract`.
    """

    depthwise: nn.Conv2d
    norm: nn.LayerNorm
    expand: nn.Linear
    contract: nn.Linear
    scale: nn.Parameter
    to_hidden: Convolution

    def _equations(self, x: Tensor) -> Tensor:
        raise NotImplementedError  # The subclass in `models` holds the equations.

    def prepare(self, like: Float[Tensor, "B _ h w"]) -> BlockConstants | None:
        """Prepare the weights for all iterations of a pair, or return None if the layers must be called."""
        if runs_as_written(type(self)._equations) or not self._has_plain_layers():
            return None
        with without_autocast(like.device):
            scaled = self.to_hidden.weight.flatten(1) * self.scale
            weight, bias = scaled @ self.contract.weight, scaled @ self.contract.bias
        fused = None
        has_whole_vectors = not any(size % convnext_numba.STEP for size in fixed_shape(scaled))
        if has_whole_vectors and has_float32_kernels(weight) and not torch.is_grad_enabled():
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
            type(self).__base__ is FastConvNeXtBlock
            and is_plain(self, type(self))  # A hook of the block may compute `scale`, as pruning does.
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
        if constants is None:
            return self._equations(x)
        mixed = self.norm(self.depthwise(x).permute(0, 2, 3, 1))
        expanded = F.gelu(convolve(mixed.permute(0, 3, 1, 2), constants.expand))
        return convolve(x, constants.from_input) + convolve(expanded, constants.from_expanded)


class ConvNeXtConstants(NamedTuple):
    """The values that all iterations of a pair share."""

    context: Tensor
    kernels: Kernels
    blocks: list[BlockConstants | None]


class FastConvNeXtUpdate(nn.Module):
    """Prepares the layers of a `ConvNeXtUpdate`."""

    motion_encoder: nn.Module
    blocks: nn.ModuleList

    def prepare(self, context: Float[Tensor, "B C h w"]) -> ConvNeXtConstants:
        """Compute the constants of a pair from its context features."""
        blocks = [block.prepare(context) for block in cast(Iterable[FastConvNeXtBlock], self.blocks)]
        return ConvNeXtConstants(context, prepare_all(self.motion_encoder, context), blocks)
