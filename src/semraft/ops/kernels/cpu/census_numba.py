"""Numba kernels for the soft census difference and its gradient. The reference is `ops.census`."""

from collections.abc import Callable

import numpy as np
import torch
from jaxtyping import Float
from torch import Tensor
from torch.nn import functional as F

from semraft.ops.kernels.compiled import exact_checked_kernel, kernel
from semraft.ops.kernels.team import in_team

CENSUS_RADIUS_PX = 3
PATCH_PX = 2 * CENSUS_RADIUS_PX + 1
CENSUS_SOFTNESS = 0.9
"""Softness s of the soft sign d / sqrt(d^2 + s^2), where d is a difference of gray levels in 0..255."""
HAMMING_SOFTNESS = 0.1
"""The squared difference of two soft signs at which the soft Hamming distance is 0.5."""


def differences(grey1: Float[Tensor, "B H W"], grey2: Float[Tensor, "t B H W"]) -> Float[Tensor, "t B H W"]:
    """Compute `ops.census.census_difference` between `grey1` and each batch of images in `grey2`."""
    result = torch.empty_like(grey2)
    for images2, difference in zip(grey2, result, strict=True):
        _by_rows(_sum_differences, grey1, images2, difference)
    return result


def slopes(
    grey1: Float[Tensor, "B H W"], grey2: Float[Tensor, "t B H W"], gradient: Float[Tensor, "t B H W"]
) -> Float[Tensor, "t B H W"]:
    """Compute the gradient of `differences` with respect to `grey2`."""
    result = torch.empty_like(grey2)
    for images2, output_gradient, slope in zip(grey2, gradient, result, strict=True):
        _by_rows(_sum_slopes, grey1, images2, output_gradient, slope)
    return result


def _by_rows(kernel: Callable[..., None], *images: Float[Tensor, "B H W"]) -> None:
    """Run a kernel over all rows. The inputs are zero-padded; the last tensor is the unpadded output."""
    *read, result = (image.detach() for image in images)
    padded = [F.pad(image, (CENSUS_RADIUS_PX,) * 4).numpy() for image in read]
    in_team(kernel, result.shape[0] * result.shape[1], *padded, result.numpy())


_CENTRE = CENSUS_RADIUS_PX * PATCH_PX + CENSUS_RADIUS_PX
_SOFT, _HALF = np.float32(CENSUS_SOFTNESS**2), np.float32(HAMMING_SOFTNESS)


@exact_checked_kernel
def _inner(padded, image, y):
    """Return a row of a padded image without its padding."""
    return padded[image, y + CENSUS_RADIUS_PX, CENSUS_RADIUS_PX : padded.shape[2] - CENSUS_RADIUS_PX]


# error_model="numpy" removes the check for division by zero, so the loops over x can be vectorized.
@kernel
def _sum_differences(start, stop, grey1, grey2, difference):
    _, height, width = difference.shape
    for line in range(start, stop):
        image, y = divmod(line, height)
        middle1, middle2 = _inner(grey1, image, y), _inner(grey2, image, y)
        total = difference[image, y]
        total[:] = 0
        for k in range(PATCH_PX**2):
            dy, dx = divmod(k, PATCH_PX)
            if k != _CENTRE:
                other1, other2 = grey1[image, y + dy, dx : dx + width], grey2[image, y + dy, dx : dx + width]
                for x in range(width):
                    gap1, gap2 = other1[x] - middle1[x], other2[x] - middle2[x]
                    apart = gap1 / np.sqrt(gap1 * gap1 + _SOFT) - gap2 / np.sqrt(gap2 * gap2 + _SOFT)
                    total[x] += apart * apart / (_HALF + apart * apart)
        for x in range(width):
            total[x] *= np.float32(1 / (PATCH_PX**2 - 1))


@kernel
def _sum_slopes(start, stop, grey1, grey2, gradient, of_grey2):
    """Accumulate the gradient. Each pair of neighboring pixels contributes through both of their patches."""
    _, height, width = of_grey2.shape
    for line in range(start, stop):
        image, y = divmod(line, height)
        middle1, middle2 = _inner(grey1, image, y), _inner(grey2, image, y)
        wanted, total = _inner(gradient, image, y), of_grey2[image, y]
        total[:] = 0
        for k in range(PATCH_PX**2):
            dy, dx = divmod(k, PATCH_PX)
            if k != _CENTRE:
                other1, other2 = grey1[image, y + dy, dx : dx + width], grey2[image, y + dy, dx : dx + width]
                asked = gradient[image, y + dy, dx : dx + width]
                for x in range(width):
                    gap1, gap2 = other1[x] - middle1[x], other2[x] - middle2[x]
                    steep = np.float32(1) / np.sqrt(gap2 * gap2 + _SOFT)
                    apart = gap2 * steep - gap1 / np.sqrt(gap1 * gap1 + _SOFT)
                    above = _HALF + apart * apart
                    slope = apart * steep * steep * steep / (above * above)
                    total[x] -= (wanted[x] + asked[x]) * slope
        for x in range(width):
            total[x] *= np.float32(2 * HAMMING_SOFTNESS * CENSUS_SOFTNESS**2 / (PATCH_PX**2 - 1))
