"""Numba kernels for instance and batch normalization on the CPU, optionally fused with a ReLU.

PyTorch's normalization of channels_last tensors has a fast forward pass but a slow backward pass. Here the
backward pass, including the ReLU, reads memory twice and needs only the input and two statistics per channel.

Numba does not support bfloat16, so the kernels receive it as uint16, the upper half of a float32. They
process blocks of pixels in float32: `opened` widens a block, `room` provides a buffer for the results, and
`close` rounds and stores them. For float32 input, all three use the block itself.
"""

from collections.abc import Callable
from typing import Any, no_type_check

import numpy as np
import torch
from jaxtyping import Float, Shaped
from numba import types
from numba.extending import overload, register_jitable
from torch import Tensor

from semraft.ops.kernels.compiled import checked_kernel, in_threads
from semraft.ops.kernels.first_order import kernel_backward

BLOCK = 64
"""Number of pixels that are summed in float32 before the sum is accumulated in float64."""


def as_array(x: Shaped[Tensor, "*shape"]) -> Shaped[np.ndarray, "*shape"]:
    """Return a NumPy view of a tensor, with bfloat16 reinterpreted as uint16."""
    array: np.ndarray = (x.view(torch.uint16) if x.dtype == torch.bfloat16 else x).detach().numpy()
    return array


@no_type_check
def _same(block, bits):
    return block


@no_type_check
def _nothing(block, bits):
    pass


@register_jitable
@no_type_check
def _room(block, bits):
    return bits[: block.size].view(np.float32).reshape(block.shape)


@no_type_check
def _widen(block, bits):
    stored = block.reshape(block.size)
    for n in range(stored.size):
        bits[n] = np.uint32(stored[n]) << np.uint32(16)
    return _room(block, bits)


@no_type_check
def _narrow(block, bits):
    stored = block.reshape(block.size)
    for n in range(stored.size):
        # Round to nearest, ties to even: add just under half a unit, plus 1 if the upper half is odd.
        rounding = np.uint32(0x7FFF) + ((bits[n] >> np.uint32(16)) & np.uint32(1))
        stored[n] = np.uint16((bits[n] + rounding) >> np.uint32(16))


def _by_storage(of_float32: Callable[..., Any], of_bfloat16: Callable[..., Any]) -> Callable[..., Any]:
    """Return a function of (block, bits) that dispatches on the block's dtype, in Python and in Numba."""

    def either(block: np.ndarray, bits: np.ndarray) -> Any:
        return (of_bfloat16 if block.dtype == np.uint16 else of_float32)(block, bits)

    overload(either)(lambda block, bits: of_bfloat16 if block.dtype == types.uint16 else of_float32)
    return either


opened = _by_storage(_same, _widen)
"""Return a block's values as float32. For bfloat16, `bits` is a uint32 buffer that can hold the block."""
room = _by_storage(_same, _room)
"""Return the float32 buffer for a block's new values, which `close` then stores."""
close = _by_storage(_nothing, _narrow)
"""Store the values from `room` in the block, rounded to nearest with ties to even."""


def normalize(
    x: Float[Tensor, "B C H W"],
    weight: Float[Tensor, " C"],
    bias: Float[Tensor, " C"],
    epsilon: float,
    per_image: bool,
    rectify: bool,
    inplace: bool = False,
) -> tuple[Float[Tensor, "B C H W"], Float[Tensor, "G C"], Float[Tensor, "G C"]]:
    """Compute weight * (x - mean) / sqrt(variance + epsilon) + bias, with gradients for x, weight and bias.

    Args:
        x: CPU tensor in float32 or bfloat16. All other tensors are float32.
        per_image: Compute the statistics per image (G = B) instead of over the whole batch (G = 1).
        rectify: Apply a ReLU to the result.
        inplace: Overwrite `x`. Use this only when no gradient is required.

    Returns:
        The result, the mean and the biased variance. The two statistics are not differentiable.
    """
    x = x.contiguous(memory_format=torch.channels_last)
    if inplace:
        # Bypass autograd: its output would be a view, which loses the memory format of a single image.
        mean, variance = _write(x, x, weight, bias, epsilon, per_image, rectify)
        return x, torch.from_numpy(mean).float(), torch.from_numpy(variance).float()
    result: tuple[Tensor, Tensor, Tensor] = _apply(x, weight, bias, epsilon, per_image, rectify)
    return result


def _write(
    result: Tensor, x: Tensor, weight: Tensor, bias: Tensor, epsilon: float, per_image: bool, rectify: bool
) -> tuple[np.ndarray, np.ndarray]:
    """Write the normalized `x` to `result`, which may be `x` itself, and return the mean and variance."""
    pixels = _groups(x, per_image)
    sums = np.zeros((3, len(pixels), x.shape[1]), np.float64)
    _sums(pixels, sums[0], sums[1], sums[2])
    change = sums[1] / pixels.shape[1]
    mean, variance = sums[0] + change, np.maximum(sums[2] / pixels.shape[1] - change**2, 0)
    factor = (weight.detach().numpy() / np.sqrt(variance + epsilon)).astype(np.float32)
    shift = (bias.detach().numpy() - mean * factor).astype(np.float32)
    floor = np.float32(0 if rectify else -np.inf)
    in_threads(_scale, pixels.shape[1], pixels, factor, shift, floor, _groups(result, per_image))
    return mean, variance


class _Normalization(torch.autograd.Function):
    @staticmethod
    def forward(
        ctx: Any, x: Tensor, weight: Tensor, bias: Tensor, epsilon: float, per_image: bool, rectify: bool
    ) -> tuple[Tensor, Tensor, Tensor]:
        result = torch.empty_like(x)
        mean, variance = _write(result, x, weight, bias, epsilon, per_image, rectify)
        ctx.save_for_backward(x, weight, bias)
        ctx.moments, ctx.per_image = (mean, 1 / np.sqrt(variance + epsilon)), per_image
        ctx.floor = np.float32(0 if rectify else -np.inf)
        moments = torch.from_numpy(mean).float(), torch.from_numpy(variance).float()
        ctx.mark_non_differentiable(*moments)
        return result, *moments

    @staticmethod
    @kernel_backward
    def backward(ctx: Any, gradient: Tensor, *_: Tensor) -> tuple[Tensor | None, ...]:
        x, weight, bias = ctx.saved_tensors
        mean, scale = (moment.astype(np.float32) for moment in ctx.moments)
        pixels = _groups(x, ctx.per_image)
        gradients = _groups(gradient.contiguous(memory_format=torch.channels_last), ctx.per_image)
        sums = np.zeros((2, *mean.shape), np.float64)
        own = weight.detach().numpy(), bias.detach().numpy(), ctx.floor
        _gradient_sums(pixels, gradients, mean, scale, *own, sums[0], sums[1])
        of_x = torch.empty_like(x)
        means = (sums / pixels.shape[1]).astype(np.float32)
        arguments = (pixels, gradients, mean, scale, *own, means[0], means[1], _groups(of_x, ctx.per_image))
        in_threads(_input_gradient, pixels.shape[1], *arguments)
        of_bias, of_weight = (torch.from_numpy(total.sum(0)).float() for total in sums)
        return of_x, of_weight, of_bias, None, None, None


_apply: Any = _Normalization.apply


def _groups(x: Tensor, per_image: bool) -> np.ndarray:
    """Return a view of a channels_last tensor with the axes [group, pixel, channel]."""
    batch, channels, height, width = x.shape
    shape = (batch, height * width, channels) if per_image else (1, batch * height * width, channels)
    return as_array(x.permute(0, 2, 3, 1).reshape(shape))


@checked_kernel
def _sums(pixels, first_pixel, total, squares):
    """Write each group's first pixel, and the sums of the differences from it and of their squares.

    Short blocks are summed in float32 for speed, and the blocks in float64. Subtracting the first pixel
    avoids losing precision when the mean is large.
    """
    groups, count, channels = pixels.shape
    part, part_squares = np.empty(channels, np.float32), np.empty(channels, np.float32)
    change, bits = np.empty(channels, np.float32), np.empty(BLOCK * channels, np.uint32)
    for g in range(groups):
        origin = opened(pixels[g, :1], bits)[0].copy()
        for c in range(channels):
            first_pixel[g, c] = origin[c]
        for first in range(0, count, BLOCK):
            block = opened(pixels[g, first : min(first + BLOCK, count)], bits)
            part[:], part_squares[:] = 0, 0
            for p in range(len(block)):
                pixel = block[p]
                for c in range(channels):
                    change[c] = pixel[c] - origin[c]
                for c in range(channels):
                    part[c] = part[c] + change[c]
                for c in range(channels):
                    part_squares[c] = part_squares[c] + change[c] * change[c]
            for c in range(channels):
                total[g, c] += part[c]
                squares[g, c] += part_squares[c]


@checked_kernel
def _scale(start, stop, pixels, factor, shift, floor, result):
    groups, _, channels = pixels.shape
    bits = np.empty(BLOCK * channels, np.uint32)
    for g in range(groups):
        own_factor, own_shift = factor[g], shift[g]
        for first in range(start, stop, BLOCK):
            last = min(first + BLOCK, stop)
            block, out = opened(pixels[g, first:last], bits), room(result[g, first:last], bits)
            for p in range(len(block)):
                pixel, new = block[p], out[p]
                for c in range(channels):
                    value = own_factor[c] * pixel[c] + own_shift[c]
                    new[c] = floor if value < floor else value
            close(result[g, first:last], bits)


@checked_kernel
def _gradient_sums(pixels, gradients, mean, scale, weight, bias, floor, total, products):
    """Sum the ReLU-masked gradient, and its product with the normalized input, over the pixels."""
    groups, count, channels = pixels.shape
    part, part_products = np.empty(channels, np.float32), np.empty(channels, np.float32)
    masked, normal = np.empty(channels, np.float32), np.empty(channels, np.float32)
    bits, bits_slope = np.empty(BLOCK * channels, np.uint32), np.empty(BLOCK * channels, np.uint32)
    for g in range(groups):
        own_mean, own_scale = mean[g], scale[g]
        for first in range(0, count, BLOCK):
            last = min(first + BLOCK, count)
            block, slopes = opened(pixels[g, first:last], bits), opened(gradients[g, first:last], bits_slope)
            part[:], part_products[:] = 0, 0
            for p in range(len(block)):
                pixel, gradient = block[p], slopes[p]
                for c in range(channels):
                    normal[c] = (pixel[c] - own_mean[c]) * own_scale[c]
                for c in range(channels):
                    masked[c] = gradient[c] if weight[c] * normal[c] + bias[c] > floor else np.float32(0)
                for c in range(channels):
                    part[c] = part[c] + masked[c]
                for c in range(channels):
                    part_products[c] = part_products[c] + masked[c] * normal[c]
            for c in range(channels):
                total[g, c] += part[c]
                products[g, c] += part_products[c]


@checked_kernel
def _input_gradient(
    start, stop, pixels, gradients, mean, scale, weight, bias, floor, total, products, result
):
    """Compute weight * scale * (g - mean(g) - n * mean(g n)) for normalized input n and masked gradient g."""
    groups, _, channels = pixels.shape
    normal, masked = np.empty(channels, np.float32), np.empty(channels, np.float32)
    bits, bits_slope = np.empty(BLOCK * channels, np.uint32), np.empty(BLOCK * channels, np.uint32)
    for g in range(groups):
        own_mean, own_scale, own_total, own_products = mean[g], scale[g], total[g], products[g]
        for first in range(start, stop, BLOCK):
            last = min(first + BLOCK, stop)
            block, slopes = opened(pixels[g, first:last], bits), opened(gradients[g, first:last], bits_slope)
            # Sharing `bits` is safe: each pixel is read before it is written.
            out = room(result[g, first:last], bits)
            for p in range(len(block)):
                pixel, gradient, new = block[p], slopes[p], out[p]
                for c in range(channels):
                    normal[c] = (pixel[c] - own_mean[c]) * own_scale[c]
                for c in range(channels):
                    masked[c] = gradient[c] if weight[c] * normal[c] + bias[c] > floor else np.float32(0)
                for c in range(channels):
                    change = masked[c] - own_total[c] - normal[c] * own_products[c]
                    new[c] = weight[c] * own_scale[c] * change
            close(result[g, first:last], bits)
