"""A matrix product for use inside other Numba kernels, whose operands then stay in the CPU's caches.

The right matrix is stored in panels of LANES columns, with the axes [panel, row, lane]. The result of ROWS
rows and PANELS panels is summed in registers (Goto and van de Geijn, "Anatomy of High-Performance Matrix
Multiplication", 2008).
"""

from typing import NamedTuple

from semraft.ops.kernels.compiled import inner_kernel
from semraft.ops.kernels.cpu.unrolled import (
    LANES,
    REGISTERS,
    at_most,
    broadcast,
    prefetch,
    read,
    sum_over,
    unrolled,
    when,
    write,
)

ROWS = 6
PANELS = REGISTERS // 8
SUMMED = 64
"""Number of products per partial sum. Adding partial sums is more accurate than one long sum."""


class Matrix(NamedTuple):
    """The address of a matrix and its strides. The columns of a result are whole vectors."""

    address: int
    row_stride: int
    column_stride: int


class Product(NamedTuple):
    """The sizes of a matrix product.

    Attributes:
        rows: Number of rows of the left matrix.
        depth: Number of its columns.
        panels: Number of panels of the right matrix.
        adds: Whether the product is added to the result.
        upcoming: The address of the next product's left matrix, which is loaded meanwhile, or 0.
    """

    rows: int
    depth: int
    panels: int
    adds: bool
    upcoming: int


@inner_kernel
def multiply(left, right, result, product):
    """Multiply the `Matrix` on the left by the panels at the address `right`."""
    rows, depth, panels, adds, upcoming = product
    upcoming_end = upcoming + max(rows * left.row_stride, depth * left.column_stride) if upcoming else 0
    panel = 0
    while panel < panels:
        width = min(PANELS, panels - panel)
        if PANELS > 2 and PANELS < panels - panel < 2 * PANELS:
            width = PANELS - 1  # A narrow last group would leave the processor waiting for its few sums.
        following = right + (panel + width) * depth * LANES
        following_end = following + PANELS * depth * LANES
        for first in range(0, depth, SUMMED):
            count = min(SUMMED, depth - first)
            group = Matrix(right + (panel * depth + first) * LANES, LANES, depth * LANES)
            for row in range(0, rows, ROWS):
                # The weights of a layer exceed the cache, so each block loads a share of what comes next.
                ahead = group.address
                if following < following_end:
                    ahead = following
                    following += count * LANES
                elif upcoming < upcoming_end:
                    ahead = upcoming
                    upcoming += count * LANES
                block = Product(rows - row, count, width, adds or first > 0, ahead)
                _multiply_block(left, group, result, block, row, first, panel)
        panel += width


@unrolled
def _multiply_block(left, right, result, block, row, first, panel):
    # Rows beyond the end repeat the last one, which needs no code of its own.
    rows = [row + at_most(block.rows - 1, index) for index in range(ROWS)]
    sources = [left.address + index * left.row_stride + first * left.column_stride for index in rows]
    targets = [result.address + index * result.row_stride + panel * result.column_stride for index in rows]
    for width in range(1, PANELS + 1):
        with when(block.panels.equals(width)):
            places = [
                (target, column * result.column_stride) for target in targets for column in range(width)
            ]
            sums = _sum_products(sources, left.column_stride, right, width, block)
            with when(block.adds):
                _write_all(places, [total + read(*place) for place, total in zip(places, sums, strict=True)])
            with when(block.adds.equals(False)):
                _write_all(places, sums)


def _sum_products(sources, stride, right, width, block):
    panels = [right.address + panel * right.column_stride for panel in range(width)]

    def products(index):
        prefetch(block.upcoming, index * LANES)
        vectors = [read(panel, index * LANES) for panel in panels]
        factors = (broadcast(source, index * stride) for source in sources)
        return (factor * vector for factor in factors for vector in vectors)

    return sum_over(block.depth, products)


def _write_all(places, vectors):
    for place, vector in zip(places, vectors, strict=True):
        write(*place, vector)
