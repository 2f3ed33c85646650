"""Winograd convolution with 3x3, 1x5 and 5x1 kernels, on the CPU in float32.

A tile of 4 outputs needs 8 multiplications per channel instead of 20 for 5 taps, and a 4x4 tile needs 36
instead of 144 for 3x3 taps. The input and the kernel are evaluated as polynomials at 8 or 6 points,
multiplied, and interpolated (Lavin and Gray, "Fast Algorithms for Convolutional Neural Networks", CVPR 2016).
PyTorch computes the multiplications as matrix products over the channels. Numba kernels compute the
transforms, for all channels of a pixel at once.

Interpolation amplifies rounding errors, especially those in the sums over channels. The points are chosen to
minimize this: 0, +-5/8, +-3/2 and infinity for 3 taps, and 0, +-1, +-2, +-1/2 and infinity for 5 taps. The
sums are also kept short. The resulting error is four times that of the best direct convolution. All tensors
are channels_last.
"""

import math
from collections.abc import Callable, Iterator, Sequence
from functools import cache
from typing import Any

import numpy as np
import torch
from jaxtyping import Float
from torch import Tensor

from semraft.ops.kernels.compiled import in_threads
from semraft.ops.kernels.cpu import winograd_transforms as kernels
from semraft.ops.kernels.first_order import kernel_backward

TILE = 4
"""Number of outputs per tile along each axis that the kernel extends over."""
BLOCK = 128
"""Number of tiles that are transformed and multiplied at a time, chosen to fit in the CPU caches. Blocks of
32 or 64 tiles are 10 % slower, and 512 is slower for 64 channels."""
SUMMED = 64
"""Number of channels per partial sum. Adding partial sums is more accurate than one long sum."""

KERNELS = ((3, 3), (1, 5), (5, 1))

_TRANSFORMS = {
    3: (kernels.to_points_3x3, kernels.from_points_3x3, kernels.gradient_to_points_3x3),
    5: (kernels.to_points_5, kernels.from_points_5, kernels.gradient_to_points_5),
}


def evaluation(taps: int) -> Float[Tensor, "points taps"]:
    """Return Winograd's matrix G, which evaluates a kernel of 3 or 5 taps at the interpolation points.

    Row i holds the powers of the point p_i, divided by the product of all p_i - p_j. The last row, for
    infinity, selects the last tap. For a single tap, G is the identity.
    """
    if taps == 1:
        return torch.from_numpy(np.ones((1, 1)))
    near, far = float(kernels.NEAR), float(kernels.FAR)
    finite = np.array([0, near, -near, far, -far] if taps == 3 else [0, 1, -1, 2, -2, 0.5, -0.5])
    gaps = finite[:, None] - finite + np.eye(len(finite))
    rows = finite[:, None] ** np.arange(taps) / gaps.prod(1, keepdims=True)
    return torch.from_numpy(np.vstack([rows, np.eye(taps)[-1:]]))


@cache
def _evaluation_2d(height: int, width: int) -> np.ndarray:
    """Return `evaluation` for both axes. A cached tensor could belong to inference mode, unlike an array."""
    return np.kron(evaluation(height).numpy(), evaluation(width).numpy())


def spectrum(weight: Float[Tensor, "K C kh kw"]) -> Float[Tensor, "points C K"]:
    """Transform a kernel to the interpolation points for `convolve`. The transform is differentiable."""
    both = torch.from_numpy(_evaluation_2d(*weight.shape[2:])).to(weight)
    taps = weight.permute(2, 3, 1, 0).reshape(both.shape[1], -1)
    return (both @ taps).view(-1, weight.shape[1], weight.shape[0])


def flip_kernel(weight: Float[Tensor, "K C kh kw"]) -> Float[Tensor, "C K kh kw"]:
    """Return the flipped and transposed kernel, which maps the output's gradient to the input's gradient."""
    return weight.flip(2, 3).transpose(0, 1)


def convolve(
    parts: Sequence[Float[Tensor, "B _ H W"]],
    kernel_size: tuple[int, int],
    spectrum: Float[Tensor, "points C K"],
    mirrored_spectrum: Float[Tensor, "points K C"] | None,
    bias: Float[Tensor, " K"] | None,
) -> Float[Tensor, "B K H W"]:
    """Apply `conv2d` with same padding to the concatenation of `parts` along the channels.

    The result is differentiable with respect to the parts, the spectrum and the bias. The gradient for the
    parts requires `mirrored_spectrum`, the spectrum of `flip_kernel(weight)`.
    """
    parts = [part.contiguous(memory_format=torch.channels_last) for part in parts]
    return _apply(kernel_size, spectrum, mirrored_spectrum, bias, *parts)


class _Convolution(torch.autograd.Function):
    @staticmethod
    def forward(
        ctx: Any,
        kernel_size: tuple[int, int],
        spectrum: Tensor,
        mirrored_spectrum: Tensor | None,
        bias: Tensor | None,
        *parts: Tensor,
    ) -> Tensor:
        ctx.save_for_backward(mirrored_spectrum, *parts)
        ctx.kernel_size = kernel_size
        return _convolve(parts, kernel_size, spectrum, bias)

    @staticmethod
    @kernel_backward
    def backward(ctx: Any, gradient: Tensor) -> tuple[Tensor | None, ...]:
        mirrored_spectrum, *parts = ctx.saved_tensors
        gradient = gradient.contiguous(memory_format=torch.channels_last)
        of_spectrum = of_bias = None
        of_parts: Sequence[Tensor | None] = [None] * len(parts)
        if any(ctx.needs_input_grad[4:]):
            of_all = _convolve([gradient], ctx.kernel_size, mirrored_spectrum, None)
            of_parts = torch.split(of_all, [part.shape[1] for part in parts], dim=1)
        if ctx.needs_input_grad[1]:
            of_spectrum = correlate(parts, gradient, ctx.kernel_size)
        if ctx.needs_input_grad[3]:
            of_bias = gradient.sum((0, 2, 3))
        return None, of_spectrum, None, of_bias, *of_parts


_apply: Callable[..., Tensor] = _Convolution.apply


def _convolve(
    parts: Sequence[Tensor], kernel_size: tuple[int, int], spectrum: Tensor, bias: Tensor | None
) -> Tensor:
    _, from_points, _ = _TRANSFORMS[max(kernel_size)]
    points, channels, out_channels = spectrum.shape
    batch, _, height, width = parts[0].shape
    result = torch.empty(
        (batch, out_channels, height, width),
        dtype=spectrum.dtype,  # The program may have changed the default dtype and device.
        device=spectrum.device,
        memory_format=torch.channels_last,
    )
    shift = spectrum.new_zeros(out_channels) if bias is None else bias.detach()
    tiles = count_tiles(result.shape, kernel_size)
    blocks = _blocks(batch * math.prod(tiles), BLOCK, points, (channels, out_channels), spectrum)
    for first, count, (spectra, products) in blocks:
        _to_points(parts, kernel_size, spectra, first)
        _multiply(spectra, spectrum, products)
        arguments = (products.numpy(), _pixels(result), shift.numpy(), first, tiles, kernel_size[1] == 1)
        in_threads(from_points, count, *arguments)
    return result


def _blocks(
    tiles: int, tiles_per_thread: int, points: int, channels: Sequence[int], like: Tensor
) -> Iterator[tuple[int, int, list[Tensor]]]:
    """Yield each block's first tile, its tile count, and a buffer `points count C` for each C in `channels`.

    The buffers of a short last block are contiguous too, because PyTorch's batched matrix product falls back
    to one matrix at a time when it writes into a slice.
    """
    block = min(tiles, tiles_per_thread * torch.get_num_threads())
    buffers = [like.new_empty(points * block, width) for width in channels]
    for first in range(0, tiles, block):
        count = min(block, tiles - first)
        yield first, count, [buffer[: points * count].view(points, count, -1) for buffer in buffers]


def _multiply(spectra: Tensor, spectrum: Tensor, products: Tensor) -> None:
    """Compute the matrix products over the channels, in partial sums of `SUMMED` channels."""
    lefts, rights = torch.split(spectra, SUMMED, dim=2), torch.split(spectrum, SUMMED, dim=1)
    torch.bmm(lefts[0], rights[0], out=products)
    for left, right in zip(lefts[1:], rights[1:], strict=True):
        products.baddbmm_(left, right)


def correlate(parts: Sequence[Tensor], gradient: Tensor, kernel_size: tuple[int, int]) -> Tensor:
    """Compute the spectrum's gradient: the sum over tiles of transformed input times transformed gradient."""
    *_, gradient_to_points = _TRANSFORMS[max(kernel_size)]
    points = math.prod(TILE + taps - 1 if taps > 1 else 1 for taps in kernel_size)
    channels, out_channels = sum(part.shape[1] for part in parts), gradient.shape[1]
    total = gradient.new_empty(points, channels, out_channels)
    tiles = count_tiles(gradient.shape, kernel_size)
    blocks = _blocks(len(gradient) * math.prod(tiles), 2 * BLOCK, points, (channels, out_channels), total)
    for first, count, (left, right) in blocks:
        _to_points(parts, kernel_size, left, first)
        arguments = (_pixels(gradient), right.numpy(), first, tiles, kernel_size[1] == 1)
        in_threads(gradient_to_points, count, *arguments)
        # beta=0 ignores the uninitialized `total`.
        total.baddbmm_(left.transpose(1, 2), right, beta=1 if first else 0)
    return total


def _to_points(parts: Sequence[Tensor], kernel_size: tuple[int, int], spectra: Tensor, first: int) -> None:
    """Transform the block that begins at tile `first`. Each part fills its own channels of `spectra`."""
    to_points, *_ = _TRANSFORMS[max(kernel_size)]
    tiles, offset = count_tiles(parts[0].shape, kernel_size), 0
    for part in parts:
        arguments = (_pixels(part), spectra.numpy(), offset, first, tiles, kernel_size[1] == 1)
        in_threads(to_points, spectra.shape[1], *arguments)
        offset += part.shape[1]


def _pixels(x: Tensor) -> np.ndarray:
    return x.detach().permute(0, 2, 3, 1).numpy()


def count_tiles(shape: torch.Size, kernel_size: tuple[int, int]) -> tuple[int, int]:
    """Return the number of tiles along the height and the width of an image."""
    rows, columns = (
        -(-size // TILE) if taps > 1 else size for size, taps in zip(shape[2:], kernel_size, strict=True)
    )
    return rows, columns
