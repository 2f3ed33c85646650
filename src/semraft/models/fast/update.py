"""The fast paths of RAFT's update block: prepared weights, the context's share and the split flow.

In half precision, every convolution reads the flow split by `in_parts`, because bfloat16 rounds a flow of 200
px to whole pixels.
"""

from collections.abc import Iterable, Mapping
from typing import NamedTuple, cast

import torch
from jaxtyping import Float
from torch import Tensor, nn
from torch.nn import functional as F

from semraft.models.fast.equations import is_edited, runs_as_written
from semraft.ops.kernels.conv2d import (
    Kernel,
    computed_in,
    convolve,
    convolve_once,
    for_parts,
    in_fast_format,
    in_parts,
    is_plain_convolution,
    prepare,
    prepare_all,
    suits_fused,
)
from semraft.ops.kernels.cpu.convolution.epilogue import BLEND, GATES
from semraft.ops.kernels.cpu.convolution.function import convolve_and_finish
from semraft.ops.kernels.cpu.unrolled import LANES
from semraft.ops.kernels.plain_layers import is_plain
from semraft.ops.kernels.switch import fixed_shape, has_observing_mode

Kernels = Mapping[nn.Module, Kernel]
"""Maps each plain convolution to its prepared weights (see `prepare_all`)."""


def run(layers: nn.Module, x: Float[Tensor, "B C h w"], kernels: Kernels) -> Float[Tensor, "B D h w"]:
    """Apply a sequence of layers, using the prepared weights for its plain convolutions."""
    if not is_plain(layers, nn.Sequential):
        return cast(Tensor, layers(x))
    is_rectified = False
    for layer, following in zip(layers, [*layers, None][1:], strict=True):
        if is_rectified:
            is_rectified = False  # The convolution has applied this ReLU.
        elif layer in kernels and fixed_shape(x)[1] == fixed_shape(kernels[layer].weight)[1]:
            is_rectified = following is not None and is_plain(following, nn.ReLU)
            x = convolve(x, kernels[layer], is_rectified)
        else:
            x = layer(x)
    return x


class FastMotionEncoder(nn.Module):
    """Runs a `MotionEncoder`. In half precision, the flow at the end of its output takes six channels."""

    correlation: nn.Sequential
    flow: nn.Sequential
    merge: nn.Conv2d

    def _equations(self, correlation: Tensor, flow: Tensor) -> Tensor:
        raise NotImplementedError  # The subclass in `models` holds the equations.

    def forward(
        self, correlation: Float[Tensor, "B D h w"], flow: Float[Tensor, "B 2 h w"], kernels: Kernels
    ) -> Float[Tensor, "B M h w"]:
        if runs_as_written(type(self)._equations):
            motion = self._equations(correlation, flow)
            return torch.cat([motion[:, :-2].to(computed_in(flow)), in_parts(motion[:, -2:])], dim=1)
        parts = in_parts(flow)
        seen = run(self.correlation, correlation, kernels)
        moved = run(self.flow, parts if self._reads_parts(kernels) else flow, kernels)
        if self.merge in kernels:
            merged = convolve((seen, moved), kernels[self.merge], rectify=True)
        else:
            merged = F.relu(self.merge(torch.cat([seen, moved], dim=1)))
        return torch.cat([merged, parts], dim=1)

    def _reads_parts(self, kernels: Kernels) -> bool:
        """Return whether the flow goes straight to prepared weights. A called layer gets its two channels."""
        return (
            is_plain(self.flow, nn.Sequential) and self.flow[0] in kernels and bool(self.flow[0].reads_parts)
        )


class GateConstants(NamedTuple):
    """The per-pair constants of a ConvGRU: prepared weights and the context's contribution."""

    gates: Kernel
    gates_share: Tensor
    candidate: Kernel
    candidate_share: Tensor


class _ConstantsWithContext(GateConstants):
    """The constants under plain kernels. The equations read the context, but a subclass may read the rest."""

    context: Tensor


class FastConvGRU(nn.Module):
    """Runs a `ConvGRU`.

    A convolution is linear in its input channels, and the context is the same in every iteration. The
    context's contribution to the three convolutions, including the biases, is therefore computed once by
    `prepare` and added in each iteration.
    """

    channels: tuple[int, int, int]
    update_gate: nn.Conv2d
    reset_gate: nn.Conv2d
    candidate: nn.Conv2d

    def _equations(self, hidden: Tensor, context: Tensor, motion: Tensor) -> Tensor:
        raise NotImplementedError  # The subclass in `models` holds the equations.

    def prepare(self, context: Float[Tensor, "B C h w"]) -> GateConstants | Tensor:
        """Compute the constants of a pair. If the layers must be called, that is the context itself."""
        if is_edited(type(self)._equations):
            return context
        if has_observing_mode() and type(self).__base__ is FastConvGRU:  # It would count the unused share.
            return context
        convolutions = (self.update_gate, self.reset_gate, self.candidate)
        if not all(map(is_plain_convolution, convolutions)):
            return context
        if any(layer.kernel_size != self.candidate.kernel_size for layer in convolutions):
            return context
        weight = torch.cat([convolution.weight for convolution in convolutions])
        bias = torch.cat([convolution.bias for convolution in convolutions if convolution.bias is not None])
        of_hidden, of_context, of_motion = torch.split(weight, list(self.channels), dim=1)
        share = convolve_once(context, of_context, bias)
        of_features, of_flow = torch.split(of_motion, [self.channels[2] - 2, 2], dim=1)
        changing = torch.cat([of_hidden, of_features, for_parts(of_flow, context)], dim=1)
        gates = 2 * self.channels[0]
        constants = GateConstants(
            prepare(changing[:gates], None, context),
            in_fast_format(share[:, :gates]),
            prepare(changing[gates:], None, context),
            in_fast_format(share[:, gates:]),
        )
        if runs_as_written(type(self)._equations) and not torch.compiler.is_compiling():
            constants = _ConstantsWithContext(*constants)
            constants.context = context
        return constants

    def forward(
        self,
        hidden: Float[Tensor, "B H h w"],
        motion: Float[Tensor, "B M h w"],
        constants: GateConstants | Tensor,
    ) -> Float[Tensor, "B H h w"]:
        constants = getattr(constants, "context", constants)
        if isinstance(constants, Tensor):
            # Only prepared weights can read the remainder of `in_parts`.
            return self._equations(hidden, constants, motion[:, : self.channels[2]])
        if _suits_epilogues(hidden, motion, constants):
            gates = _finish((hidden, motion), constants.gates, GATES, constants.gates_share, hidden)
            update, reset_hidden = gates.chunk(2, dim=1)
            operands = constants.candidate_share, hidden, update
            return _finish((reset_hidden, motion), constants.candidate, BLEND, *operands)
        gates = convolve((hidden, motion), constants.gates) + constants.gates_share
        update, reset = torch.sigmoid(gates).chunk(2, dim=1)
        candidate = convolve((reset * hidden, motion), constants.candidate) + constants.candidate_share
        return torch.lerp(hidden, torch.tanh(candidate), update)


def _suits_epilogues(hidden: Tensor, motion: Tensor, constants: GateConstants) -> bool:
    """Return whether the convolutions can apply the gates. A subclass may have replaced any constant."""
    gates, gates_share, candidate, candidate_share = constants
    if gates.spectrum is None or candidate.spectrum is None or torch.is_grad_enabled():
        return False
    batch, channels, height, width = hidden.shape
    return (
        suits_fused(gates.weight, hidden, motion, gates_share, candidate_share)
        and channels % LANES == 0
        and gates.weight.shape[0] == 2 * candidate.weight.shape[0] == 2 * channels
        and gates_share.shape == (batch, 2 * channels, height, width)
        and candidate_share.shape == hidden.shape
    )


def _finish(parts: tuple[Tensor, Tensor], kernel: Kernel, kind: int, *operands: Tensor) -> Tensor:
    spectrum = cast(Tensor, kernel.spectrum)
    return convolve_and_finish(parts, kernel.weight.shape, kernel.bias, spectrum, kind, operands)


class UpdateConstants(NamedTuple):
    """The values that all iterations of a pair share: prepared weights and each ConvGRU's constants."""

    kernels: Kernels
    units: list[GateConstants | Tensor]


class FastUpdateBlock(nn.Module):
    """Prepares the layers of an `UpdateBlock`."""

    motion_encoder: nn.Module
    recurrent_units: nn.ModuleList
    flow_head: nn.Sequential

    def prepare(self, context: Float[Tensor, "B C h w"]) -> UpdateConstants:
        """Compute the constants of a pair from its context features."""
        units = [unit.prepare(context) for unit in cast(Iterable[FastConvGRU], self.recurrent_units)]
        kernels = prepare_all(self.motion_encoder, context) | prepare_all(self.flow_head, context)
        return UpdateConstants(kernels, units)
