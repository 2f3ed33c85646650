"""SEA-RAFT's ConvNeXt block as one Numba kernel, without gradients. The reference is `ConvNeXtBlock`."""

from collections.abc import Sequence
from functools import reduce
from operator import add, mul

import numpy as np
import torch
from jaxtyping import Float
from torch import Tensor, nn

from semraft.ops.kernels.compiled import expanded, kernel
from semraft.ops.kernels.cpu.convolution.weights import to_spectrum
from semraft.ops.kernels.cpu.maps import empty
from semraft.ops.kernels.cpu.panels import ROWS, Matrix, Product, multiply
from semraft.ops.kernels.cpu.unrolled import LANES, constant, loop, read, sum_over, unrolled, write
from semraft.ops.kernels.cpu.vectors import load, store
from semraft.ops.kernels.team import in_team

STEP = 2 * LANES
"""Number of channels at a time, which keeps two independent vectors in flight."""
SIZE = 7
MARGIN = SIZE // 2
BLOCK = 8 * ROWS
"""Number of pixels that pass through all layers at a time."""
_ERFC = (0.0705230784, 0.0422820123, 0.0092705272, 0.0001520143, 0.0002765672, 0.0000430638)
"""The coefficients of formula 7.1.28 of Abramowitz and Stegun, whose error is at most 3e-7."""


def arrange_weights(
    depthwise: nn.Conv2d, norm: nn.LayerNorm, expand: nn.Linear, weight: Tensor, bias: Tensor
) -> tuple[np.ndarray, ...]:
    """Arrange a block's weights. The last layer, `weight`, reads the expanded values and then the input."""
    assert depthwise.bias is not None
    taps = torch.cat([depthwise.weight.flatten(1).T, depthwise.bias[None]]).contiguous()
    # The norm's scale and shift are folded into the following layer.
    expand_bias = expand.bias + expand.weight @ norm.bias
    return (
        taps.numpy(),
        _to_panels(expand.weight * norm.weight),
        expand_bias.numpy(),
        _to_panels(weight),
        bias.numpy(),
    )


def _to_panels(weight: Float[Tensor, "K C"]) -> np.ndarray:
    return to_spectrum(weight[..., None, None], is_winograd=False)[0].numpy()


def apply_block(
    parts: Sequence[Float[Tensor, "B _ h w"]], weights: tuple[np.ndarray, ...], epsilon: float
) -> Float[Tensor, "B K h w"]:
    """Apply a block to the concatenation of `parts`. All numbers of channels are multiples of STEP."""
    batch, _, height, width = parts[0].shape
    padded = empty(batch, height + 2 * MARGIN, width + 2 * MARGIN + ROWS, weights[0].shape[1]).zero_().numpy()
    inside = padded[:, MARGIN : MARGIN + height, MARGIN : MARGIN + width]
    np.concatenate([part.permute(0, 2, 3, 1).numpy() for part in parts], axis=3, out=inside)
    result = empty(batch, height, width, len(weights[-1]))
    in_team(_apply, batch * height, padded, *weights, epsilon, result.numpy())
    return result.permute(0, 3, 1, 2)


@kernel
def _apply(start, stop, padded, taps, expand, expand_bias, project, bias, epsilon, result):
    _, height, width, outputs = result.shape
    channels = padded.shape[3]
    hidden = len(expand_bias)
    mixed = np.empty((BLOCK, channels), np.float32)
    both = np.empty((BLOCK, hidden + channels), np.float32)
    projected = np.empty((BLOCK, outputs), np.float32)
    for line in range(start, stop):
        image, y = divmod(line, height)
        for left in range(0, width, BLOCK):
            count = min(BLOCK, width - left)
            _depthwise(
                padded[image], y * padded.shape[2] + left, padded.shape[2], channels, count, taps, mixed
            )
            for x in range(count):
                _standardize(mixed[x], epsilon)
            _multiply(mixed, count, expand, both)
            for x in range(count):
                activations = both[x]
                input_pixel = padded[image, y + MARGIN, left + x + MARGIN]
                for c in range(0, hidden, STEP):
                    store(activations, c, _gelu(load(activations, c, STEP) + load(expand_bias, c, STEP)))
                for c in range(0, channels, STEP):
                    store(activations, hidden + c, load(input_pixel, c, STEP))
            _multiply(both, count, project, projected)
            for x in range(count):
                pixel = result[image, y, left + x]
                for c in range(outputs):
                    pixel[c] = projected[x, c] + bias[c]


@expanded
def _multiply(left, rows, panels, result):
    product = Product(rows, panels.shape[1], len(panels), False, 0)
    source = Matrix(np.int64(left.ctypes.data) // 4, left.shape[1], 1)
    target = Matrix(np.int64(result.ctypes.data) // 4, result.shape[1], LANES)
    multiply(source, np.int64(panels.ctypes.data) // 4, target, product)


@unrolled
def _depthwise(image, corner, width, channels, count, taps, mixed):
    """Convolve `count` pixels of a row, ROWS at a time. The last row of `taps` is the bias."""

    def products(i):
        weights = [read(taps, (i * SIZE + j) * channels + c) for j in range(SIZE)]
        pixels = [read(image, (corner + i * width + x + j) * channels + c) for j in range(ROWS + SIZE - 1)]
        return [reduce(add, map(mul, weights, pixels[first:], strict=False)) for first in range(ROWS)]

    with loop(count, ROWS) as x, loop(channels, LANES) as c:
        for offset, total in enumerate(sum_over(constant(SIZE, count), products)):
            write(mixed, (x + offset) * channels + c, total + read(taps, SIZE * SIZE * channels + c))


@expanded
def _standardize(values, epsilon):
    total = squares = np.float32(0)
    for c in range(len(values)):
        total += values[c]
    mean = total / np.float32(len(values))
    for c in range(len(values)):
        squares += (values[c] - mean) * (values[c] - mean)
    scale = np.float32(1 / np.sqrt(squares / len(values) + epsilon))
    for c in range(len(values)):
        values[c] = (values[c] - mean) * scale


@expanded
def _gelu(x):
    """Compute relu(x) - |x| erfc(|x| / sqrt(2)) / 2. The second part vanishes beyond 8."""
    size = min(8, max(x, 0 - x))
    z = size * 0.5**0.5
    a1, a2, a3, a4, a5, a6 = _ERFC
    power = 1 + z * (a1 + z * (a2 + z * (a3 + z * (a4 + z * (a5 + z * a6)))))
    for _ in range(4):
        power = power * power
    return max(0, x) - 0.5 * size / power
