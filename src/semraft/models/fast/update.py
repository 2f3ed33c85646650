"""The fast paths of RAFT's update block: prepared weights, the context's share and the split flow.

In half precision, every convolution reads the flow split by `in_parts`, because bfloat16 rounds a flow of 200
px to whole pixels.
"""

from collections.abc import Callable, Mapping
from functools import partial, reduce
from typing import Any, NamedTuple, cast

import torch
from jaxtyping import Float
from torch import Tensor, nn
from torch.nn import functional as F

from semraft.models import update
from semraft.models.encoder import STRIDE
from semraft.models.update import ConvGRU, MaskHead, MotionEncoder, UpdateBlock
from semraft.ops.kernels.compiled import has_cpu_kernel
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
from semraft.ops.kernels.cpu import upsampling_numba
from semraft.ops.kernels.cpu.convolution.epilogue import BLEND, GATES
from semraft.ops.kernels.cpu.convolution.function import convolve_and_finish
from semraft.ops.kernels.cpu.unrolled import LANES
from semraft.ops.kernels.equations import (
    has_fast_path,
    is_built_in,
    is_edited,
    runs_as_written,
)
from semraft.ops.kernels.plain_layers import has_hooks, is_plain
from semraft.ops.kernels.regions import is_compiled, region
from semraft.ops.kernels.switch import fixed_shape

type Kernels = Mapping[nn.Module, Kernel]
"""Maps each plain convolution to its prepared weights (see `prepare_all`)."""

for _layer in (MotionEncoder, ConvGRU, UpdateBlock, MaskHead):
    has_fast_path(_layer.forward)
has_fast_path(update.upsample_convex)


def run(layers: nn.Module, x: Float[Tensor, "B C h w"], kernels: Kernels) -> Float[Tensor, "B D h w"]:
    """Apply a sequence of layers, using the prepared weights for its plain convolutions."""
    if not is_plain(layers, nn.Sequential):
        return cast(Tensor, layers(x))
    is_rectified = False
    for layer, following in zip(layers, [*layers, None][1:], strict=True):
        if is_rectified:
            is_rectified = False  # The convolution has applied this ReLU.
        elif layer in kernels and fixed_shape(x)[1] == kernels[layer].in_channels:
            is_rectified = following is not None and is_plain(following, nn.ReLU)
            x = convolve(x, kernels[layer], is_rectified)
        else:
            x = layer(x)
    return x


def prepare_layers(layers: nn.Module, like: Float[Tensor, "B _ h w"]) -> Callable[[Tensor], Tensor]:
    """Return a function that applies a sequence of layers to maps of this size, with prepared weights."""
    return partial(run, layers, kernels=prepare_all(layers, like))


def takes_prepared(layer: Any) -> bool:
    """Return whether calling a layer runs its fast path, which takes prepared weights."""
    kind: Any = type(layer)
    if not kind.__module__.startswith("semraft.models.fast.") or "forward" in layer.__dict__:
        return False
    if has_hooks(layer) or runs_as_written(kind.__base__.forward):
        return False
    return torch.compiler.is_compiling() or is_built_in(kind.forward)


def with_prepared(layer: Any, context: Float[Tensor, "B C h w"]) -> Any:
    """Return a function that calls a layer of the iterations with its constants for a pair.

    Anything that has no fast path is returned as it is.
    """
    return partial(layer, prepared=region(layer.prepare)(context)) if takes_prepared(layer) else layer


class FastMotionEncoder(MotionEncoder):
    """The fast path of a `MotionEncoder`. In half precision, the flow in its output takes six channels."""

    def prepare(self, like: Float[Tensor, "B _ h w"]) -> Kernels:
        """Prepare the weights for all iterations of a pair."""
        return prepare_all(self, like)

    def forward(
        self,
        correlation: Float[Tensor, "B D h w"],
        flow: Float[Tensor, "B 2 h w"],
        *,
        prepared: Kernels | None = None,
    ) -> Float[Tensor, "B M h w"]:
        if prepared is None:
            return super().forward(correlation, flow)
        parts = in_parts(in_fast_format(flow))
        seen = run(self.correlation, correlation, prepared)
        moved = run(self.flow, parts if self._reads_parts(prepared) else flow, prepared)
        if self.merge in prepared:
            merged = convolve((seen, moved), prepared[self.merge], rectify=True)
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


def prepare_gru(unit: nn.Module, context: Float[Tensor, "B C h w"]) -> GateConstants | None:
    """Compute a ConvGRU's constants for a pair, or return None if the unit must be called.

    A convolution is linear in its input channels, and the context is the same in every iteration. Its
    contribution to the three convolutions, including the biases, is therefore computed once.
    """
    if not is_plain(unit, ConvGRU) or is_edited(ConvGRU.forward):
        return None
    convolutions = (unit.update_gate, unit.reset_gate, unit.candidate)
    if not all(map(is_plain_convolution, convolutions)):
        return None
    if any(layer.kernel_size != unit.candidate.kernel_size for layer in convolutions):
        return None
    weight = torch.cat([convolution.weight for convolution in convolutions])
    bias = torch.cat([convolution.bias for convolution in convolutions if convolution.bias is not None])
    of_hidden, of_context, of_motion = torch.split(weight, list(unit.channels), dim=1)
    share = convolve_once(context, of_context, bias)
    of_features, of_flow = torch.split(of_motion, [unit.channels[2] - 2, 2], dim=1)
    changing = torch.cat([of_hidden, of_features, for_parts(of_flow, context)], dim=1)
    gates = 2 * unit.channels[0]
    return GateConstants(
        prepare(changing[:gates], None, context),
        in_fast_format(share[:, :gates]),
        prepare(changing[gates:], None, context),
        in_fast_format(share[:, gates:]),
    )


def run_gru(
    hidden: Float[Tensor, "B H h w"], motion: Float[Tensor, "B M h w"], constants: GateConstants
) -> Float[Tensor, "B H h w"]:
    """Compute a ConvGRU's new state. The flow at the end of `motion` has been split by `in_parts`."""
    if _suits_epilogues(hidden, motion, constants):
        gates = _finish((hidden, motion), constants.gates, GATES, constants.gates_share, hidden)
        update_gate, reset_hidden = gates.chunk(2, dim=1)
        operands = constants.candidate_share, hidden, update_gate
        return _finish((reset_hidden, motion), constants.candidate, BLEND, *operands)
    gates = convolve((hidden, motion), constants.gates) + constants.gates_share
    update_gate, reset = torch.sigmoid(gates).chunk(2, dim=1)
    candidate = convolve((reset * hidden, motion), constants.candidate) + constants.candidate_share
    return torch.lerp(hidden, torch.tanh(candidate), update_gate)


def _suits_epilogues(hidden: Tensor, motion: Tensor, constants: GateConstants) -> bool:
    """Return whether the convolutions can apply the gates."""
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
    """The values that all iterations of a pair share. `units` holds for this `context` only."""

    context: Tensor
    motion_encoder: Callable[..., Tensor]
    units: list[GateConstants | None]
    flow_head: Callable[[Tensor], Tensor]


class FastUpdateBlock(UpdateBlock):
    """The fast path of an `UpdateBlock`."""

    def prepare(self, context: Float[Tensor, "B C h w"]) -> UpdateConstants:
        """Compute the constants of a pair from its context features."""
        return UpdateConstants(
            context,
            with_prepared(self.motion_encoder, context),
            [prepare_gru(unit, context) for unit in self.recurrent_units],
            prepare_layers(self.flow_head, context),
        )

    def forward(
        self,
        hidden: Float[Tensor, "B H h w"],
        context: Float[Tensor, "B C h w"],
        correlation: Float[Tensor, "B D h w"],
        flow: Float[Tensor, "B 2 h w"],
        *,
        prepared: UpdateConstants | None = None,
    ) -> tuple[Float[Tensor, "B H h w"], Float[Tensor, "B 2 h w"]]:
        if prepared is None or context is not prepared.context:
            return super().forward(hidden, context, correlation, flow)
        motion = split_motion = prepared.motion_encoder(correlation, flow)
        if computed_in(flow).itemsize == 2:
            if takes_prepared(self.motion_encoder):
                motion = motion[:, :-4]  # Only prepared weights can read the remainder of `in_parts`.
            else:
                split_motion = torch.cat([motion[:, :-2].to(computed_in(flow)), in_parts(motion[:, -2:])], 1)
        for unit, constants in zip(self.recurrent_units, prepared.units, strict=True):
            if constants is None:
                hidden = unit(hidden, context, motion)
            else:
                hidden = run_gru(hidden, split_motion, constants)
        return hidden, prepared.flow_head(hidden)


class FastMaskHead(MaskHead):
    """The fast path of a `MaskHead`."""

    def prepare(self, like: Float[Tensor, "B _ h w"]) -> Kernels:
        """Prepare the weights for all iterations of a pair."""
        return prepare_all(self, like)

    def forward(
        self, hidden: Float[Tensor, "B H h w"], *, prepared: Kernels | None = None
    ) -> Float[Tensor, "B 576 h w"]:
        return super().forward(hidden) if prepared is None else 0.25 * run(self.layers, hidden, prepared)


def upsample_convex(
    cells: Float[Tensor, "B C h w"], mask: Float[Tensor, "B 576 h w"]
) -> Float[Tensor, "B C 8*h 8*w"]:
    """Compute `update.upsample_convex`, with the CPU's kernel if that can be used."""
    if has_cpu_kernel(cells) and not is_edited(update.upsample_convex):
        return upsampling_numba.upsample_convex(cells, mask)
    if is_compiled() and not is_edited(update.upsample_convex):
        return _upsample_in_layout(cells, mask)
    return update.upsample_convex(cells, mask)


def _upsample_in_layout(cells: Tensor, mask: Tensor) -> Tensor:
    """Compute `update.upsample_convex` for the compiler, which then reads the mask once in channels_last."""
    batch, channels, height, width = cells.shape
    logits = torch.unflatten(mask.permute(0, 2, 3, 1), 3, (9, STRIDE**2)).to(cells.dtype)
    padded = F.pad(cells, (1, 1, 1, 1))
    neighbors = [padded[:, :, y : y + height, x : x + width, None] for y in range(3) for x in range(3)]
    # A softmax that is written out needs no kernels for its reductions.
    largest = reduce(torch.maximum, logits.detach().unbind(3))
    weights = [(logit - largest).exp() for logit in logits.unbind(3)]
    total = reduce(torch.add, weights)
    sums = [
        reduce(
            torch.add, [weight * near[:, channel] for weight, near in zip(weights, neighbors, strict=True)]
        )
        for channel in range(channels)
    ]
    pixels = torch.stack([of_channel / total for of_channel in sums], dim=1)
    blocks = torch.unflatten(pixels, 4, (STRIDE, STRIDE)).transpose(3, 4)
    return blocks.reshape(batch, channels, STRIDE * height, STRIDE * width)
