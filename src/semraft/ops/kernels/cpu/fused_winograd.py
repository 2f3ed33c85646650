"""A 3x3 Winograd convolution with its bias, ReLU and shortcut in one Numba kernel.

It uses the transforms of `winograd`, but a block of tiles stays in the caches from its input to its output.
The two round differently, and RAFT's results must stay bit-identical, so only SEA-RAFT uses this one.
"""

import math
from collections.abc import Callable
from typing import Any

import numpy as np
import torch
from jaxtyping import Float
from torch import Tensor

from semraft.ops.kernels.compiled import in_threads, kernel
from semraft.ops.kernels.cpu import winograd
from semraft.ops.kernels.cpu.panels import (
    LANES,
    empty,
    load_six,
    multiply,
    pad_outputs,
    store_six,
    to_pixels,
    whole_rows,
)
from semraft.ops.kernels.cpu.vectors import load, store
from semraft.ops.kernels.cpu.winograd_transforms import input_6, output_6, tile_position
from semraft.ops.kernels.first_order import kernel_backward

POINTS = 36
BLOCK = 48
"""Number of tiles at a time. More would leave the cache, and fewer would read the weights more often."""
_EVALUATION = np.kron(*[winograd.evaluation(3).numpy()] * 2).astype(np.float32)
_NO_SHORTCUT = np.zeros((0, 0, 0, 0), np.float32)


def convolve(
    x: Float[Tensor, "B C H W"],
    weight: Float[Tensor, "K C 3 3"],
    bias: Float[Tensor, " K"] | None,
    rectify: bool = False,
    shortcut: Float[Tensor, "B K H W"] | None = None,
) -> Float[Tensor, "B K H W"]:
    """Apply `conv2d` with same padding and an optional ReLU, without gradients.

    With a `shortcut`, it is added afterwards, and a second ReLU follows.
    """
    batch, _, height, width = x.shape
    taps = pad_outputs(_pad_channels(weight)).flatten(2).numpy()
    outputs, channels, _ = taps.shape
    spectrum = empty(POINTS, outputs // len(LANES), channels, len(LANES))
    in_threads(_transform_weights, spectrum.shape[1], taps, _EVALUATION, spectrum, LANES)
    shift = np.zeros(outputs, np.float32) if bias is None else pad_outputs(bias).numpy()
    added = _NO_SHORTCUT if shortcut is None else to_pixels(_pad_channels(shortcut))
    result = empty(batch, height, width, outputs)
    tiles = winograd.count_tiles(x.shape, (3, 3))
    floor = np.float32(0 if rectify else -np.inf)
    arguments = to_pixels(_pad_channels(x)), spectrum, shift, floor, added, result, tiles, BLOCK, LANES
    in_threads(_convolve, batch * math.prod(tiles), *arguments)
    return torch.from_numpy(np.ascontiguousarray(result[..., : len(weight)]).transpose(0, 3, 1, 2))


def _pad_channels(x: Tensor) -> Tensor:
    missing = -x.shape[1] % len(LANES)
    return torch.nn.functional.pad(x, (0, 0, 0, 0, 0, missing)) if missing else x


class _Convolution(torch.autograd.Function):
    @staticmethod
    def forward(ctx: Any, x: Tensor, weight: Tensor, bias: Tensor | None) -> Tensor:
        ctx.save_for_backward(x, weight)
        return convolve(x, weight, bias)

    @staticmethod
    @kernel_backward
    def backward(ctx: Any, gradient: Tensor) -> tuple[Tensor | None, ...]:
        x, weight = ctx.saved_tensors
        x, gradient = (values.contiguous(memory_format=torch.channels_last) for values in (x, gradient))
        of_x = of_weight = of_bias = None
        if ctx.needs_input_grad[0]:
            of_x = convolve(gradient, winograd.flip_kernel(weight), None)
        if ctx.needs_input_grad[1]:
            of_taps = torch.from_numpy(_EVALUATION).T @ winograd.correlate([x], gradient, (3, 3)).flatten(1)
            of_weight = of_taps.view(3, 3, x.shape[1], -1).permute(3, 2, 0, 1)
        if ctx.needs_input_grad[2]:
            of_bias = gradient.sum((0, 2, 3))
        return of_x, of_weight, of_bias


convolve_with_gradients: Callable[[Tensor, Tensor, Tensor | None], Tensor] = _Convolution.apply


@kernel
def _transform_weights(start, stop, taps, evaluation, spectrum, lanes):
    """Evaluate the weights [output, input, tap] at the points, for the panels `start` to `stop`."""
    _, panels, channels, width = spectrum.shape
    gathered = np.empty((channels, 9, width), np.float32)
    for panel in range(start, stop):
        for channel in range(channels):
            for lane in range(len(lanes)):
                own = taps[panel * width + lane, channel]
                for tap in range(9):
                    gathered[channel, tap, lane] = own[tap]
        for point in range(POINTS):
            for channel in range(channels):
                total = load(gathered, channel * 9 * width, lanes) * evaluation[point, 0]
                for tap in range(1, 9):
                    total += load(gathered, (channel * 9 + tap) * width, lanes) * evaluation[point, tap]
                store(spectrum, ((point * panels + panel) * channels + channel) * width, total)


@kernel
def _convolve(start, stop, images, spectrum, shift, floor, added, results, tiles, block, lanes):
    # The odd sizes keep the points and the rows from competing for the same sets of the cache.
    spectra = np.zeros((POINTS, block + 1, images.shape[3] + 16), np.float32)
    products = np.empty((POINTS, block + 1, results.shape[3] + 16), np.float32)
    for first in range(start, stop, block):
        count = min(block, stop - first)
        _to_points(images, first, count, tiles, spectra)
        for point in range(POINTS):
            multiply(spectra[point], whole_rows(count), spectrum[point], products[point], lanes)
        _from_points(products, first, count, tiles, shift, floor, added, results)


@kernel
def _to_points(images, first, count, tiles, spectra):
    _, height, width, channels = images.shape
    point_stride = spectra.shape[1] * spectra.shape[2]
    border = np.empty((1, 6, 6, channels), np.float32)
    half = np.empty((6, 6, channels), np.float32)
    for tile in range(count):
        image, row, column = tile_position(first + tile, tiles)
        top, left = 4 * row - 1, 4 * column - 1
        source = images
        corner = ((image * height + top) * width + left) * channels
        if top < 0 or left < 0 or top + 6 > height or left + 6 > width:
            border[:] = 0
            for y in range(max(0, -top), min(6, height - top)):
                for x in range(max(0, -left), min(6, width - left)):
                    for c in range(0, channels, 8):
                        pixel = load(images, corner + (y * width + x) * channels + c, 8)
                        store(border, (6 * y + x) * channels + c, pixel)
            source = border
            corner = 0
        for at in range(0, 6 * channels, 8):
            d0, d1, d2, d3, d4, d5 = load_six(source, corner + at, source.shape[2] * channels, 8)
            store_six(half, at, 6 * channels, input_6(d0, d1, d2, d3, d4, d5))
        for y in range(6):
            to = 6 * y * point_stride + tile * spectra.shape[2]
            for c in range(0, channels, 8):
                d0, d1, d2, d3, d4, d5 = load_six(half, 6 * y * channels + c, channels, 8)
                store_six(spectra, to + c, point_stride, input_6(d0, d1, d2, d3, d4, d5))


@kernel
def _from_points(products, first, count, tiles, shift, floor, added, results):
    _, height, width, channels = results.shape
    point_stride = products.shape[1] * products.shape[2]
    half = np.empty((4, 6, channels), np.float32)
    for tile in range(count):
        image, row, column = tile_position(first + tile, tiles)
        for x in range(6):
            at = x * point_stride + tile * products.shape[2]
            for c in range(0, channels, 8):
                m0, m1, m2, m3, m4, m5 = load_six(products, at + c, 6 * point_stride, 8)
                values = output_6(m0, m1, m2, m3, m4, m5)
                for y in range(4):
                    store(half, (6 * y + x) * channels + c, values[y])
        for y in range(min(4, height - 4 * row)):
            corner = ((image * height + 4 * row + y) * width + 4 * column) * channels
            for c in range(0, channels, 8):
                m0, m1, m2, m3, m4, m5 = load_six(half, 6 * y * channels + c, channels, 8)
                values = output_6(m0, m1, m2, m3, m4, m5)
                for x in range(4):
                    if 4 * column + x < width:
                        # As the second operand of `max`, NaN is kept.
                        value = max(floor, values[x] + load(shift, c, 8))
                        if len(added):
                            value = max(0, value + load(added, corner + x * channels + c, 8))
                        store(results, corner + x * channels + c, value)
