"""RAFT's update block, which maps correlation and flow to a flow update, and the upsampling of the flow."""

from itertools import pairwise

import torch
from jaxtyping import Float
from torch import Tensor, nn
from torch.nn import functional as F

from semraft.models.encoder import STRIDE


class MotionEncoder(nn.Module):
    """Encodes the correlation window and the current flow. The last two output channels are the flow."""

    def __init__(
        self,
        correlation_channels: int,
        correlation_widths: tuple[int, ...],
        flow_widths: tuple[int, int],
        out_channels: int,
    ) -> None:
        super().__init__()
        self.correlation = nn.Sequential(nn.Conv2d(correlation_channels, correlation_widths[0], 1), nn.ReLU())
        for widths in pairwise(correlation_widths):
            self.correlation.extend([nn.Conv2d(*widths, 3, padding=1), nn.ReLU()])
        self.flow = nn.Sequential(
            nn.Conv2d(2, flow_widths[0], 7, padding=3),
            nn.ReLU(),
            nn.Conv2d(*flow_widths, 3, padding=1),
            nn.ReLU(),
        )
        self.merge = nn.Conv2d(correlation_widths[-1] + flow_widths[1], out_channels - 2, 3, padding=1)
        self.out_channels = out_channels

    def forward(
        self, correlation: Float[Tensor, "B D h w"], flow: Float[Tensor, "B 2 h w"]
    ) -> Float[Tensor, "B M h w"]:
        features = torch.cat([self.correlation(correlation), self.flow(flow)], dim=1)
        return torch.cat([F.relu(self.merge(features)), flow], dim=1)


class ConvGRU(nn.Module):
    """A convolutional gated recurrent unit (RAFT, section 3.3).

    A faster equivalent runs in place of `forward` only as long as you have not edited or hooked this layer.
    """

    def __init__(
        self, hidden_channels: int, context_channels: int, motion_channels: int, kernel: tuple[int, int]
    ) -> None:
        super().__init__()
        self.channels = (hidden_channels, context_channels, motion_channels)
        padding = (kernel[0] // 2, kernel[1] // 2)
        self.update_gate = nn.Conv2d(sum(self.channels), hidden_channels, kernel, padding=padding)
        self.reset_gate = nn.Conv2d(sum(self.channels), hidden_channels, kernel, padding=padding)
        self.candidate = nn.Conv2d(sum(self.channels), hidden_channels, kernel, padding=padding)

    def forward(
        self,
        hidden: Float[Tensor, "B H h w"],
        context: Float[Tensor, "B C h w"],
        motion: Float[Tensor, "B M h w"],
    ) -> Float[Tensor, "B H h w"]:
        inputs = torch.cat([hidden, context, motion], dim=1)
        update = torch.sigmoid(self.update_gate(inputs))
        reset = torch.sigmoid(self.reset_gate(inputs))
        candidate = torch.tanh(self.candidate(torch.cat([reset * hidden, context, motion], dim=1)))
        return hidden + update * (candidate - hidden)  # The paper writes (1 - z) * h + z * q.


class UpdateBlock(nn.Module):
    """A motion encoder, one ConvGRU per kernel size, and the head that predicts the flow update."""

    def __init__(
        self,
        motion_encoder: MotionEncoder,
        hidden_channels: int,
        context_channels: int,
        kernels: tuple[tuple[int, int], ...],
        head_width: int,
    ) -> None:
        super().__init__()
        self.channels = (hidden_channels, context_channels)  # These split the context encoder's output.
        self.motion_encoder = motion_encoder
        self.recurrent_units = nn.ModuleList(
            ConvGRU(hidden_channels, context_channels, motion_encoder.out_channels, kernel)
            for kernel in kernels
        )
        self.flow_head = nn.Sequential(
            nn.Conv2d(hidden_channels, head_width, 3, padding=1),
            nn.ReLU(),
            nn.Conv2d(head_width, 2, 3, padding=1),
        )

    def forward(
        self,
        hidden: Float[Tensor, "B H h w"],
        context: Float[Tensor, "B C h w"],
        correlation: Float[Tensor, "B D h w"],
        flow: Float[Tensor, "B 2 h w"],
    ) -> tuple[Float[Tensor, "B H h w"], Float[Tensor, "B 2 h w"]]:
        """Return the new hidden state and the flow update, in units of 8 pixels."""
        motion = self.motion_encoder(correlation, flow)
        for unit in self.recurrent_units:
            hidden = unit(hidden, context, motion)
        return hidden, self.flow_head(hidden)


class MaskHead(nn.Module):
    """Predicts the logits of convex upsampling from the hidden state: 9 neighbors for each of 8x8 pixels."""

    def __init__(self, hidden_channels: int, width: int) -> None:
        super().__init__()
        self.layers = nn.Sequential(
            nn.Conv2d(hidden_channels, width, 3, padding=1),
            nn.ReLU(),
            nn.Conv2d(width, 9 * STRIDE**2, 1),
        )

    def forward(self, hidden: Float[Tensor, "B H h w"]) -> Float[Tensor, "B 576 h w"]:
        logits: Tensor = self.layers(hidden)
        # RAFT uses this factor to balance the gradients, and the public weights depend on it.
        return 0.25 * logits


def upsample_convex(
    cells: Float[Tensor, "B C h w"], mask: Float[Tensor, "B 576 h w"]
) -> Float[Tensor, "B C 8*h 8*w"]:
    """Upsample by 8, so that each pixel is a convex combination of the 3x3 nearest coarse values.

    The mask's channels are ordered by neighbor (row, column), then by pixel within the 8x8 block (row,
    column). Neighbors outside the map are zero. Values are not scaled, so multiply a flow by 8 first (RAFT,
    appendix B).
    """
    batch, channels, height, width = cells.shape
    weights = mask.to(cells.dtype).reshape(batch, 1, 9, STRIDE**2, height * width).softmax(dim=2)
    neighbors = F.unfold(cells, 3, padding=1).view(batch, channels, 9, 1, height * width)
    pixels = (weights * neighbors).sum(dim=2)  # B C 64 hw
    return F.pixel_shuffle(pixels.view(batch, channels * STRIDE**2, height, width), STRIDE)


def upsample_bilinear(cells: Float[Tensor, "B C h w"]) -> Float[Tensor, "B C 8*h 8*w"]:
    """Upsample bilinearly by 8 with aligned corners, as RAFT small was trained."""
    return F.interpolate(cells.contiguous(), scale_factor=STRIDE, mode="bilinear", align_corners=True)
