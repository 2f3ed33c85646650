"""The fused convolution as a function of tensors, with its gradients."""

import math
from collections.abc import Callable, Sequence
from typing import Any

import torch
from jaxtyping import Float
from torch import Tensor
from torch.nn import functional as F
from torch.nn.grad import conv2d_weight

from semraft.ops.kernels.cpu import winograd
from semraft.ops.kernels.cpu.convolution import passes
from semraft.ops.kernels.cpu.convolution.epilogue import LINEAR, RELU
from semraft.ops.kernels.cpu.convolution.weights import to_spectrum
from semraft.ops.kernels.cpu.maps import as_dense, as_pixels
from semraft.ops.kernels.switch import has_own_memory, is_transformed

MIN_CHANNELS = 8
MIN_TILES = 12
"""With fewer input channels or tiles in an image, Winograd's transforms cost more than they save."""


def make_spectrum(
    weight: Float[Tensor, "K C kh kw"], like: Tensor, stride: int = 1, mirror: bool = False
) -> Tensor:
    """Choose the algorithm for images of the size of `like`, and arrange the weights for it."""
    outputs, channels, height, width = weight.shape
    is_winograd = (
        (height, width) in winograd.KERNELS
        and stride == 1
        and (outputs if mirror else channels) >= MIN_CHANNELS
        and math.prod(winograd.count_tiles(like.shape, (height, width))) >= MIN_TILES
    )
    return to_spectrum(weight, is_winograd, mirror)


def convolve(
    parts: Sequence[Float[Tensor, "B _ H W"]],
    weight: Float[Tensor, "K C kh kw"],
    bias: Float[Tensor, " K"] | None,
    spectra: tuple[Tensor, Tensor | None],
    stride: int,
    rectify: bool,
) -> Float[Tensor, "B K h w"]:
    """Apply `conv2d` with same padding to the concatenation of `parts`, and optionally a ReLU.

    `spectra` holds the results of `make_spectrum`. The mirrored one is computed on demand if it is None.
    """
    if torch.is_grad_enabled():
        return _apply(spectra, stride, rectify, weight, bias, *_readable(parts, spectra[0]))
    return convolve_and_finish(
        parts, weight.shape, bias, spectra[0], RELU if rectify else LINEAR, stride=stride
    )


def convolve_and_finish(
    parts: Sequence[Float[Tensor, "B _ H W"]],
    shape: tuple[int, ...],
    bias: Float[Tensor, " K"] | None,
    spectrum: Tensor,
    kind: int,
    operands: Sequence[Tensor] = (),
    stride: int = 1,
) -> Float[Tensor, "B K h w"]:
    """Convolve with weights of this `shape`, and apply a kind of `epilogue`, without gradients.

    The caller checks the shapes of the epilogue's `operands`.

    Raises:
        RuntimeError: The inputs do not fit each other or the weights.
    """
    parts = _readable(parts, spectrum)
    operands = [as_pixels(operand) for operand in operands]
    if bias is None:
        bias = spectrum.new_zeros(shape[0])
    elif bias.shape != (shape[0],):
        raise RuntimeError(f"weights of size {list(shape)} do not fit a bias of size {list(bias.shape)}")
    layer = passes.Layer(tuple([part.shape for part in parts]), shape, spectrum.shape, stride)
    return passes.convolve(layer, parts, spectrum, as_dense(bias), kind, operands)


def _readable(parts: Sequence[Tensor], spectrum: Tensor) -> list[Tensor]:
    """Convert the inputs for the kernels, which read two maps with Winograd's algorithm and otherwise one."""
    last = 1 if spectrum.shape[0] > 1 else 0
    if len(parts) > last + 1:
        parts = [*parts[:last], torch.cat(list(parts[last:]), dim=1)]
    return [as_pixels(part) for part in parts]


class _Convolution(torch.autograd.Function):
    @staticmethod
    def forward(
        ctx: Any,
        spectra: tuple[Tensor, Tensor | None],
        stride: int,
        rectify: bool,
        weight: Tensor,
        bias: Tensor | None,
        *parts: Tensor,
    ) -> Tensor:
        result = convolve(parts, weight, bias, spectra, stride, rectify)
        ctx.save_for_backward(weight, spectra[1], result if rectify else None, *parts)
        ctx.spectrum_shape = spectra[0].shape
        ctx.stride = stride
        return result

    @staticmethod
    def backward(ctx: Any, gradient: Tensor) -> tuple[Tensor | None, ...]:
        weight, mirrored, rectified, *parts = ctx.saved_tensors
        needs_weight, needs_bias, *needs_parts = ctx.needs_input_grad[3:]
        if rectified is not None:
            gradient = torch.ops.aten.threshold_backward.default(gradient, rectified, 0)
        if not _needs_torch(gradient):
            gradient = as_pixels(gradient)
        of_parts: Sequence[Tensor | None] = [None] * len(parts)
        if any(needs_parts):
            of_all = _input_gradient(gradient, parts, weight, mirrored, ctx.stride)
            of_parts = (
                torch.split(of_all, [part.shape[1] for part in parts], dim=1) if parts[1:] else [of_all]
            )
        of_weight = None
        if needs_weight:
            of_weight = _weight_gradient(gradient, parts, weight.shape, ctx.spectrum_shape, ctx.stride)
        return None, None, None, of_weight, gradient.sum((0, 2, 3)) if needs_bias else None, *of_parts


_apply: Callable[..., Tensor] = _Convolution.apply


def _needs_torch(gradient: Tensor) -> bool:
    """Return whether a backward pass is differentiated, observed or batched, unlike its forward pass."""
    return torch.is_grad_enabled() or is_transformed() or not has_own_memory(gradient)


def _input_gradient(
    gradient: Tensor, parts: Sequence[Tensor], weight: Tensor, mirrored: Tensor | None, stride: int
) -> Tensor:
    outputs, channels, height, width = weight.shape
    if stride > 1 or _needs_torch(gradient):
        remainders = [(size - 1) % stride for size in parts[0].shape[2:]]
        with torch.autocast("cpu", enabled=False):
            return F.conv_transpose2d(gradient, weight, None, stride, (height // 2, width // 2), remainders)
    if mirrored is None:
        mirrored = make_spectrum(weight, gradient, mirror=True)
    return convolve_and_finish([gradient], (channels, outputs, height, width), None, mirrored, LINEAR)


def _weight_gradient(
    gradient: Tensor, parts: Sequence[Tensor], shape: torch.Size, spectrum_shape: torch.Size, stride: int
) -> Tensor:
    if _needs_torch(gradient):
        differentiate: Callable[..., Tensor] = conv2d_weight
        return differentiate(
            torch.cat(list(parts), dim=1), shape, gradient, stride, (shape[2] // 2, shape[3] // 2)
        )
    layer = passes.Layer(tuple([part.shape for part in parts]), shape, spectrum_shape, stride)
    parts = [as_pixels(part) for part in parts]  # A hook for saved tensors may have changed their layout.
    return passes.correlate(layer, parts, gradient)
