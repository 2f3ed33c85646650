"""The two passes over a batch: the convolution, and the gradient of its weight."""

import math
from collections.abc import Sequence
from functools import lru_cache
from typing import Any, NamedTuple

from jaxtyping import Float
from torch import Tensor

from semraft.ops.kernels.compiled import exact_kernel, expanded
from semraft.ops.kernels.cpu.convolution.epilogue import Epilogue, write_tiles
from semraft.ops.kernels.cpu.convolution.tiles import Axis, Block, Grid, make_grids, read_tiles
from semraft.ops.kernels.cpu.convolution.weights import spectrum_shape, to_weight_gradient
from semraft.ops.kernels.cpu.maps import CACHE_LINE, NO_MAP, Map, address_of, empty_map, map_of, reserve_room
from semraft.ops.kernels.cpu.panels import ROWS, SUMMED, Matrix, Product, multiply
from semraft.ops.kernels.cpu.unrolled import LANES
from semraft.ops.kernels.side_tasks import count_spare_threads
from semraft.ops.kernels.team import in_team

BLOCK = 48
"""Number of tiles at a time. More would leave the cache, and fewer would read the weights more often."""
SMALL_BLOCK_FLOATS = 4096
"""A layer with few channels takes several blocks at once, up to this size."""
GRAIN_PRODUCTS = 4_000_000
"""Fewer multiplications are not worth a thread."""


class _Plan(NamedTuple):
    """The sizes of a pass. Each of its `shares` is one thread's range of tiles, and has `room` floats.

    The room holds matrices of `point_stride` floats. Each belongs to one of the P points, and has a row of
    `tile_stride` floats for each tile of a block. The spare part holds one tile during its transform.

        _convolve   reads    |            | inputs 0   | ... | inputs P-2   | inputs P-1 | spare |
                    writes   | products 0 | products 1 | ... | products P-1 |            | spare |

        _correlate           | inputs 0 | ... | inputs P-1 | slopes 0 | ... | slopes P-1 | spare |

    The slopes are the transformed gradients, which are packed more tightly, as panels. `_correlate` sums into
    one spectrum per share, and these follow the last room:

        | room 0 | room 1 | ... | totals 0 | totals 1 | ...
    """

    points: int
    panels: int
    depth: int
    tiles: int
    shares: int
    block: int
    tile_stride: int
    point_stride: int
    room: int


class Layer(NamedTuple):
    """The sizes of a convolution, which determine all addresses that its kernels compute."""

    inputs: tuple[tuple[int, ...], ...]
    weight: tuple[int, ...]
    spectrum: tuple[int, ...]
    stride: int


def convolve(
    layer: Layer,
    parts: Sequence[Tensor],
    spectrum: Tensor,
    bias: Tensor,
    kind: int,
    operands: Sequence[Tensor],
) -> Float[Tensor, "B K h w"]:
    """Convolve one or two results of `as_pixels`. The result does not depend on the number of threads."""
    plan, grids, shape = _prepare(layer, count_spare_threads(), False)
    result = empty_map(*shape)
    maps = (*map(map_of, operands), NO_MAP, NO_MAP, NO_MAP)[:3]
    epilogue = kind, address_of(bias), (address_of(result), shape[1], shape[1]), *maps
    room = reserve_room(plan.shares * plan.room)
    in_team(_convolve, plan.shares, tuple(plan), grids, _maps_of(parts), address_of(spectrum), epilogue, room)
    return result


def correlate(layer: Layer, parts: Sequence[Tensor], gradient: Tensor) -> Float[Tensor, "K C kh kw"]:
    """Compute the weight's gradient by summing transformed input times transformed gradient."""
    plan, grids, _ = _prepare(layer, count_spare_threads(), True)
    room = reserve_room(plan.shares * (plan.room + math.prod(layer.spectrum)))
    totals = room + plan.shares * plan.room
    in_team(_correlate, plan.shares, tuple(plan), grids, _maps_of(parts), map_of(gradient), totals, room)
    return to_weight_gradient(totals, plan.shares, plan.points, layer.weight)


def _maps_of(parts: Sequence[Tensor]) -> tuple[tuple[int, int, int], ...]:
    return map_of(parts[0]), map_of(parts[1]) if len(parts) > 1 else NO_MAP


@lru_cache(maxsize=512)
def _prepare(layer: Layer, spare_threads: int, is_gradient: bool) -> tuple[_Plan, Any, tuple[int, ...]]:
    """Check a layer, and return its plan, its grids as plain tuples, and the shape of its result."""
    outputs, channels, rows, columns = layer.weight
    batch, _, height, width = layer.inputs[0]
    is_winograd = layer.spectrum[0] > 1
    if (
        any((shape[0], *shape[2:]) != (batch, height, width) for shape in layer.inputs)
        or sum(shape[1] for shape in layer.inputs) != channels
        or layer.spectrum != spectrum_shape(layer.weight, is_winograd)
    ):
        inputs = " and ".join(str(list(shape)) for shape in layer.inputs)
        raise RuntimeError(f"expected maps of one size with {channels} channels in total, got {inputs}")
    grids = make_grids(batch, (height, width), (rows, columns), layer.stride, is_winograd)
    plan = _make_plan(grids[0], layer.spectrum, 1 + spare_threads, is_gradient)
    plain = tuple((images, tuple(y), tuple(x)) for images, y, x in grids)
    return plan, plain, (batch, outputs, grids[1].y.size, grids[1].x.size)


def _make_plan(grid: Grid, shape: tuple[int, ...], threads: int, is_gradient: bool) -> _Plan:
    points, panels, depth, _ = shape
    tiles = grid.images * grid.y.tiles * grid.x.tiles
    block = SUMMED if is_gradient else BLOCK
    block *= max(1, SMALL_BLOCK_FLOATS // (block * points * max(depth, panels * LANES)))
    products = tiles * points * max(depth, 32) * panels * LANES
    shares = max(1, min(threads, products // GRAIN_PRODUCTS, tiles // (block // 2 if is_gradient else ROWS)))
    # Blocks of equal size avoid a short last one, which would read all weights for a few tiles.
    blocks = shares * -(-tiles // (shares * block))
    block = min(block, ROWS * -(-tiles // (blocks * ROWS)))
    tile_stride = _odd_lines(max(depth + LANES - 1, panels * LANES))
    point_stride = _odd_lines(block * tile_stride)
    matrices = 2 * points if is_gradient else points + 1
    spare = (points + 1) * tile_stride
    room = matrices * point_stride + spare
    return _Plan(points, panels, depth, tiles, shares, block, tile_stride, point_stride, room)


def _odd_lines(floats: int) -> int:
    """Round up to an odd number of cache lines, so that rows do not compete for the cache's sets."""
    return (-(-floats // CACHE_LINE) | 1) * CACHE_LINE


@exact_kernel
def _convolve(start, stop, sizes, grids, parts, spectrum, ending, room):
    plan = _Plan(*sizes)
    kind, bias, written, added, hidden, update = ending
    epilogue = Epilogue(kind, bias, Map(*written), Map(*added), Map(*hidden), Map(*update))
    # The products of a point overwrite the inputs of the previous point, which halves the memory.
    products = room + start * plan.room
    inputs = products + plan.point_stride
    spare = inputs + plan.points * plan.point_stride
    end = plan.tiles * stop // plan.shares
    for first in range(plan.tiles * start // plan.shares, end, plan.block):
        count = min(plan.block, end - first)
        at, stride, step = _read_inputs(plan, parts, _as_grid(grids[0]), first, count, inputs, spare)
        for point in range(plan.points):
            weights = spectrum + point * plan.panels * plan.depth * LANES
            result = Matrix(products + point * plan.point_stride, plan.tile_stride, LANES)
            multiply(
                Matrix(at, stride, 1),
                weights,
                result,
                Product(count, plan.depth, plan.panels, False, at + step),
            )
            at += step
        block = Block(first, count, products, plan.point_stride, plan.tile_stride, LANES)
        write_tiles(block, _as_grid(grids[1]), epilogue, spare)


@exact_kernel
def _correlate(start, stop, sizes, grids, parts, gradient, totals, room):
    plan = _Plan(*sizes)
    inputs = room + start * plan.room
    slopes = inputs + plan.points * plan.point_stride
    spare = slopes + plan.points * plan.point_stride
    plane = plan.panels * plan.depth * LANES
    for share in range(start, stop):
        begin = plan.tiles * share // plan.shares
        end = plan.tiles * (share + 1) // plan.shares
        for first in range(begin, end, plan.block):
            count = min(plan.block, end - first)
            at, stride, step = _read_inputs(plan, parts, _as_grid(grids[0]), first, count, inputs, spare)
            slope_stride = count * plan.panels * LANES | CACHE_LINE
            block = Block(first, count, slopes, slope_stride, LANES, count * LANES)
            source = Map(*gradient)
            read_tiles(source, _as_grid(grids[1]), block, spare)
            for point in range(plan.points):
                total = Matrix(totals + (share * plan.points + point) * plane, LANES, plan.depth * LANES)
                product = Product(plan.depth, count, plan.panels, first > begin, at + step)
                multiply(Matrix(at, 1, stride), slopes + point * slope_stride, total, product)
                at += step


@expanded
def _as_grid(fields):
    return Grid(fields[0], Axis(*fields[1]), Axis(*fields[2]))


@expanded
def _read_inputs(plan, parts, grid, first, count, inputs, spare):
    """Read a block, and return its address, the stride of its tiles, and the distance to the next matrix."""
    if grid.y.window * grid.x.window * grid.x.step == 1:  # A 1x1 convolution multiplies the map itself.
        address, stride, _ = parts[0]
        return address + first * stride, stride, count * stride
    to = inputs
    for fields in parts:
        part = Map(*fields)
        if part.channels:
            block = Block(first, count, to, plan.point_stride, plan.tile_stride, LANES)
            read_tiles(part, grid, block, spare if plan.points > 1 else 0)
            to += part.channels
    return inputs, plan.tile_stride, plan.point_stride
