"""SEA-RAFT's update block, in which ConvNeXt blocks take the place of RAFT's recurrent units."""

import torch
from jaxtyping import Float
from torch import Tensor, nn
from torch.nn import functional as F

from semraft.models.update import MotionEncoder

INITIAL_SCALE = 1e-6


class ConvNeXtBlock(nn.Module):
    """A ConvNeXt block (Liu et al., CVPR 2022), followed by a projection to the hidden state."""

    def __init__(self, channels: int, hidden_channels: int) -> None:
        super().__init__()
        self.depthwise = nn.Conv2d(channels, channels, 7, padding=3, groups=channels)
        self.norm = nn.LayerNorm(channels, eps=1e-6)
        self.expand = nn.Linear(channels, 4 * hidden_channels)
        self.contract = nn.Linear(4 * hidden_channels, channels)
        self.scale = nn.Parameter(torch.full((channels,), INITIAL_SCALE))
        self.to_hidden = nn.Conv2d(channels, hidden_channels, 1)

    def forward(self, x: Float[Tensor, "B C h w"]) -> Float[Tensor, "B H h w"]:
        mixed = self.norm(self.depthwise(x).permute(0, 2, 3, 1))
        change = self.scale * self.contract(F.gelu(self.expand(mixed)))
        hidden: Tensor = self.to_hidden(x + change.permute(0, 3, 1, 2))
        return hidden


class ConvNeXtUpdate(nn.Module):
    """A motion encoder and two ConvNeXt blocks that read the hidden state, the context and the motion."""

    def __init__(self, motion_encoder: MotionEncoder, hidden_channels: int, context_channels: int) -> None:
        super().__init__()
        self.channels = (hidden_channels, context_channels)
        self.motion_encoder = motion_encoder
        width = hidden_channels + context_channels + motion_encoder.out_channels
        self.blocks = nn.ModuleList(ConvNeXtBlock(width, hidden_channels) for _ in range(2))

    def forward(
        self,
        hidden: Float[Tensor, "B H h w"],
        context: Float[Tensor, "B C h w"],
        correlation: Float[Tensor, "B D h w"],
        flow: Float[Tensor, "B 2 h w"],
    ) -> Float[Tensor, "B H h w"]:
        """Return the new hidden state."""
        motion = self.motion_encoder(correlation, flow)
        for block in self.blocks:
            hidden = block(torch.cat([hidden, context, motion], dim=1))
        return hidden
