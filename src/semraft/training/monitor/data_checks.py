"""Per-batch data checks: whether the ground-truth flow aligns the images, and whether labels were blended.

This is a fast version of `data.checks.alignment`. It runs on every training batch, on a grid of points.
"""

import functools
from typing import NamedTuple

import numpy as np
import torch
from jaxtyping import Bool, Float, Int64
from torch import Tensor
from torch.nn import functional as F

from semraft.ops.bounds import in_frame
from semraft.ops.kernels.compiled import exact_checked_kernel

STRIDE_PX = 4
"""The horizontal and vertical spacing of the grid points."""
SPARSE_FRAC = 0.1
"""If a smaller fraction of the pixels has ground truth, the CPU kernel checks every pixel, because the grid
would contain too few of them."""
FACTORS = (0.7, 0.8, 0.9, 1.1, 1.25, 1.45)
"""The factors by which the flow is scaled to test whether another length aligns the images better."""
LENGTHS = (1.0, 0.0, *FACTORS)
"""All scale factors: the unchanged flow, zero flow, and FACTORS."""
SWAPPED, AS_GIVEN, STILL, SCALED = 0, 1, 2, slice(3, None)
"""Indices of the flow hypotheses: the flow with u and v swapped, followed by the flow times each of
LENGTHS."""
CUT = 1.0
"""The limit of the photometric error, in standard deviations of the image. Occluded points can have any
error."""


class Readings(NamedTuple):
    """The mean photometric error (0 to CUT) of each sample under several flow hypotheses.

    Except for `standing`, the means are over the `points` grid points whose ground truth is at least 1 px
    long.
    """

    points: Int64[Tensor, " B"]
    as_given: Float[Tensor, " B"]
    swapped: Float[Tensor, " B"]
    scaled: Float[Tensor, " B"]
    """The smallest error of the flow scaled by any of FACTORS."""
    still: Float[Tensor, " B"]
    """The error of zero flow at the same points."""
    standing_points: Int64[Tensor, " B"]
    """The number of grid points whose ground truth is exactly zero."""
    standing: Float[Tensor, " B"]
    """The mean photometric error at the points with zero ground truth."""


def read(
    image1: Float[Tensor, "B 3 H W"],
    image2: Float[Tensor, "B 3 H W"],
    flow: Float[Tensor, "B 2 H W"],
    trusted: Bool[Tensor, "B H W"],
) -> Readings:
    """Compute the photometric error of the given flow, and of swapped, rescaled and zero flow.

    The images have values from 0 to 255. Their green channels are compared, after normalization to mean 0 and
    variance 1 over the grid. A point that a hypothesis moves out of the image gets the error of zero flow.
    """
    if image1.device.type != "cpu":
        return read_by_tensors(image1, image2, flow, trusted)
    # One Numba kernel replaces 60 tensor operations, which would cost 1% of a small network's step.
    arrays = [tensor.detach().float().numpy() for tensor in (image1[:, 1], image2[:, 1], flow)]
    stride = STRIDE_PX if float(trusted.float().mean()) >= SPARSE_FRAC else 1
    sums = np.zeros((len(flow), 4 + len(LENGTHS)))
    _sum_misfits(*arrays, trusted.numpy(), np.array(LENGTHS), sums, stride)
    totals = torch.from_numpy(sums)
    return _readings(totals[:, 0].long(), totals[:, 1].long(), totals[:, 2].float(), totals[:, 3:].float())


def read_by_tensors(image1: Tensor, image2: Tensor, flow: Tensor, trusted: Tensor) -> Readings:
    """Compute the result of `read` with tensor operations, for devices other than the CPU."""
    flow_gt, valid = at_points(flow), at_points(trusted)
    swapped, scaled = flow_gt.flip(1)[:, None], _lengths(flow.device).view(-1, 1, 1, 1) * flow_gt[:, None]
    intensity1 = _normal(at_points(image1[:, 1]), at_points(image1[:, 1]))
    warped2, inside = _look_up(image2[:, 1], torch.cat([swapped, scaled], dim=1))
    warped2 = _normal(warped2.flatten(1, 2), at_points(image2[:, 1])).view_as(warped2)
    errors = (warped2 - intensity1[:, None]).abs().clamp(max=CUT)
    errors = torch.where(inside, errors, errors[:, STILL, None])
    moving = valid & inside[:, AS_GIVEN] & (flow_gt.square().sum(dim=1) >= 1)
    stationary = valid & (flow_gt == 0).all(dim=1)
    return _readings(
        moving.sum(dim=(1, 2)),
        stationary.sum(dim=(1, 2)),
        torch.where(stationary, errors[:, STILL], 0).sum(dim=(1, 2)),
        torch.where(moving[:, None], errors, 0).sum(dim=(2, 3)),
    )


def _readings(
    points: Tensor, stationary_points: Tensor, stationary_errors: Tensor, misfits: Tensor
) -> Readings:
    """Convert point counts and error sums to means. `misfits` has one sum per flow hypothesis."""
    means = misfits / points.clamp(min=1)[:, None]
    return Readings(
        points=points,
        as_given=means[:, AS_GIVEN],
        swapped=means[:, SWAPPED],
        scaled=means[:, SCALED].amin(dim=1),
        still=means[:, STILL],
        standing_points=stationary_points,
        standing=stationary_errors / stationary_points.clamp(min=1),
    )


@functools.cache
def _lengths(device: torch.device) -> Float[Tensor, " N"]:
    """Return LENGTHS as a tensor on a device. It is cached because the copy would synchronize the device."""
    return torch.tensor(LENGTHS, device=device)


@exact_checked_kernel
def _sum_misfits(pictures1, pictures2, flows, trusted, lengths, sums, stride):
    """Accumulate point counts and errors in `sums`, one row per sample, in the order of `_readings`."""
    count, height, width = pictures1.shape
    for b in range(count):
        mean1, deviation1 = _moments(pictures1[b])
        mean2, deviation2 = _moments(pictures2[b])
        for row in range(stride // 2, height, stride):
            for column in range(stride // 2, width, stride):
                u, v = flows[b, 0, row, column], flows[b, 1, row, column]
                inside = 0 <= column + u <= width - 1 and 0 <= row + v <= height - 1
                is_stationary, is_moving = u == 0 and v == 0, u * u + v * v >= 1 and inside
                if not trusted[b, row, column] or not (is_stationary or is_moving):
                    continue
                intensity1 = (pictures1[b, row, column] - mean1) / deviation1
                zero_flow_error = min(abs((pictures2[b, row, column] - mean2) / deviation2 - intensity1), CUT)
                if is_stationary:
                    sums[b, 1] += 1
                    sums[b, 2] += zero_flow_error
                    continue
                sums[b, 0] += 1
                for k in range(1 + len(lengths)):
                    x, y = column + v, row + u
                    if k != SWAPPED:
                        x, y = column + lengths[k - 1] * u, row + lengths[k - 1] * v
                    error = zero_flow_error
                    if 0 <= x <= width - 1 and 0 <= y <= height - 1:
                        intensity2 = (_bilinear(pictures2[b], y, x) - mean2) / deviation2
                        error = min(abs(intensity2 - intensity1), CUT)
                    sums[b, 3 + k] += error


@exact_checked_kernel
def _moments(picture):
    """Return the mean and standard deviation of an image on the grid. The deviation is at least 1."""
    points = picture[STRIDE_PX // 2 :: STRIDE_PX, STRIDE_PX // 2 :: STRIDE_PX]
    mean = points.mean()
    return mean, max(np.sqrt(np.square(points - mean).sum() / (points.size - 1)), 1.0)


@exact_checked_kernel
def _bilinear(picture, y, x):
    top, left = int(y), int(x)
    bottom, right = min(top + 1, picture.shape[0] - 1), min(left + 1, picture.shape[1] - 1)
    down, along = y - top, x - left
    above = picture[top, left] * (1 - along) + picture[top, right] * along
    below = picture[bottom, left] * (1 - along) + picture[bottom, right] * along
    return above * (1 - down) + below * down


def at_points(values: Tensor) -> Tensor:
    """Return the values at the grid points."""
    return values[..., STRIDE_PX // 2 :: STRIDE_PX, STRIDE_PX // 2 :: STRIDE_PX]


def _normal(values: Float[Tensor, "B h w"], like: Float[Tensor, "B k l"]) -> Float[Tensor, "B h w"]:
    """Normalize values by the mean and standard deviation of `like`. The deviation is at least 1."""
    mean, deviation = like.mean(dim=(1, 2), keepdim=True), like.std(dim=(1, 2), keepdim=True)
    return (values - mean) / deviation.clamp(min=1)


def _look_up(
    image: Float[Tensor, "B H W"], flows: Float[Tensor, "B N 2 h w"]
) -> tuple[Float[Tensor, "B N h w"], Bool[Tensor, "B N h w"]]:
    """Sample an image bilinearly at the grid points displaced by N flows, and mark the points inside it."""
    height, width = image.shape[-2:]
    rows = torch.arange(STRIDE_PX // 2, height, STRIDE_PX, device=flows.device)
    columns = torch.arange(STRIDE_PX // 2, width, STRIDE_PX, device=flows.device)
    x, y = columns + flows[:, :, 0], rows[:, None] + flows[:, :, 1]
    inside = in_frame(x, y, (height, width))
    grid = torch.stack([2 * x / (width - 1) - 1, 2 * y / (height - 1) - 1], dim=-1)
    intensities = F.grid_sample(image[:, None], grid.flatten(1, 2), align_corners=True)
    return intensities.view(x.shape), inside


def between_frac(labels: Int64[Tensor, "B H W"]) -> Float[Tensor, ""]:
    """Return the fraction of pixels on a label boundary whose id lies between its left and right neighbors.

    The order of class ids is arbitrary, so a high fraction indicates that the labels were interpolated.
    """
    small = labels.byte()  # This is twice as fast as int64.
    left, here, right = small[..., :-2], small[..., 1:-1], small[..., 2:]
    border = left != right
    between = (torch.minimum(left, right) < here) & (here < torch.maximum(left, right))
    return (between & border).count_nonzero() / border.count_nonzero().clamp(min=1)
