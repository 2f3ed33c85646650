"""RAFT's update block, which maps correlation and flow to a flow update, and the upsampling of the flow.

In half precision, every convolution reads the flow split by `in_parts`, because bfloat16 rounds a flow of 200
px to whole pixels.
"""

from collections.abc import Iterable, Mapping
from itertools import pairwise
from typing import NamedTuple, cast

import torch
from jaxtyping import Float
from torch import Tensor, nn
from torch.nn import functional as F

from semraft.models.encoder import STRIDE
from semraft.ops.kernels.compiled import has_cpu_kernel
from semraft.ops.kernels.conv2d import (
    Convolution,
    Kernel,
    convolve,
    for_parts,
    in_fast_format,
    in_parts,
    is_plain_convolution,
    prepare,
    prepare_all,
)
from semraft.ops.kernels.cpu import upsampling_numba
from semraft.ops.kernels.plain_layers import is_plain
from semraft.ops.kernels.switch import fixed_shape

Kernels = Mapping[nn.Module, Kernel]
"""Maps each plain convolution to its prepared weights (see `prepare_all`)."""


class MotionEncoder(nn.Module):
    """Encodes the correlation window and the current flow. The last two output channels are the flow.

    In half precision the flow is split by `in_parts` and takes six channels.
    """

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

    def forward(
        self, correlation: Float[Tensor, "B D h w"], flow: Float[Tensor, "B 2 h w"], kernels: Kernels
    ) -> Float[Tensor, "B M h w"]:
        parts = in_parts(flow)
        seen = run(self.correlation, correlation, kernels)
        moved = run(self.flow, parts if self._reads_parts(kernels) else flow, kernels)
        if self.merge in kernels:
            merged = F.relu(convolve((seen, moved), kernels[self.merge]), inplace=True)
        else:
            merged = F.relu(self.merge(torch.cat([seen, moved], dim=1)))
        return torch.cat([merged, parts], dim=1)

    def _reads_parts(self, kernels: Kernels) -> bool:
        """Return whether the flow goes straight to prepared weights. A called layer gets its two channels."""
        return (
            is_plain(self.flow, nn.Sequential) and self.flow[0] in kernels and bool(self.flow[0].reads_parts)
        )


def run(layers: nn.Module, x: Float[Tensor, "B C h w"], kernels: Kernels) -> Float[Tensor, "B D h w"]:
    """Apply a sequence of layers, using the prepared weights for its plain convolutions."""
    if not is_plain(layers, nn.Sequential):
        return cast(Tensor, layers(x))
    may_overwrite = False  # A hook or the caller may hold any tensor that `convolve` has not just made.
    for layer in layers:
        if layer in kernels and fixed_shape(x)[1] == fixed_shape(kernels[layer].weight)[1]:
            x = convolve(x, kernels[layer])
        elif may_overwrite and is_plain(layer, nn.ReLU):
            x = F.relu(x, inplace=True)
        else:
            x = layer(x)
        may_overwrite = layer in kernels
    return x


class GateConstants(NamedTuple):
    """The per-pair constants of a ConvGRU: prepared weights and the context's contribution."""

    gates: Kernel
    gates_share: Tensor
    candidate: Kernel
    candidate_share: Tensor


class ConvGRU(nn.Module):
    """A convolutional gated recurrent unit over hidden state, context and motion features, in that order.

    A convolution is linear in its input channels, and the context is the same in every iteration. The
    context's contribution to the three convolutions, including the biases, is therefore computed once by
    `prepare` and added in each iteration.
    """

    def __init__(
        self, hidden_channels: int, context_channels: int, motion_channels: int, kernel: tuple[int, int]
    ) -> None:
        super().__init__()
        self.channels = (hidden_channels, context_channels, motion_channels)
        self.update_gate = Convolution(sum(self.channels), hidden_channels, kernel)
        self.reset_gate = Convolution(sum(self.channels), hidden_channels, kernel)
        self.candidate = Convolution(sum(self.channels), hidden_channels, kernel)

    def prepare(self, context: Float[Tensor, "B C h w"]) -> GateConstants | Tensor:
        """Compute the constants of a pair. If the layers must be called, that is the context itself."""
        convolutions = (self.update_gate, self.reset_gate, self.candidate)
        if not all(map(is_plain_convolution, convolutions)):
            return context
        if any(layer.kernel_size != self.candidate.kernel_size for layer in convolutions):
            return context
        weight = torch.cat([convolution.weight for convolution in convolutions])
        bias = torch.cat([convolution.bias for convolution in convolutions if convolution.bias is not None])
        of_hidden, of_context, of_motion = torch.split(weight, list(self.channels), dim=1)
        share = convolve(context, prepare(of_context, bias, context))
        of_features, of_flow = torch.split(of_motion, [self.channels[2] - 2, 2], dim=1)
        changing = torch.cat([of_hidden, of_features, for_parts(of_flow, context)], dim=1)
        gates = 2 * self.channels[0]
        return GateConstants(
            prepare(changing[:gates], None, context),
            in_fast_format(share[:, :gates]),
            prepare(changing[gates:], None, context),
            in_fast_format(share[:, gates:]),
        )

    def forward(
        self,
        hidden: Float[Tensor, "B H h w"],
        motion: Float[Tensor, "B M h w"],
        constants: GateConstants | Tensor,
    ) -> Float[Tensor, "B H h w"]:
        if isinstance(constants, Tensor):
            return self._call_layers(hidden, constants, motion)
        gates = convolve((hidden, motion), constants.gates) + constants.gates_share
        update, reset = torch.sigmoid(gates).chunk(2, dim=1)
        candidate = convolve((reset * hidden, motion), constants.candidate) + constants.candidate_share
        return torch.lerp(hidden, torch.tanh(candidate), update)

    def _call_layers(self, hidden: Tensor, context: Tensor, motion: Tensor) -> Tensor:
        motion = motion[:, : self.channels[2]]  # Only prepared weights can read the remainder of `in_parts`.
        inputs = torch.cat([hidden, context, motion], dim=1)
        update = torch.sigmoid(self.update_gate(inputs))
        reset = torch.sigmoid(self.reset_gate(inputs))
        candidate = torch.tanh(self.candidate(torch.cat([reset * hidden, context, motion], dim=1)))
        return hidden + update * (candidate - hidden)


class UpdateConstants(NamedTuple):
    """The values that all iterations of a pair share: prepared weights and each ConvGRU's constants."""

    kernels: Kernels
    units: list[GateConstants | Tensor]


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
        self.channels = (hidden_channels, context_channels)
        self.motion_encoder = motion_encoder
        self.recurrent_units = nn.ModuleList(
            ConvGRU(hidden_channels, context_channels, motion_encoder.out_channels, kernel)
            for kernel in kernels
        )
        self.flow_head = nn.Sequential(
            Convolution(hidden_channels, head_width, 3),
            nn.ReLU(),
            Convolution(head_width, 2, 3),
        )

    def prepare(self, context: Float[Tensor, "B C h w"]) -> UpdateConstants:
        """Compute the constants of a pair from its context features."""
        units = [unit.prepare(context) for unit in cast(Iterable[ConvGRU], self.recurrent_units)]
        kernels = prepare_all(self.motion_encoder, context) | prepare_all(self.flow_head, context)
        return UpdateConstants(kernels, units)

    def forward(
        self,
        hidden: Float[Tensor, "B H h w"],
        constants: UpdateConstants,
        correlation: Float[Tensor, "B D h w"],
        flow: Float[Tensor, "B 2 h w"],
    ) -> tuple[Float[Tensor, "B H h w"], Float[Tensor, "B 2 h w"]]:
        """Return the new hidden state and the flow update, in units of 8 pixels."""
        motion = self.motion_encoder(correlation, flow, constants.kernels)
        for unit, unit_constants in zip(self.recurrent_units, constants.units, strict=True):
            hidden = unit(hidden, motion, unit_constants)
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


def upsample_convex(
    cells: Float[Tensor, "B C h w"], mask: Float[Tensor, "B 576 h w"]
) -> Float[Tensor, "B C 8*h 8*w"]:
    """Upsample by 8, so that each pixel is a convex combination of the 3x3 nearest coarse values.

    The mask's channels are ordered by neighbor (row, column), then by pixel within the 8x8 block (row,
    column). Neighbors outside the map are zero. Values are not scaled, so multiply a flow by 8 first (RAFT,
    appendix B).
    """
    if has_cpu_kernel(cells):
        return upsampling_numba.upsample_convex(cells, mask)
    batch, channels, height, width = cells.shape
    weights = mask.to(cells.dtype).reshape(batch, 1, 9, STRIDE**2, height * width).softmax(dim=2)
    neighbours = F.unfold(cells, 3, padding=1).view(batch, channels, 9, 1, height * width)
    pixels = (weights * neighbours).sum(dim=2)  # B C 64 hw
    return F.pixel_shuffle(pixels.view(batch, channels * STRIDE**2, height, width), STRIDE)


def upsample_bilinear(cells: Float[Tensor, "B C h w"]) -> Float[Tensor, "B C 8*h 8*w"]:
    """Upsample bilinearly by 8 with aligned corners, as RAFT small was trained."""
    return F.interpolate(cells, scale_factor=STRIDE, mode="bilinear", align_corners=True)
