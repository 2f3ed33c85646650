"""The steps of the Winograd convolution that version 0.1.0 offered, as slow and plain functions.

Images have the axes [image, y, x, channel], and spectra [point, tile, channel]. A transform takes the tiles
`start` to `stop` of a block that begins at tile `first`. Five taps run vertically if `down` is set.
"""
# mypy: disable-error-code="no-untyped-def, no-untyped-call"

from collections.abc import Sequence

import numpy as np
import torch
from torch import Tensor
from torch.nn import functional as F

from semraft.ops.kernels.cpu import winograd


def _evaluation(kernel_size: Sequence[int]) -> Tensor:
    return torch.kron(*map(winograd.evaluation, kernel_size))


def spectrum(weight: Tensor) -> Tensor:
    """Evaluate a kernel at the interpolation points, as [point, input, output]."""
    return torch.einsum("pt,kct->pck", _evaluation(weight.shape[2:]).to(weight), weight.flatten(2))


def flip_kernel(weight: Tensor) -> Tensor:
    """Return the flipped and transposed kernel, which maps the output's gradient to the input's gradient."""
    return weight.flip(2, 3).transpose(0, 1)


def convolve(
    parts: Sequence[Tensor],
    kernel_size: tuple[int, int],
    spectrum: Tensor,
    mirrored_spectrum: Tensor | None,
    bias: Tensor | None,
) -> Tensor:
    """Apply `conv2d` with the kernel of a spectrum to the concatenation of `parts`."""
    taps = torch.einsum("tp,pck->kct", torch.linalg.pinv(_evaluation(kernel_size)).to(spectrum), spectrum)
    return F.conv2d(torch.cat(list(parts), dim=1), taps.unflatten(2, kernel_size), bias, padding="same")


def _windows(taps, images, numbers, tiles, down, margin):
    """Yield a view of each tile's pixels within the image, and the padding that completes the tile."""
    extends = np.array([taps == 3 or down, taps == 3 or not down])
    steps = np.where(extends, winograd.TILE, 1)
    for number in numbers:
        image, *position = np.unravel_index(number, (len(images), *tiles))
        begin = steps * position - margin * extends
        end = begin + steps + 2 * margin * extends
        low, high = np.maximum(begin, 0), np.minimum(end, images.shape[1:3])
        yield (
            images[image, low[0] : high[0], low[1] : high[1]],
            [*zip(low - begin, end - high, strict=True), (0, 0)],
        )


def _along_both_axes(transform, tile):
    for _ in range(2):
        tile = (np.stack(transform(*tile)) if len(tile) > 1 else tile).swapaxes(0, 1)
    return tile


def _make_steps(taps, of_input, of_output, of_gradient):
    def fill(spectra, transform, windows):
        for tile, (pixels, padding) in enumerate(windows):
            points = _along_both_axes(transform, np.pad(pixels, padding))
            spectra[:, tile, : pixels.shape[2]] = points.reshape(len(spectra), -1)

    def to_points(start, stop, images, spectra, offset, first, tiles, down):
        windows = _windows(taps, images, range(first + start, first + stop), tiles, down, taps // 2)
        fill(spectra[:, start:, offset:], of_input, windows)

    def from_points(start, stop, products, results, shift, first, tiles, down):
        shape = (6, 6) if taps == 3 else (8, 1) if down else (1, 8)
        windows = _windows(taps, results, range(first + start, first + stop), tiles, down, 0)
        for tile, (pixels, _) in enumerate(windows, start):
            values = _along_both_axes(of_output, products[:, tile].reshape(*shape, -1))
            pixels[:] = values[: pixels.shape[0], : pixels.shape[1]] + shift

    def gradient_to_points(start, stop, gradients, spectra, first, tiles, down):
        windows = _windows(taps, gradients, range(first + start, first + stop), tiles, down, 0)
        fill(spectra[:, start:], of_gradient, windows)

    return to_points, from_points, gradient_to_points


to_points_3x3, from_points_3x3, gradient_to_points_3x3 = _make_steps(
    3, winograd.input_6, winograd.output_6, winograd.gradient_6
)
to_points_5, from_points_5, gradient_to_points_5 = _make_steps(
    5, winograd.input_8, winograd.output_8, winograd.gradient_8
)
