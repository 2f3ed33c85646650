"""Numba kernel for the truncated distance transform. The reference is `ops.distance.squared_by_windows`."""

import numpy as np
import torch
from jaxtyping import Bool, Int16
from torch import Tensor

from semraft.ops.kernels.compiled import exact_checked_kernel
from semraft.ops.kernels.team import in_team


def squared_distances(mask: Bool[Tensor, "M H W"], radius_px: int) -> Int16[Tensor, "M H W"]:
    """Compute the squared distance from each pixel to the nearest True pixel, clamped to `radius_px`^2."""
    squared = torch.empty_like(mask, dtype=torch.int16)
    in_team(_search, len(mask), mask.numpy(), radius_px, squared.numpy())
    return squared


@exact_checked_kernel
def _search(start, stop, mask, radius_px, squared):
    """Scan each row in both directions, then take the minimum over all vertical offsets."""
    _, height, width = mask.shape
    of_rows = np.empty((height, width), np.int16)
    for number in range(start, stop):
        for y in range(height):
            row, distance = of_rows[y], radius_px
            for x in range(width):
                distance = 0 if mask[number, y, x] else min(distance + 1, radius_px)
                row[x] = distance
            distance = radius_px
            for x in range(width - 1, -1, -1):
                distance = 0 if row[x] == 0 else min(distance + 1, radius_px)
                row[x] = min(row[x], distance) ** 2
        for y in range(height):
            nearest = squared[number, y]
            for x in range(width):
                nearest[x] = of_rows[y, x]
            for step in range(1, radius_px):
                further = np.int16(step * step)
                if y >= step:
                    _lower(nearest, of_rows[y - step], further)
                if y + step < height:
                    _lower(nearest, of_rows[y + step], further)


@exact_checked_kernel
def _lower(nearest, row_distances, further):
    for x in range(nearest.size):
        distance = np.int16(row_distances[x] + further)
        nearest[x] = distance if distance < nearest[x] else nearest[x]
