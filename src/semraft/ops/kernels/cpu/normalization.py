"""Numba kernels for instance and batch normalization on the CPU, optionally fused with a ReLU.

PyTorch's normalization of channels_last tensors has a fast forward pass but a slow backward pass. Here the
backward pass, including the ReLU, reads memory twice and needs only the input and two statistics per channel.

Each group of pixels is read as rows of whole pixels that fill whole vectors, so that few channels waste no
lanes. Numba does not support bfloat16, so the kernel receives it as uint16, and computes in float32.
"""

import math
from collections.abc import Callable
from typing import Any

import numpy as np
import torch
from jaxtyping import Float, Shaped
from torch import Tensor

from semraft.ops.kernels.compiled import exact_kernel
from semraft.ops.kernels.cpu.maps import empty_map
from semraft.ops.kernels.cpu.unrolled import (
    LANES,
    at_least,
    at_most,
    constant,
    loop,
    read,
    select,
    unrolled,
    when,
    write,
)
from semraft.ops.kernels.first_order import kernel_backward
from semraft.ops.kernels.team import in_team

BLOCK = 64
"""Number of rows that are summed in float32 before the sum is accumulated in float64."""
BAND = 1 << 17
"""Number of values that are worth a thread. Each band has its own sums, so threads do not change a result."""

_MOMENTS, _GRADIENT_SUMS, _SCALE, _SCALE_AND_ADD, _GRADIENT = _PASSES = range(5)
_MEAN, _VARIANCE, _FACTOR, _BIAS, _MEAN_GRADIENT, _SLOPE = _COEFFICIENTS = range(6)
"""The rows of a group's table, which has a column for each channel."""


def as_array(x: Shaped[Tensor, "*shape"]) -> Shaped[np.ndarray, "*shape"]:
    """Return a NumPy view of a tensor, with bfloat16 reinterpreted as uint16."""
    array: np.ndarray = (x.view(torch.uint16) if x.dtype == torch.bfloat16 else x).numpy(force=True)
    return array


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
    norm = _Norm(x, epsilon, per_image, rectify)
    result = norm.write(x, x, weight, bias) if inplace else _apply(norm, x, weight, bias)
    return (
        result,
        torch.from_numpy(norm.table[:, _MEAN].copy()),
        torch.from_numpy(norm.table[:, _VARIANCE].copy()),
    )


def instance_norm(
    x: Float[Tensor, "B C H W"], epsilon: float, rectify: bool, added: Float[Tensor, "B C H W"] | None = None
) -> Float[Tensor, "B C H W"]:
    """Apply `normalize` to each image without weights. If gradients are disabled, `x` is overwritten.

    Only then may `added` be given, in the type of `x`. The result is relu(normalized + added).
    """
    x = x.contiguous(memory_format=torch.channels_last)
    norm = _Norm(x, epsilon, True, rectify)
    return _apply(norm, x, None, None) if torch.is_grad_enabled() else norm.write(x, x, None, None, added)


class _Norm:
    """The table of one normalization, which its passes fill and read."""

    def __init__(self, x: Tensor, epsilon: float, per_image: bool, rectify: bool) -> None:
        batch, channels, height, width = x.shape
        self.groups = batch if per_image else 1
        self.pixels = batch * height * width // self.groups
        self.epsilon = float(epsilon)
        self.floor = 0.0 if rectify else -math.inf
        self.table = np.zeros((self.groups, len(_COEFFICIENTS), channels), np.float32)

    def write(
        self,
        result: Tensor,
        x: Tensor,
        weight: Tensor | None,
        bias: Tensor | None,
        added: Tensor | None = None,
    ) -> Tensor:
        """Write the normalized `x` to `result`, which may be `x` itself."""
        values = self._rows(x)
        self.table[:, _FACTOR] = 1 if weight is None else as_array(weight)
        if bias is not None:
            self.table[:, _BIAS] = as_array(bias)
        written = values if result is x else self._rows(result)
        if added is None:
            self._run(_MOMENTS, _SCALE, values, values, written)
        else:
            self._run(_MOMENTS, _SCALE_AND_ADD, values, self._rows(added), written)
        return result

    def differentiate(self, x: Tensor, gradient: Tensor) -> Tensor:
        """Return the gradient of `x`, and leave the means of the result's gradient in the table."""
        of_x = _empty_like(x)
        self._run(_GRADIENT_SUMS, _GRADIENT, self._rows(x), self._rows(gradient), self._rows(of_x))
        return of_x

    def _rows(self, x: Tensor) -> np.ndarray:
        """Return one row for each group, with its pixels in turn. It is a view if `x` is channels_last."""
        return (
            as_array(x.contiguous(memory_format=torch.channels_last))
            .transpose(0, 2, 3, 1)
            .reshape(self.groups, -1)
        )

    def _run(self, summing: int, writing: int, *maps: np.ndarray) -> None:
        channels = self.table.shape[2]
        bands = max(1, self.pixels * channels // BAND)
        sums = np.zeros((bands, 2, self.groups, channels))
        room = np.empty((bands, len(_COEFFICIENTS) + 2, math.lcm(channels, 4 * LANES)), np.float32)
        in_team(_sweep, bands, summing, *maps, self.table, self.floor, sums, room)
        _tabulate(summing, sums, self.pixels, self.epsilon, self.table)
        in_team(_sweep, bands, writing, *maps, self.table, self.floor, sums, room)


class _Normalization(torch.autograd.Function):
    @staticmethod
    def forward(ctx: Any, norm: _Norm, x: Tensor, weight: Tensor | None, bias: Tensor | None) -> Tensor:
        ctx.save_for_backward(x, weight, bias)
        ctx.norm = norm
        return norm.write(_empty_like(x), x, weight, bias)

    @staticmethod
    @kernel_backward
    def backward(ctx: Any, gradient: Tensor) -> tuple[Tensor | None, ...]:
        x, weight, _ = ctx.saved_tensors
        norm: _Norm = ctx.norm
        of_x = norm.differentiate(x, gradient)
        if weight is None:
            return None, of_x, None, None
        deviation = np.sqrt(norm.table[:, _VARIANCE] + norm.epsilon)
        means = norm.table[:, _SLOPE] * deviation, norm.table[:, _MEAN_GRADIENT]
        return None, of_x, *(torch.from_numpy(norm.pixels * mean.sum(0)) for mean in means)


_apply: Callable[..., Tensor] = _Normalization.apply


def _empty_like(x: Tensor) -> Tensor:
    if x.dtype == torch.float32:
        return empty_map(*x.shape)
    return torch.empty_like(x, memory_format=torch.channels_last)


@exact_kernel
def _tabulate(kind, sums, pixels, epsilon, table):
    """Enter the sums of a pass, whose axes are [band, sum, group, channel]."""
    for group in range(len(table)):
        for c in range(table.shape[2]):
            first = second = 0.0
            for band in range(len(sums)):
                first += sums[band, 0, group, c] / pixels
                second += sums[band, 1, group, c] / pixels
            if kind == _MOMENTS:
                variance = abs(second - first * first)
                table[group, _MEAN, c] += first
                table[group, _VARIANCE, c] = variance
                table[group, _FACTOR, c] /= math.sqrt(variance + epsilon)
            else:
                table[group, _MEAN_GRADIENT, c] = first
                table[group, _SLOPE, c] = second / (table[group, _VARIANCE, c] + epsilon)


@exact_kernel
def _sweep(start, stop, kind, values, other, result, table, floor, sums, room):
    groups, coefficients, channels = table.shape
    length = values.shape[1]
    width = room.shape[2]
    scratch = room[start]  # The table is repeated across its rows, and the two partial sums follow.
    blocks = -(-length // (BLOCK * width))
    for group in range(groups):
        if kind == _MOMENTS:  # Subtracting the first pixel avoids losing precision when the mean is large.
            _copy(values, group * length, table, (group * coefficients + _MEAN) * channels, channels)
        for row in range(coefficients):
            for pixel in range(0, width, channels):
                _copy(table, (group * coefficients + row) * channels, scratch, row * width + pixel, channels)
        for band in range(start, stop):
            for block in range(blocks * band // len(sums), blocks * (band + 1) // len(sums)):
                first = block * BLOCK * width
                count = min(BLOCK * width, length - first)
                _sweep_block(
                    kind, values, other, result, group * length + first, count, scratch, width, floor
                )
                for row in range(2 if kind <= _GRADIENT_SUMS else 0):
                    for pixel in range(0, width, channels):
                        for c in range(channels):
                            sums[band, row, group, c] += scratch[coefficients + row, pixel + c]


@unrolled
def _copy(source, at, target, to, count):
    with loop(count, LANES) as c:
        write(target, to + c, read(source, at + c, count - c), count - c)


@unrolled
def _sweep_block(chosen, values, other, result, first, length, table, width, floor):
    sums = len(_COEFFICIENTS) * width
    with loop(2 * width, LANES) as c:
        write(table, sums + c, constant(0, floor))
    for kind in _PASSES:
        with (
            when(chosen.equals(kind)),
            loop(length, width) as row,
            loop(at_most(length - row, width), LANES) as c,
        ):
            at = first + row + c
            count = length - row - c
            coefficients = [read(table, index * width + c) for index in _COEFFICIENTS]
            output = _evaluate(kind, read(values, at, count), read(other, at, count), coefficients, floor)
            if kind in (_MOMENTS, _GRADIENT_SUMS):
                # Both sums precede the branches of `write`, which would separate a product from its sum.
                totals = [read(table, sums + index * width + c) + term for index, term in enumerate(output)]
                for index, total in enumerate(totals):
                    write(table, sums + index * width + c, total, count)
            else:
                write(result, at, output, count)


def _evaluate(kind, x, other, coefficients, floor):
    """Return the two terms that a pass sums, or the value that it writes."""
    mean, _, factor, bias, mean_gradient, slope = coefficients
    centered = x - mean
    y = factor * centered + bias
    gradient = select(y > floor, other, constant(0, y))
    return {
        _MOMENTS: (centered, centered * centered),
        _GRADIENT_SUMS: (gradient, gradient * centered),
        _SCALE: at_least(y, floor),
        _SCALE_AND_ADD: at_least(at_least(y, floor) + other, 0),
        _GRADIENT: factor * (gradient - mean_gradient - centered * slope),
    }[kind]
