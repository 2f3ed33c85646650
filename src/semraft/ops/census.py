"""The soft census transform, which compares image patches independently of their brightness."""

from collections.abc import Callable, Iterator
from typing import Any

import torch
from jaxtyping import Bool, Float
from torch import Tensor
from torch.nn import functional as F

from semraft.ops.kernels.compiled import has_cpu_kernel
from semraft.ops.kernels.cpu import census_numba
from semraft.ops.kernels.cpu.census_numba import CENSUS_RADIUS_PX, CENSUS_SOFTNESS, HAMMING_SOFTNESS, PATCH_PX
from semraft.ops.kernels.equations import has_fast_path, is_edited
from semraft.ops.kernels.first_order import first_order

WINDOWS_BYTES = 2**30
"""Memory budget for one row of all patches, enough for 12 x 6 images of 288 x 960 at once."""


def grey(image: Float[Tensor, "B 3 H W"]) -> Float[Tensor, "B H W"]:
    """Convert an RGB image to grayscale (ITU-R BT.601), keeping its value range."""
    red, green, blue = image.unbind(1)
    return 0.299 * red + 0.587 * green + 0.114 * blue


def census_difference(
    grey1: Float[Tensor, "B H W"], grey2: Float[Tensor, "*T B H W"]
) -> Float[Tensor, "*T B H W"]:
    """Compute the soft fraction (0 to 1) of the 48 neighbors whose census sign differs between two images.

    The soft sign of a neighbor is t = d / sqrt(d^2 + 0.9^2), where d is its difference from the center in
    gray levels of 0..255 (constants from Jonschkowski et al., ECCV 2020). The result is the mean of (t1 -
    t2)^2 / (0.1 + (t1 - t2)^2) over the neighbors (Meister et al., AAAI 2018). It is differentiable with
    respect to both images, and `grey2` may hold several per image in `grey1`. The outermost three rows and
    columns have incomplete patches and must be masked out with `complete_patch_mask`.
    """
    return _soft_hamming(grey1, grey2.reshape(-1, *grey1.shape)).view_as(grey2)


def complete_patch_mask(known: Bool[Tensor, "*T B H W"]) -> Bool[Tensor, "*T B H W"]:
    """Return the mask of pixels whose entire patch lies inside the image and inside `known`."""
    missing = F.pad((~known).float(), (CENSUS_RADIUS_PX,) * 4, value=1.0)
    return F.max_pool2d(missing, PATCH_PX, stride=1) == 0


class _CensusDifference(torch.autograd.Function):
    """Census difference that saves only the images, where autograd would save a hundred such tensors."""

    @staticmethod
    def forward(
        ctx: Any, grey1: Float[Tensor, "B H W"], grey2: Float[Tensor, "t B H W"]
    ) -> Float[Tensor, "t B H W"]:
        ctx.save_for_backward(grey1, grey2)
        if has_cpu_kernel(grey2) and not is_edited(_differences):
            return census_numba.differences(grey1, grey2)
        return torch.cat([_differences(grey1, some) for some in torch.split(grey2, _at_once(grey1))])

    @staticmethod
    @first_order("the loss census has no second derivative")
    def backward(
        ctx: Any, gradient: Float[Tensor, "t B H W"]
    ) -> tuple[Tensor | None, Float[Tensor, "t B H W"]]:
        grey1, grey2 = ctx.saved_tensors
        if is_edited(_differences):
            return _differentiate(grey1, grey2, gradient)
        of_grey1 = None
        if ctx.needs_input_grad[0]:  # The difference is symmetric in its two images.
            pairs = zip(grey2, gradient, strict=True)
            of_grey1 = torch.cat([_slopes(image, grey1[None], slope[None]) for image, slope in pairs]).sum(
                dim=0
            )
        if has_cpu_kernel(grey2) and has_cpu_kernel(gradient) and not is_edited(_slopes):
            return of_grey1, census_numba.slopes(grey1, grey2, gradient)
        parts = zip(*(torch.split(images, _at_once(grey1)) for images in (grey2, gradient)), strict=True)
        return of_grey1, torch.cat([_slopes(grey1, *part) for part in parts])


_soft_hamming: Callable[..., Tensor] = _CensusDifference.apply


def _at_once(image: Float[Tensor, "B H W"]) -> int:
    """Return how many images fit into `WINDOWS_BYTES` in one call."""
    return max(WINDOWS_BYTES // (PATCH_PX * image.numel() * image.element_size()), 1)


@has_fast_path
def _differences(grey1: Float[Tensor, "B H W"], grey2: Float[Tensor, "t B H W"]) -> Float[Tensor, "t B H W"]:
    """Compute `census_difference` with PyTorch operations, one patch row at a time."""
    total = torch.zeros_like(grey2)
    for gap1, gap2 in zip(_gaps(grey1), _gaps(grey2), strict=True):
        apart = gap2.mul_(_steepness(gap2)).sub_(gap1.mul_(_steepness(gap1))).square_()
        total += apart.div_(apart + HAMMING_SOFTNESS).sum(dim=-1)
    return total.div_(PATCH_PX**2 - 1)


def _differentiate(
    grey1: Float[Tensor, "B H W"], grey2: Float[Tensor, "t B H W"], gradient: Float[Tensor, "t B H W"]
) -> tuple[Tensor, Tensor]:
    """Compute both gradients by autograd, because `_slopes` holds only for the published `_differences`."""
    images = grey1.detach().requires_grad_(), grey2.detach().requires_grad_()
    # `_differences` works in place, so autograd must save copies. `allow_mutation_on_saved_tensors` knows
    # tensors by their addresses, and confuses those that reuse one.
    with torch.enable_grad(), torch.autograd.graph.saved_tensors_hooks(torch.clone, Tensor.detach):
        of_grey1, of_grey2 = torch.autograd.grad(_differences(*images), images, gradient)
    return of_grey1, of_grey2


@has_fast_path
def _slopes(
    grey1: Float[Tensor, "B H W"], grey2: Float[Tensor, "t B H W"], gradient: Float[Tensor, "t B H W"]
) -> Float[Tensor, "t B H W"]:
    """Compute the gradient for `grey2`. Each pair of neighbors contributes through both of their patches."""
    total = torch.zeros_like(grey2)
    for gap1, gap2, asked in zip(_gaps(grey1), _gaps(grey2), _patch_rows(gradient), strict=True):
        steep = _steepness(gap2)
        apart = gap2.mul_(steep).sub_(gap1.mul_(_steepness(gap1)))
        above = apart.square().add_(HAMMING_SOFTNESS).square_()
        slope = steep.pow_(3).mul_(apart).div_(above)
        total -= slope.mul_(asked + gradient[..., None]).sum(dim=-1)
    return total.mul_(2 * HAMMING_SOFTNESS * CENSUS_SOFTNESS**2 / (PATCH_PX**2 - 1))


def _steepness(gap: Float[Tensor, "*shape"]) -> Float[Tensor, "*shape"]:
    return gap.square().add_(CENSUS_SOFTNESS**2).rsqrt_()


def _gaps(grey: Float[Tensor, "*N H W"]) -> Iterator[Float[Tensor, "*N H W 7"]]:
    """Yield the differences between each pixel's patch and the pixel, one patch row at a time."""
    return (row - grey[..., None] for row in _patch_rows(grey))


def _patch_rows(image: Float[Tensor, "*N H W"]) -> Iterator[Float[Tensor, "*N H W 7"]]:
    """Yield each pixel's zero-padded patch, one row at a time."""
    windows = F.pad(image, (CENSUS_RADIUS_PX,) * 4).unfold(-1, PATCH_PX, 1)
    return (windows.narrow(-3, row, image.shape[-2]) for row in range(PATCH_PX))
