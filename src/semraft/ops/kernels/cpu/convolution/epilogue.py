"""The last step of a convolution, which writes a block of products and applies what follows the layer."""

import math
from typing import NamedTuple

from semraft.ops.kernels.compiled import inner_kernel
from semraft.ops.kernels.cpu import winograd
from semraft.ops.kernels.cpu.convolution.tiles import transform_tile
from semraft.ops.kernels.cpu.maps import Map
from semraft.ops.kernels.cpu.unrolled import (
    LANES,
    at_least,
    at_most,
    loop,
    read,
    select,
    shift_bits,
    unrolled,
    when,
    write,
)

LINEAR = 0
"""The result is y, the convolution with its bias."""
RELU = 1
"""The result is relu(y)."""
RESIDUAL = 2
"""The result is relu(relu(y) + added)."""
GATES = 3
"""The result is sigmoid(y + added), and its second half is multiplied by `hidden`."""
BLEND = 4
"""The result is lerp(hidden, tanh(y + added), update)."""

_ROUNDER = 1.5 * 2**23 + 127
"""Adding this rounds a float to an integer n, and leaves the exponent of 2^n in the lowest bits."""


class Epilogue(NamedTuple):
    """One of the kinds above, the bias, and the maps that the kind needs. `hidden` has whole vectors."""

    kind: int
    bias: int
    result: Map
    added: Map
    hidden: Map
    update: Map


@inner_kernel
def write_tiles(block, grid, epilogue, pixels):
    """Interpolate a block of products, and write its pixels. `pixels` is the address of room for one tile."""
    _, y, x = grid
    channels = epilogue.result.channels
    is_winograd = y.window * x.window > 1
    stride = block.tile_stride
    # Without a transform, the whole block is one row of pixels.
    source = block.address
    corner = block.first
    rows, columns = 1, block.tiles
    for tile in range(block.tiles if is_winograd else 1):
        if is_winograd:
            for c in range(0, channels, LANES):
                _from_points(grid, block.address + tile * stride + c, block.point_stride, pixels + c, stride)
            line, column = divmod(block.first + tile, x.tiles)
            image, row = divmod(line, y.tiles)
            source = pixels
            corner = (image * y.size + row * y.step) * x.size + column * x.step
            rows = min(y.window, y.size - row * y.step)
            columns = min(x.window, x.size - column * x.step)
        for i in range(rows):
            _finish_row(source + i * x.window * stride, stride, corner + i * x.size, columns, epilogue)


@unrolled
def _from_points(grid, source, stride, target, target_stride):
    is_square = grid.y.window.equals(grid.x.window)
    with when(is_square):
        transform_tile(winograd.output_6, (6, 6), source, (6 * stride, stride), target, target_stride)
    with when(is_square.equals(False)):
        transform_tile(winograd.output_8, (1, 8), source, (0, stride), target, target_stride)


@unrolled
def _finish_row(source, stride, first, pixels, epilogue):
    channels = epilogue.result.channels
    for kind in (LINEAR, RELU, RESIDUAL, GATES, BLEND):
        with when(epilogue.kind.equals(kind)), loop(pixels) as pixel, loop(channels, LANES) as c:
            y = read(source + pixel * stride, c) + read(epilogue.bias, c, channels - c)
            _finish(kind, y, epilogue, first + pixel, c, channels - c)


def _finish(kind, y, epilogue, pixel, c, count):
    result, added, hidden, update = (operand.address + pixel * operand.stride for operand in epilogue[2:])
    if kind == RELU:
        y = at_least(y, 0)
    elif kind == RESIDUAL:
        y = at_least(at_least(y, 0) + read(added, c, count), 0)
    elif kind == GATES:
        y = _sigmoid(y + read(added, c))
        half = epilogue.hidden.channels
        y = select(c < half, y, y * read(hidden, at_least(c - half, 0)))
    elif kind == BLEND:
        candidate = 2 * _sigmoid(2 * (y + read(added, c))) - 1
        state = read(hidden, c)
        y = state + read(update, c) * (candidate - state)
    write(result, c, y, count)


def _sigmoid(x):
    """Compute 1 / (1 + 2^n 2^f) for an integer n and |f| <= 1/2, with the Taylor series of 2^f."""
    exponent = at_most(at_least(x * -math.log2(math.e), -60), 60)
    rounded = exponent + _ROUNDER
    fraction = exponent - (rounded - _ROUNDER)
    power, *coefficients = (math.log(2) ** order / math.factorial(order) for order in reversed(range(7)))
    for coefficient in coefficients:
        power = fraction * power + coefficient
    return 1 / (1 + power * shift_bits(rounded, 23))
