"""Exact truncated Euclidean distance transforms on any device, computed over rows and then over columns."""

import math

import torch
from jaxtyping import Bool, Float, Int16, Int64
from torch import Tensor
from torch.nn import functional as F

from semraft.ops.kernels.compiled import has_cpu_kernel
from semraft.ops.kernels.cpu import distance_numba
from semraft.ops.kernels.equations import has_fast_path, is_edited
from semraft.sample import IGNORE_LABEL

MAX_RADIUS_PX = 127
"""Maximum truncation radius. Twice its square must fit in the 16-bit integers that the search uses."""
WINDOWS_BYTES = 2**29
"""Memory budget for the windows of `squared_by_windows`."""


@torch.no_grad()
def distance_to(mask: Bool[Tensor, "*N H W"], radius_px: int) -> Float[Tensor, "*N H W"]:
    """Compute the distance in pixels from each pixel to the nearest True pixel, clamped to `radius_px`.

    The float32 result is the exact distance between pixel centers (Felzenszwalb and Huttenlocher, 2012, with
    the search limited to the radius).
    """
    if not 1 <= radius_px <= MAX_RADIUS_PX:
        raise ValueError(f"radius_px is {radius_px}: expected 1 to {MAX_RADIUS_PX}")
    maps = mask.reshape(-1, *mask.shape[-2:])
    if has_cpu_kernel(maps) and not is_edited(squared_by_windows):
        squared = distance_numba.squared_distances(maps, radius_px)
    else:
        at_once = max(WINDOWS_BYTES // (4 * radius_px * math.prod(mask.shape[-2:])), 1)
        squared = torch.cat([squared_by_windows(part, radius_px) for part in torch.split(maps, at_once)])
    return squared.view_as(mask).float().sqrt()


@has_fast_path
def squared_by_windows(mask: Bool[Tensor, "M H W"], radius_px: int) -> Int16[Tensor, "M H W"]:
    """Compute the squared distances over all offsets at once, with few kernel launches. This suits a GPU."""
    steps = torch.arange(1 - radius_px, radius_px, dtype=torch.int16, device=mask.device).square()
    squared = torch.full_like(mask, radius_px**2, dtype=torch.int16).masked_fill_(mask, 0)
    for axis, padding in ((-1, (radius_px - 1, radius_px - 1)), (-2, (0, 0, radius_px - 1, radius_px - 1))):
        windows = F.pad(squared, padding, value=radius_px**2).unfold(axis, len(steps), 1)
        squared = (windows + steps).amin(dim=-1)
    return squared


def distances_by_class(
    labels: Int64[Tensor, "B H W"], classes: Int64[Tensor, " K"], radius_px: int
) -> Float[Tensor, "B K H W"]:
    """Compute the distance to the nearest pixel of each class, from 0 on the class up to `radius_px`."""
    return distance_to(_is_class(labels, classes), radius_px)


def distances_to_others(
    labels: Int64[Tensor, "B H W"], classes: Int64[Tensor, " K"], radius_px: int
) -> Float[Tensor, "B K H W"]:
    """For each class, compute the distance to the nearest pixel of another class, clamped to `radius_px`.

    The distance is 0 on other classes. Ignored pixels do not count as another class, so the edge of an
    ignored region is not a boundary.
    """
    others = ~_is_class(labels, classes) & (labels != IGNORE_LABEL)[:, None]
    return distance_to(others, radius_px)


def signed_distances_by_class(
    labels: Int64[Tensor, "B H W"], classes: Int64[Tensor, " K"], radius_px: int
) -> Float[Tensor, "B K H W"]:
    """Compute the signed distance to each class's boundary, positive inside and clamped to +-`radius_px`.

    Inside the class, this is the distance to the nearest pixel of another class. Outside, it is the negated
    distance to the nearest pixel of the class. The pixels on the two sides of a boundary get +1 and -1.
    """
    return distances_to_others(labels, classes, radius_px) - distances_by_class(labels, classes, radius_px)


def boundary_distance(segments: Int64[Tensor, "B H W"], radius_px: int) -> Float[Tensor, "B H W"]:
    """Compute the distance in pixels to the nearest segment boundary, clamped to `radius_px`.

    A boundary pixel has a different label directly above, below, left or right of it. Both sides of a
    boundary therefore get 0, and the next pixels get 1. Ignored pixels and the image border do not create
    boundaries.
    """
    boundary = torch.zeros_like(segments, dtype=torch.bool)
    for axis in (-1, -2):
        length = segments.shape[axis] - 1
        first, second = segments.narrow(axis, 0, length), segments.narrow(axis, 1, length)
        differs = (first != second) & (first != IGNORE_LABEL) & (second != IGNORE_LABEL)
        for start in (0, 1):
            side = boundary.narrow(axis, start, length)
            side |= differs
    return distance_to(boundary, radius_px)


def _is_class(labels: Int64[Tensor, "B H W"], classes: Int64[Tensor, " K"]) -> Bool[Tensor, "B K H W"]:
    return labels[:, None] == classes[:, None, None]
