"""Per-batch data checks: whether the ground-truth flow aligns the images, and whether labels were blended.

This is a fast version of `data.checks.alignment`. It runs on every training batch, on a grid of points.
"""

from typing import NamedTuple

import torch
from jaxtyping import Bool, Float, Int64
from torch import Tensor
from torch.nn import functional as F

from semraft.ops.bounds import in_frame
from semraft.sample import FlowBatch

STRIDE_PX = 4
"""The horizontal and vertical spacing of the grid points."""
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
SWAPPED_LESS, SCALED_LESS = 0.6, 0.85
"""A sample is flagged if swapped or rescaled flow has less than this fraction of the photometric error of its
ground truth. On the synthetic world, swapping u and v gave a ratio of at least 0.96 for all of 1433 valid
samples, and below 0.6 for 1356 of 1430 samples with swapped ground truth. Rescaling gave a ratio below 0.85
for 2 of 480 valid samples."""
STILL_MORE = 1.7
"""A sample is flagged if its zero-flow pixels have more than this multiple of the photometric error of its
moving pixels. Noise and augmentation affect both alike, so a larger error indicates missing ground truth that
is stored as zero flow. With static cameras, up to 3% of the valid samples are flagged."""
MIN_POINTS = 30
"""A sample with fewer usable grid points is not checked."""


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


def batch_statistics(batch: FlowBatch, max_flow_px: float) -> dict[str, Float[Tensor, ""]]:
    """Measure how well the ground truth aligns the images of a batch, and whether its labels were blended."""
    trusted = batch.trusted(max_flow_px)
    visible = trusted if batch.occluded1 is None else trusted & ~batch.occluded1
    checks = read(batch.image1, batch.image2, batch.flow, visible)
    enough = checks.points >= MIN_POINTS
    stationary = enough & (checks.standing_points >= MIN_POINTS)
    statistics = {
        "trusted_frac": trusted.float().mean(),
        "seen_samples": batch.flow.new_full((), len(batch.flow)),
        "swapped_samples": (enough & (checks.swapped < SWAPPED_LESS * checks.as_given)).sum().float(),
        "scaled_samples": (enough & (checks.scaled < SCALED_LESS * checks.as_given)).sum().float(),
        "false_still_samples": (stationary & (checks.standing > STILL_MORE * checks.as_given)).sum().float(),
    }
    if batch.labels1 is not None:
        statistics["between_classes_frac"] = between_frac(batch.labels1)
    statistics["checked_samples"] = enough.sum().float()
    return statistics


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
    flow_gt, valid = at_points(flow), at_points(trusted)
    hypotheses = torch.stack([flow_gt.flip(1), *(length * flow_gt for length in LENGTHS)], dim=1)
    intensity1 = _normal(at_points(image1[:, 1]), at_points(image1[:, 1]))
    warped2, inside = _look_up(image2[:, 1], hypotheses)
    warped2 = _normal(warped2.flatten(1, 2), at_points(image2[:, 1])).view_as(warped2)
    errors = (warped2 - intensity1[:, None]).abs().clamp(max=CUT)
    errors = torch.where(inside, errors, errors[:, STILL, None])
    moving = valid & inside[:, AS_GIVEN] & (flow_gt.square().sum(dim=1) >= 1)
    stationary = valid & (flow_gt == 0).all(dim=1)
    points, stationary_points = moving.sum(dim=(1, 2)), stationary.sum(dim=(1, 2))
    means = torch.where(moving[:, None], errors, 0).sum(dim=(2, 3)) / points.clamp(min=1)[:, None]
    stationary_errors = torch.where(stationary, errors[:, STILL], 0).sum(dim=(1, 2))
    return Readings(
        points=points,
        as_given=means[:, AS_GIVEN],
        swapped=means[:, SWAPPED],
        scaled=means[:, SCALED].amin(dim=1),
        still=means[:, STILL],
        standing_points=stationary_points,
        standing=stationary_errors / stationary_points.clamp(min=1),
    )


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
