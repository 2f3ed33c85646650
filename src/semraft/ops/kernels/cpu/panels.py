"""A matrix product for use inside other Numba kernels, whose operands then stay in the CPU's caches.

The right matrix is stored in panels of `len(LANES)` columns, and `ROWS` rows of a panel's result are summed
in registers (Goto and van de Geijn, "Anatomy of High-Performance Matrix Multiplication", 2008).
"""

import math

import numpy as np
import torch
from jaxtyping import Float
from torch import Tensor
from torch.nn import functional as F

from semraft.ops.kernels.compiled import expanded, kernel
from semraft.ops.kernels.cpu.vectors import load, store

ROWS = 6
LANES = (0,) * (32 if torch.backends.cpu.get_cpu_capability() == "AVX512" else 16)
"""One entry for each float of two registers. A tuple's length is a constant of the kernel that gets it."""
SUMMED = 64
"""Number of products per partial sum. Adding partial sums is more accurate than one long sum."""
CACHE_LINE = 64


def empty(*shape: int) -> np.ndarray:
    """Allocate floats at the start of a cache line. Unlike torch, NumPy asks the system for huge pages."""
    size = math.prod(shape)
    values = np.empty(size + CACHE_LINE, np.float32)
    first = -values.ctypes.data % CACHE_LINE // values.itemsize
    return values[first : first + size].reshape(shape)


def to_pixels(x: Float[Tensor, "B C H W"]) -> np.ndarray:
    """Return a contiguous array with the axes [image, y, x, channel]."""
    return x.detach().permute(0, 2, 3, 1).contiguous().numpy()


def pad_outputs(weight: Tensor) -> Tensor:
    """Add zeros to the first axis of a weight or a bias, up to whole panels."""
    missing = -len(weight) % len(LANES)
    padded = F.pad(weight, (0, 0) * (weight.ndim - 1) + (0, missing)) if missing else weight
    return padded.detach().contiguous()


def to_panels(weight: Float[Tensor, "K C"]) -> np.ndarray:
    """Arrange the weight of a linear layer as [panel, input, lane]."""
    return pad_outputs(weight).view(-1, len(LANES), weight.shape[1]).transpose(1, 2).contiguous().numpy()


@expanded
def whole_rows(count):
    """Round a number of rows up to a multiple of ROWS."""
    return (count + ROWS - 1) // ROWS * ROWS


@kernel
def multiply(left, rows, panels, result, lanes):
    """Write the product of the first `rows` rows of `left` and `panels`. `rows` is a multiple of ROWS."""
    count, depth, _ = panels.shape
    width = len(lanes)
    stride = result.shape[1]
    for panel in range(count):
        for row in range(0, rows, ROWS):
            to = row * stride + panel * width
            for first in range(0, depth, SUMMED):
                start = (panel * depth + first) * width
                at = row * left.shape[1] + first
                s0, s1, s2, s3, s4, s5 = _products(left, at, load(panels, start, lanes))
                for k in range(1, min(SUMMED, depth - first)):
                    p0, p1, p2, p3, p4, p5 = _products(left, at + k, load(panels, start + k * width, lanes))
                    s0, s1, s2, s3, s4, s5 = s0 + p0, s1 + p1, s2 + p2, s3 + p3, s4 + p4, s5 + p5
                if first:
                    p0, p1, p2, p3, p4, p5 = load_six(result, to, stride, lanes)
                    s0, s1, s2, s3, s4, s5 = s0 + p0, s1 + p1, s2 + p2, s3 + p3, s4 + p4, s5 + p5
                store_six(result, to, stride, (s0, s1, s2, s3, s4, s5))


@expanded
def _products(left, at, right):
    a0, a1, a2, a3, a4, a5 = load_six(left, at, left.shape[1], (0,))
    return right * a0[0], right * a1[0], right * a2[0], right * a3[0], right * a4[0], right * a5[0]


@expanded
def load_six(array, at, stride, lanes):
    """Read six vectors that lie `stride` values apart."""
    return (
        load(array, at, lanes),
        load(array, at + stride, lanes),
        load(array, at + 2 * stride, lanes),
        load(array, at + 3 * stride, lanes),
        load(array, at + 4 * stride, lanes),
        load(array, at + 5 * stride, lanes),
    )


@expanded
def store_six(array, at, stride, vectors):
    """Write six vectors `stride` values apart."""
    store(array, at, vectors[0])
    store(array, at + stride, vectors[1])
    store(array, at + 2 * stride, vectors[2])
    store(array, at + 3 * stride, vectors[3])
    store(array, at + 4 * stride, vectors[4])
    store(array, at + 5 * stride, vectors[5])
