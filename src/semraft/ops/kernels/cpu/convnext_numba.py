"""SEA-RAFT's ConvNeXt block as one Numba kernel, without gradients. The reference is `ConvNeXtBlock`."""

from collections.abc import Sequence

import numpy as np
import torch
from jaxtyping import Float
from torch import Tensor, nn

from semraft.ops.kernels.compiled import expanded, in_threads, kernel
from semraft.ops.kernels.cpu.panels import (
    LANES,
    ROWS,
    empty,
    load_six,
    multiply,
    store_six,
    to_panels,
    whole_rows,
)
from semraft.ops.kernels.cpu.vectors import load, store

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
        to_panels(expand.weight * norm.weight),
        expand_bias.numpy(),
        to_panels(weight),
        bias.numpy(),
    )


def apply_block(
    parts: Sequence[Float[Tensor, "B _ h w"]], weights: tuple[np.ndarray, ...], epsilon: float
) -> Float[Tensor, "B K h w"]:
    """Apply a block to the concatenation of `parts`. All numbers of channels are multiples of 32."""
    batch, _, height, width = parts[0].shape
    padded = empty(batch, height + 2 * MARGIN, width + 2 * MARGIN + ROWS, weights[0].shape[1])
    padded.fill(0)
    inside = padded[:, MARGIN : MARGIN + height, MARGIN : MARGIN + width]
    np.concatenate([part.permute(0, 2, 3, 1).numpy() for part in parts], axis=3, out=inside)
    result = empty(batch, height, width, len(weights[-1]))
    in_threads(_apply, batch * height, padded, *weights, epsilon, result, LANES)
    return torch.from_numpy(result).permute(0, 3, 1, 2)


@kernel
def _apply(start, stop, padded, taps, expand, expand_bias, project, bias, epsilon, result, lanes):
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
            rows = whole_rows(count)
            _depthwise(padded[image], y, left, rows, taps, mixed, lanes)
            for x in range(rows):
                _standardize(mixed[x], epsilon)
            multiply(mixed, rows, expand, both, lanes)
            for x in range(rows):
                own = both[x]
                given = padded[image, y + MARGIN, left + x + MARGIN]
                for c in range(0, hidden, len(lanes)):
                    store(own, c, _gelu(load(own, c, lanes) + load(expand_bias, c, lanes)))
                for c in range(0, channels, len(lanes)):
                    store(own, hidden + c, load(given, c, lanes))
            multiply(both, rows, project, projected, lanes)
            for x in range(count):
                pixel = result[image, y, left + x]
                for c in range(outputs):
                    pixel[c] = projected[x, c] + bias[c]


@kernel
def _depthwise(image, y, left, count, taps, mixed, lanes):
    """Convolve `count` pixels of a row. The last row of `taps` is the bias."""
    _, width, channels = image.shape
    for x in range(0, count, ROWS):
        for c in range(0, channels, len(lanes)):
            s0 = s1 = s2 = s3 = s4 = s5 = load(taps, SIZE * SIZE * channels + c, lanes)
            for tap in range(SIZE * SIZE):
                w = load(taps, tap * channels + c, lanes)
                at = ((y + tap // SIZE) * width + left + x + tap % SIZE) * channels + c
                p0, p1, p2, p3, p4, p5 = load_six(image, at, channels, lanes)
                s0, s1, s2 = s0 + w * p0, s1 + w * p1, s2 + w * p2
                s3, s4, s5 = s3 + w * p3, s4 + w * p4, s5 + w * p5
            store_six(mixed, x * channels + c, channels, (s0, s1, s2, s3, s4, s5))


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
