"""SEA-RAFT's update block, in which ConvNeXt blocks take the place of RAFT's recurrent units.

A layer's `_equations` are its forward pass, as in `update.py`.
"""

import torch
from jaxtyping import Float
from torch import Tensor, nn
from torch.nn import functional as F

from semraft.models.fast.convnext_update import ConvNeXtConstants, FastConvNeXtBlock, FastConvNeXtUpdate
from semraft.models.fast.equations import has_fast_path
from semraft.models.update import MotionEncoder
from semraft.ops.kernels.conv2d import Convolution

INITIAL_SCALE = 1e-6


class ConvNeXtBlock(FastConvNeXtBlock):
    """A ConvNeXt block (Liu et al., CVPR 2022), followed by a projection to the hidden state."""

    def __init__(self, channels: int, hidden_channels: int) -> None:
        super().__init__()
        self.depthwise = nn.Conv2d(channels, channels, 7, padding=3, groups=channels)
        self.norm = nn.LayerNorm(channels, eps=1e-6)
        self.expand = nn.Linear(channels, 4 * hidden_channels)
        self.contract = nn.Linear(4 * hidden_channels, channels)
        self.scale = nn.Parameter(torch.full((channels,), INITIAL_SCALE))
        self.to_hidden = Convolution(channels, hidden_channels, 1)

    @has_fast_path
    def _equations(self, x: Float[Tensor, "B C h w"]) -> Float[Tensor, "B H h w"]:
        mixed = self.norm(self.depthwise(x).permute(0, 2, 3, 1))
        change = self.scale * self.contract(F.gelu(self.expand(mixed)))
        hidden: Tensor = self.to_hidden(x + change.permute(0, 3, 1, 2))
        return hidden


class ConvNeXtUpdate(FastConvNeXtUpdate):
    """A motion encoder and two ConvNeXt blocks that read the hidden state, the context and the motion."""

    def __init__(self, motion_encoder: MotionEncoder, hidden_channels: int, context_channels: int) -> None:
        super().__init__()
        self.channels = (hidden_channels, context_channels)
        self.motion_encoder: MotionEncoder = motion_encoder
        width = hidden_channels + context_channels + motion_encoder.out_channels
        self.blocks = nn.ModuleList(ConvNeXtBlock(width, hidden_channels) for _ in range(2))

    def forward(
        self,
        hidden: Float[Tensor, "B H h w"],
        constants: ConvNeXtConstants,
        correlation: Float[Tensor, "B D h w"],
        flow: Float[Tensor, "B 2 h w"],
    ) -> Float[Tensor, "B H h w"]:
        """Return the new hidden state. `constants` is the result of `prepare(context)`."""
        motion = self.motion_encoder(correlation, flow, constants.kernels)
        # In half precision, the encoder appends the flow's remainder, which a layer norm cannot read.
        motion = motion[:, : self.motion_encoder.out_channels]
        for block, of_block in zip(self.blocks, constants.blocks, strict=True):
            hidden = block((hidden, constants.context, motion), of_block)
        return hidden
