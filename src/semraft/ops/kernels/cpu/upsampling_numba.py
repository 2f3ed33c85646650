"""Numba kernels for convex upsampling by a factor of 8. The reference is in `models.update`."""

from typing import Any

import numpy as np
import torch
from jaxtyping import Float
from torch import Tensor
from torch.nn import functional as F

from semraft.ops.kernels.compiled import checked_kernel
from semraft.ops.kernels.first_order import kernel_backward
from semraft.ops.kernels.team import in_team

STRIDE = 8


def upsample_convex(
    cells: Float[Tensor, "B C h w"], mask: Float[Tensor, "B 576 h w"]
) -> Float[Tensor, "B C 8*h 8*w"]:
    """Compute `models.update.upsample_convex` in float32, with gradients for `cells` and `mask`."""
    upsampled: Tensor = _apply(cells, mask.float().contiguous(memory_format=torch.channels_last))
    return upsampled


class _ConvexUpsampling(torch.autograd.Function):
    """Convex upsampling that saves only the logits for the backward pass and recomputes their softmax."""

    @staticmethod
    def forward(ctx: Any, cells: Tensor, mask: Tensor) -> Tensor:
        ctx.save_for_backward(cells, mask)
        batch, channels, height, width = cells.shape
        pixels = cells.new_empty(batch, channels, STRIDE * height, STRIDE * width)
        arguments = (_weights(mask), _neighbours(cells), pixels.numpy())
        in_team(_combine, batch * height, *arguments)
        return pixels

    @staticmethod
    @kernel_backward
    def backward(ctx: Any, gradient: Tensor) -> tuple[Tensor, Tensor]:
        cells, mask = ctx.saved_tensors
        batch, channels, height, width = cells.shape
        of_mask = torch.empty_like(mask)
        of_neighbours = cells.new_empty(batch, height, width, 9, channels)
        arguments = (_weights(mask), _neighbours(cells), gradient.contiguous().numpy())
        results = of_mask.permute(0, 2, 3, 1).view(batch, height, width, 9, -1), of_neighbours
        in_team(_combine_backward, batch * height, *arguments, *(result.numpy() for result in results))
        columns = of_neighbours.permute(0, 4, 3, 1, 2).reshape(batch, channels * 9, height * width)
        return F.fold(columns, (height, width), 3, padding=1), of_mask


_apply: Any = _ConvexUpsampling.apply


def _weights(mask: Tensor) -> np.ndarray:
    """Return the softmax weights over the 9 neighbors, as [image, row, column, neighbor, subpixel]."""
    batch, _, height, width = mask.shape
    logits = mask.detach().permute(0, 2, 3, 1).view(batch, height, width, 9, STRIDE**2)
    return logits.softmax(dim=3).numpy()


def _neighbours(cells: Tensor) -> np.ndarray:
    """Return the 3x3 neighborhood of each location, as [image, row, column, neighbor, channel]."""
    batch, channels, height, width = cells.shape
    columns = F.unfold(cells.detach(), 3, padding=1).view(batch, channels, 9, height, width)
    return columns.permute(0, 3, 4, 2, 1).contiguous().numpy()


@checked_kernel
def _combine(start, stop, weights, neighbours, pixels):
    _, height, width, _, channels = neighbours.shape
    total = np.empty(64, np.float32)
    for line in range(start, stop):
        image, y = divmod(line, height)
        for x in range(width):
            for c in range(channels):
                total[:] = 0
                for k in range(9):
                    value, weight = neighbours[image, y, x, k, c], weights[image, y, x, k]
                    for p in range(64):
                        total[p] = total[p] + value * weight[p]
                for i in range(8):
                    for j in range(8):
                        pixels[image, c, 8 * y + i, 8 * x + j] = total[8 * i + j]


@checked_kernel
def _combine_backward(start, stop, weights, neighbours, gradient, of_mask, of_neighbours):
    """Compute the gradients. For a logit, this is weight * (weight gradient - weighted mean gradient)."""
    _, height, width, _, channels = neighbours.shape
    block_gradient, mean = np.empty((channels, 64), np.float32), np.empty(64, np.float32)
    for line in range(start, stop):
        image, y = divmod(line, height)
        for x in range(width):
            for c in range(channels):
                for i in range(8):
                    for j in range(8):
                        block_gradient[c, 8 * i + j] = gradient[image, c, 8 * y + i, 8 * x + j]
            mean[:] = 0
            for k in range(9):
                weight, share = weights[image, y, x, k], of_mask[image, y, x, k]
                share[:] = 0
                for c in range(channels):
                    value, pixel, total = neighbours[image, y, x, k, c], block_gradient[c], np.float32(0)
                    for p in range(64):
                        share[p] = share[p] + value * pixel[p]
                    for p in range(64):
                        total += weight[p] * pixel[p]
                    of_neighbours[image, y, x, k, c] = total
                for p in range(64):
                    mean[p] = mean[p] + weight[p] * share[p]
            for k in range(9):
                weight, share = weights[image, y, x, k], of_mask[image, y, x, k]
                for p in range(64):
                    share[p] = weight[p] * (share[p] - mean[p])
