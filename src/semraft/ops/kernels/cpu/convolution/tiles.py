"""The division of a batch into tiles, and the kernels that read a block of tiles."""

from typing import NamedTuple

from semraft.ops.kernels.compiled import inner_kernel
from semraft.ops.kernels.cpu import winograd
from semraft.ops.kernels.cpu.maps import CACHE_LINE
from semraft.ops.kernels.cpu.unrolled import LANES, prefetch, read, unrolled, when, write


class Axis(NamedTuple):
    """The tiles along an axis of `size` pixels. Tile n reads `window` pixels from `n * step - padding` on."""

    size: int
    tiles: int
    window: int
    step: int
    padding: int


class Grid(NamedTuple):
    """The tiles of a batch, which are numbered in row-major order, image by image."""

    images: int
    y: Axis
    x: Axis


class Block(NamedTuple):
    """The memory of consecutive tiles from tile `first` on, with a vector of channels for each point."""

    first: int
    tiles: int
    address: int
    point_stride: int
    tile_stride: int
    vector_stride: int


def make_grids(
    images: int, size: tuple[int, int], kernel_size: tuple[int, int], stride: int, is_winograd: bool
) -> tuple[Grid, Grid]:
    """Return a convolution's input tiles and its output tiles."""
    inputs = []
    outputs = []
    for length, taps in zip(size, kernel_size, strict=True):
        tile = winograd.TILE if is_winograd and taps > 1 else 1
        output_length = (length + taps // 2 * 2 - taps) // stride + 1
        tiles = -(-output_length // tile)
        inputs.append(Axis(length, tiles, tile + taps - 1, tile * stride, taps // 2))
        outputs.append(Axis(output_length, tiles, tile, tile, 0))
    return Grid(images, *inputs), Grid(images, *outputs)


@inner_kernel
def read_tiles(source, grid, block, border):
    """Transform the tiles of a `Map` to their points. Up to a vector is written beyond the last channel.

    `border` is the address of room for one window. If it is 0, the windows are copied as they are.
    """
    images, y, x = grid
    channels = source.channels
    line, column = divmod(block.first, x.tiles)
    image, row = divmod(line, y.tiles)
    # The transforms read whole vectors, which must not pass the end of the tensor.
    last_safe = (images * y.size - y.window + 1) * x.size - x.window - (LANES if channels % LANES else 0)
    for tile in range(block.tiles):
        top = row * y.step - y.padding
        left = column * x.step - x.padding
        pixel = (image * y.size + top) * x.size + left
        window = source.address + pixel * source.stride
        to = block.address + tile * block.tile_stride
        across = source.stride
        down = x.size * across
        is_inside = 0 <= top <= y.size - y.window and 0 <= left <= x.size - x.window and pixel <= last_safe
        if is_inside and not border and across == channels:
            for i in range(y.window):
                for c in range(0, x.window * channels, LANES):
                    _copy(window + i * down, to + i * x.window * channels, c, LANES)
        elif not (is_inside and border):
            copy = border if border else to
            for i in range(y.window):
                for j in range(x.window):
                    available = channels if 0 <= top + i < y.size and 0 <= left + j < x.size else 0
                    pixel_address = window + i * down + j * across if available else copy
                    for c in range(0, channels, LANES):
                        _copy(pixel_address, copy, c, available - c)
                    copy += channels
            window = border
            across = channels
            down = x.window * channels
        if border:
            for c in range(0, channels, LANES):
                _to_points(grid, window + c, down, across if x.window > 1 else down, to, block.point_stride)
                to += block.vector_stride
        column += 1
        if column == x.tiles:
            column = 0
            line += 1
            image, row = divmod(line, y.tiles)


@unrolled
def _copy(source, target, at, count):
    write(target, at, read(source, at, count))


@unrolled
def _to_points(grid, source, down, across, target, stride):
    """Apply the transform that belongs to the size of the window. The output's tiles hold a gradient."""
    for transform, rows, columns in (
        (winograd.input_6, 6, 6),
        (winograd.input_8, 1, 8),
        (winograd.gradient_6, 4, 4),
        (winograd.gradient_8, 1, 4),
        (lambda pixel: [pixel], 1, 1),
    ):
        with when((grid.y.window * grid.x.window).equals(rows * columns)):
            transform_tile(transform, (rows, columns), source, (down, across), target, stride)


def transform_tile(transform, shape, source, strides, target, target_stride):
    """Transform a row of vectors, or a square of them along both axes."""
    rows, columns = shape
    down, across = strides
    lines = []
    for i in range(rows):
        lines.append(transform(*(read(*_ahead(source + i * down, j * across)) for j in range(columns))))
    for j, column in enumerate(zip(*lines, strict=True)):
        for i, vector in enumerate(transform(*column) if rows > 1 else column):
            write(*_ahead(target + i * len(lines[0]) * target_stride, j * target_stride), vector)


def _ahead(memory, at):
    """Return a place, and load the channels behind it. A processor does not follow so many streams itself."""
    prefetch(memory, at + 2 * CACHE_LINE, level=1)
    return memory, at
