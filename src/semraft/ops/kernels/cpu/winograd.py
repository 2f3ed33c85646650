"""The transforms of Winograd's convolution with 3x3, 1x5 and 5x1 kernels, on numbers of any kind.

A tile of 4 outputs needs 8 multiplications per channel instead of 20 for 5 taps, and a 4x4 tile needs 36
instead of 144 for 3x3 taps. The input and the kernel are evaluated as polynomials at 8 or 6 points,
multiplied, and interpolated (Lavin and Gray, "Fast Algorithms for Convolutional Neural Networks", CVPR 2016).

Interpolation amplifies rounding errors, especially those in the sums over channels. The points are chosen to
minimize this: 0, +-5/8, +-3/2 and infinity for 3 taps, and 0, +-1, +-2, +-1/2 and infinity for 5 taps. The
sums are also kept short. The resulting error is four times as large as in the best direct convolution.
"""

import numpy as np
import torch
from jaxtyping import Float
from torch import Tensor

KERNELS = ((3, 3), (1, 5), (5, 1))
TILE = 4
"""Number of outputs per tile along each axis that the kernel extends over."""
NEAR, FAR = 0.625, 1.5
"""The points for 3 taps are 0, +-NEAR, +-FAR and infinity. Both values and their powers are exact in
float32."""
_NEAR2, _NEAR3, _FAR2, _FAR3 = NEAR**2, NEAR**3, FAR**2, FAR**3


def input_6(d0, d1, d2, d3, d4, d5):
    """Compute the input transform B^T d for 3 taps, from the six values of a tile.

    B^T = [ 225/256        0  -169/64        0  1  0 ]
          [       0   -45/32     -9/4      5/8  1  0 ]
          [       0    45/32     -9/4     -5/8  1  0 ]
          [       0  -75/128   -25/64      3/2  1  0 ]
          [       0   75/128   -25/64     -3/2  1  0 ]
          [       0  225/256        0  -169/64  0  1 ]
    """
    a, b = d4 - _FAR2 * d2, NEAR * (d3 - _FAR2 * d1)
    c, d = d4 - _NEAR2 * d2, FAR * (d3 - _NEAR2 * d1)
    product, total = _NEAR2 * _FAR2, _NEAR2 + _FAR2
    first, last = product * d0 - total * d2 + d4, product * d1 - total * d3 + d5
    return first, a + b, a - b, c + d, c - d, last


def output_6(m0, m1, m2, m3, m4, m5):
    """Compute the output transform A^T m, which interpolates six products to four outputs.

    A^T = [ 1        1         1     1      1  0 ]
          [ 0      5/8      -5/8   3/2   -3/2  0 ]
          [ 0    25/64     25/64   9/4    9/4  0 ]
          [ 0  125/512  -125/512  27/8  -27/8  1 ]
    """
    even, odd, even_far, odd_far = m1 + m2, m1 - m2, m3 + m4, m3 - m4
    second, third = NEAR * odd + FAR * odd_far, _NEAR2 * even + _FAR2 * even_far
    return m0 + even + even_far, second, third, _NEAR3 * odd + _FAR3 * odd_far + m5


def gradient_6(g0, g1, g2, g3):
    """Compute A g, the transpose of `output_6`."""
    a, b = g0 + _NEAR2 * g2, NEAR * g1 + _NEAR3 * g3
    c, d = g0 + _FAR2 * g2, FAR * g1 + _FAR3 * g3
    return g0, a + b, a - b, c + d, c - d, g3


def input_8(d0, d1, d2, d3, d4, d5, d6, d7):
    """Compute the input transform B^T d for 5 taps.

    B^T = [ -1     0  21/4      0  -21/4      0  1  0 ]
          [  0     1     1  -17/4  -17/4      1  1  0 ]
          [  0    -1     1   17/4  -17/4     -1  1  0 ]
          [  0   1/2   1/4   -5/2   -5/4      2  1  0 ]
          [  0  -1/2   1/4    5/2   -5/4     -2  1  0 ]
          [  0     2     4   -5/2     -5    1/2  1  0 ]
          [  0    -2     4    5/2     -5   -1/2  1  0 ]
          [  0    -1     0   21/4      0  -21/4  0  1 ]
    """
    a, b = d6 + d2 - 4.25 * d4, d5 + d1 - 4.25 * d3
    c = d6 - 1.25 * d4 + 0.25 * d2
    d = 2 * d5 - 2.5 * d3 + 0.5 * d1
    e = d6 - 5 * d4 + 4 * d2
    f = 0.5 * d5 - 2.5 * d3 + 2 * d1
    first, last = d6 - d0 + 5.25 * (d2 - d4), d7 - d1 + 5.25 * (d3 - d5)
    return first, a + b, a - b, c + d, c - d, e + f, e - f, last


def output_8(m0, m1, m2, m3, m4, m5, m6, m7):
    """Compute the output transform A^T m for 5 taps.

    A^T = [ 1  1   1  1   1    1     1  0 ]
          [ 0  1  -1  2  -2  1/2  -1/2  0 ]
          [ 0  1   1  4   4  1/4   1/4  0 ]
          [ 0  1  -1  8  -8  1/8  -1/8  1 ]
    """
    even, odd, even2, odd2, even_half, odd_half = m1 + m2, m1 - m2, m3 + m4, m3 - m4, m5 + m6, m5 - m6
    second = odd + 2 * odd2 + 0.5 * odd_half
    third = even + 4 * even2 + 0.25 * even_half
    fourth = odd + 8 * odd2 + 0.125 * odd_half + m7
    return m0 + even + even2 + even_half, second, third, fourth


def gradient_8(g0, g1, g2, g3):
    """Compute A g, the transpose of `output_8`."""
    a, b = g0 + g2, g1 + g3
    c, d = g0 + 4 * g2, 2 * g1 + 8 * g3
    e, f = g0 + 0.25 * g2, 0.5 * g1 + 0.125 * g3
    return g0, a + b, a - b, c + d, c - d, e + f, e - f, g3


def evaluation(taps: int) -> Float[Tensor, "points taps"]:
    """Return Winograd's matrix G, which evaluates a kernel of 3 or 5 taps at the interpolation points.

    Row i holds the powers of the point p_i, divided by the product of all p_i - p_j. The last row, for
    infinity, selects the last tap. For a single tap, G is the identity.
    """
    if taps == 1:
        return torch.from_numpy(np.ones((1, 1)))
    finite = np.array([0, NEAR, -NEAR, FAR, -FAR] if taps == 3 else [0, 1, -1, 2, -2, 0.5, -0.5])
    gaps = finite[:, None] - finite + np.eye(len(finite))
    rows = finite[:, None] ** np.arange(taps) / gaps.prod(1, keepdims=True)
    return torch.from_numpy(np.vstack([rows, np.eye(taps)[-1:]]))


def count_tiles(shape: torch.Size, kernel_size: tuple[int, int]) -> tuple[int, int]:
    """Return the number of tiles along the height and the width of an image."""
    rows, columns = (
        -(-size // TILE) if taps > 1 else size for size, taps in zip(shape[2:], kernel_size, strict=True)
    )
    return rows, columns
