"""RAFT's update block, which maps correlation and flow to a flow update, and the upsampling of the flow.

A layer's `_equations` are its forward pass, and an edit of them always takes effect. Until then, its base
class computes the same values faster. `run(layers, x, kernels)` is `layers(x)` with prepared weights.
"""

from itertools import pairwise

import torch
from jaxtyping import Float
from torch import Tensor, nn
from torch.nn import functional as F

from semraft.models.encoder import STRIDE
from semraft.models.fast.equations import has_fast_path, is_edited
from semraft.models.fast.update import FastConvGRU, FastMotionEncoder, FastUpdateBlock, Kernels, run
from semraft.models.fast.update import GateConstants as GateConstants
from semraft.models.fast.update import UpdateConstants as UpdateConstants
from semraft.ops.kernels.compiled import has_cpu_kernel
from semraft.ops.kernels.conv2d import Convolution
from semraft.ops.kernels.cpu import upsampling_numba


class MotionEncoder(FastMotionEncoder):
    """Encodes the correlation window and the current flow. The last two output channels are the flow."""

    def __init__(
        self,
        correlation_channels: int,
        correlation_widths: tuple[int, ...],
        flow_widths: tuple[int, int],
        out_channels: int,
    ) -> None:
        super().__init__()
        self.correlation = nn.Sequential(
            Convolution(correlation_channels, correlation_widths[0], 1), nn.ReLU()
        )
        for widths in pairwise(correlation_widths):
            self.correlation.extend([Convolution(*widths, 3), nn.ReLU()])
        self.flow = nn.Sequential(
            Convolution(2, flow_widths[0], 7, reads_parts=True),
            nn.ReLU(),
            Convolution(*flow_widths, 3),
            nn.ReLU(),
        )
        self.merge = Convolution(correlation_widths[-1] + flow_widths[1], out_channels - 2, 3)
        self.out_channels = out_channels

    @has_fast_path
    def _equations(
        self, correlation: Float[Tensor, "B D h w"], flow: Float[Tensor, "B 2 h w"]
    ) -> Float[Tensor, "B M h w"]:
        features = torch.cat([self.correlation(correlation), self.flow(flow)], dim=1)
        return torch.cat([F.relu(self.merge(features)), flow], dim=1)


class ConvGRU(FastConvGRU):
    """A convolutional gated recurrent unit (RAFT, section 3.3)."""

    def __init__(
        self, hidden_channels: int, context_channels: int, motion_channels: int, kernel: tuple[int, int]
    ) -> None:
        super().__init__()
        self.channels = (hidden_channels, context_channels, motion_channels)
        self.update_gate = Convolution(sum(self.channels), hidden_channels, kernel)
        self.reset_gate = Convolution(sum(self.channels), hidden_channels, kernel)
        self.candidate = Convolution(sum(self.channels), hidden_channels, kernel)

    @has_fast_path
    def _equations(
        self,
        hidden: Float[Tensor, "B H h w"],
        context: Float[Tensor, "B C h w"],
        motion: Float[Tensor, "B M h w"],
    ) -> Float[Tensor, "B H h w"]:
        inputs = torch.cat([hidden, context, motion], dim=1)
        update = torch.sigmoid(self.update_gate(inputs))
        reset = torch.sigmoid(self.reset_gate(inputs))
        candidate = torch.tanh(self.candidate(torch.cat([reset * hidden, context, motion], dim=1)))
        return hidden + update * (candidate - hidden)


class UpdateBlock(FastUpdateBlock):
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
        self.channels = (hidden_channels, context_channels)
        self.motion_encoder: MotionEncoder = motion_encoder
        self.recurrent_units = nn.ModuleList(
            ConvGRU(hidden_channels, context_channels, motion_encoder.out_channels, kernel)
            for kernel in kernels
        )
        self.flow_head = nn.Sequential(
            Convolution(hidden_channels, head_width, 3),
            nn.ReLU(),
            Convolution(head_width, 2, 3),
        )

    def forward(
        self,
        hidden: Float[Tensor, "B H h w"],
        constants: UpdateConstants,
        correlation: Float[Tensor, "B D h w"],
        flow: Float[Tensor, "B 2 h w"],
    ) -> tuple[Float[Tensor, "B H h w"], Float[Tensor, "B 2 h w"]]:
        """Return the new hidden state and the flow update, in units of 8 pixels.

        `constants` is the result of `prepare(context)`.
        """
        motion = self.motion_encoder(correlation, flow, constants.kernels)
        for unit, context in zip(self.recurrent_units, constants.units, strict=True):
            hidden = unit(hidden, motion, context)
        return hidden, run(self.flow_head, hidden, constants.kernels)


class MaskHead(nn.Module):
    """Predicts the logits of convex upsampling from the hidden state: 9 neighbors for each of 8x8 pixels."""

    def __init__(self, hidden_channels: int, width: int) -> None:
        super().__init__()
        self.layers = nn.Sequential(
            Convolution(hidden_channels, width, 3),
            nn.ReLU(),
            Convolution(width, 9 * STRIDE**2, 1),
        )

    def forward(self, hidden: Float[Tensor, "B H h w"], kernels: Kernels) -> Float[Tensor, "B 576 h w"]:
        # RAFT uses this factor to balance the gradients, and the public weights depend on it.
        return 0.25 * run(self.layers, hidden, kernels)


@has_fast_path
def upsample_convex(
    cells: Float[Tensor, "B C h w"], mask: Float[Tensor, "B 576 h w"]
) -> Float[Tensor, "B C 8*h 8*w"]:
    """Upsample by 8, so that each pixel is a convex combination of the 3x3 nearest coarse values.

    The mask's channels are ordered by neighbor (row, column), then by pixel within the 8x8 block (row,
    column). Neighbors outside the map are zero. Values are not scaled, so multiply a flow by 8 first (RAFT,
    appendix B).
    """
    if has_cpu_kernel(cells) and not is_edited(upsample_convex):
        return upsampling_numba.upsample_convex(cells, mask)
    batch, channels, height, width = cells.shape
    weights = mask.to(cells.dtype).reshape(batch, 1, 9, STRIDE**2, height * width).softmax(dim=2)
    neighbours = F.unfold(cells, 3, padding=1).view(batch, channels, 9, 1, height * width)
    pixels = (weights * neighbours).sum(dim=2)  # B C 64 hw
    return F.pixel_shuffle(pixels.view(batch, channels * STRIDE**2, height, width), STRIDE)


def upsample_bilinear(cells: Float[Tensor, "B C h w"]) -> Float[Tensor, "B C 8*h 8*w"]:
    """Upsample bilinearly by 8 with aligned corners, as RAFT small was trained."""
    if has_cpu_kernel(cells):
        cells = cells.contiguous()  # In channels_last, two channels would leave most lanes of a vector idle.
    return F.interpolate(cells, scale_factor=STRIDE, mode="bilinear", align_corners=True)
