"""Losses on spatial differences of the flow inside segments: smoothness and gradient matching."""

from typing import Literal

import torch
from jaxtyping import Bool, Float, Int64, Shaped
from torch import Tensor
from torch.nn import functional as F

from semraft.losses.arguments import checked_loss
from semraft.losses.auxiliary_term import SEGMENTS, Term, TermInputs
from semraft.losses.reduction import Flows, Loss, PixelLoss, PixelValues, at_least_float32, over_refinements
from semraft.ops.occlusion import label_mismatch
from semraft.sample import IGNORE_LABEL

CHARBONNIER_EPSILON = 1e-3
"""The epsilon of the Charbonnier penalty sqrt(x^2 + epsilon^2), in pixels."""

Order = Literal[1, 2]
Penalty = Literal["l1", "charbonnier"]


@checked_loss
def smoothness(
    flows: Flows,
    segments1: Int64[Tensor, "B H W"],
    mask: Bool[Tensor, "B H W"],
    order: Order = 2,
    gamma: float | None = 0.8,
    penalty: Penalty = "l1",
) -> Loss:
    """Penalize first or second differences of the flow inside segments.

    The loss of a pixel p sums the penalties of both flow components along the row and the column. Order 1
    uses the backward difference F(p) - F(p - e). Order 2 uses F(p - e) - 2 F(p) + F(p + e), as in UFlow
    (Jonschkowski et al., ECCV 2020). A difference counts only if all of its pixels lie in one segment.
    Ignored pixels and the first row and column are excluded, and with order 2 also the last row and column.

    Args:
        flows: One flow (B, 2, H, W) in pixels, or a list or stack with one flow per iteration.
        segments1: Class or instance ids of frame 1. Neighbors with the same id are in one segment.
        mask: The pixels that count.
        order: The order of the differences.
        gamma: The decay of the iteration weights. With None, one value per iteration is returned.
        penalty: The function that is applied to each difference.

    Examples:
        >>> flow = torch.arange(8.0).expand(1, 2, 6, 8)  # A linear ramp.
        >>> segments, mask = torch.zeros(1, 6, 8, dtype=torch.int64), torch.ones(1, 6, 8)
        >>> [semraft.losses.smoothness(flow, segments, mask, order).item() for order in (1, 2)]
        [2.0, 0.0]
    """
    return over_refinements(_roughness(segments1, mask, order, penalty), flows, gamma)


@checked_loss
def semantic_smoothness_v1(
    flows: Flows,
    labels1: Int64[Tensor, "B H W"],
    labels2: Int64[Tensor, "B H W"],
    valid: Bool[Tensor, "B H W"],
    gamma: float | None = 0.8,
) -> Loss:
    """Penalize first differences of the flow inside classes. This is the original study's loss, V1.

    The loss equals `smoothness` with order 1 and the L1 penalty, on the valid pixels that have the same class
    in both frames at the same coordinates. The study used that condition in place of an occlusion mask,
    although it does not detect occlusion. It is kept so that the loss equals the study's.

    Under mixed precision, compute the softmax of your network's convex upsampling in float32, with
    `mask.float().softmax(...)`. This loss reacts to the rounding of a softmax in half precision, which can
    make the upsampling collapse late in training (docs/findings.md). semraft's networks already do this.

    Args:
        flows: One flow (B, 2, H, W) in pixels, or a list or stack with one flow per iteration.
        labels1: Class ids (B, H, W) of frame 1.
        labels2: Class ids (B, H, W) of frame 2.
        valid: The pixels that have ground truth.
        gamma: The decay of the iteration weights. With None, one value per iteration is returned.

    Examples:
        >>> labels = (torch.arange(8) // 4).expand(1, 6, 8)
        >>> flow = 5.0 * labels.expand(1, 2, 6, 8)  # The flow jumps only at the class boundary.
        >>> semraft.losses.semantic_smoothness_v1(flow, labels, labels, torch.ones(1, 6, 8)).item()
        0.0
    """
    return smoothness(flows, labels1, valid & ~label_mismatch(labels1, labels2), 1, gamma)


@checked_loss
def gradient_matching(
    flows: Flows,
    flow_gt: Float[Tensor, "B 2 H W"],
    segments1: Int64[Tensor, "B H W"],
    valid: Bool[Tensor, "B H W"],
    gamma: float | None = 0.8,
) -> Loss:
    """Penalize the L1 distance between the first differences of the flow and of the ground truth.

    Differences are taken along both axes, and count where both pixels are valid and in one segment. Unlike
    first-order smoothness, this loss has no bias toward constant flow.

    Args:
        flows: One flow (B, 2, H, W) in pixels, or a list or stack with one flow per iteration.
        flow_gt: The ground-truth flow (B, 2, H, W).
        segments1: Class or instance ids of frame 1.
        valid: The pixels that have finite ground truth.
        gamma: The decay of the iteration weights. With None, one value per iteration is returned.

    Examples:
        >>> flow_gt = torch.arange(8.0).expand(1, 2, 6, 8)
        >>> segments, valid = torch.zeros(1, 6, 8, dtype=torch.int64), torch.ones(1, 6, 8)
        >>> semraft.losses.gradient_matching(flow_gt + 3, flow_gt, segments, valid).item()
        0.0
    """
    target = at_least_float32(torch.where(valid[:, None], flow_gt, 0))
    # Differences are linear, so the error of the differences equals the difference of the error.
    roughness = _roughness(torch.where(valid, segments1, IGNORE_LABEL), valid, 1, "l1")
    return over_refinements(lambda flows: roughness(flows - target), flows, gamma)


def _smoothness(inputs: TermInputs, *, order: Order = 2, penalty: Penalty = "l1") -> Loss:
    return smoothness(inputs.flows, inputs.segments1, inputs.acting, order, None, penalty)


def _semantic_v1(inputs: TermInputs, *, normalize: Literal["masked", "valid"] = "masked") -> Loss:
    roughness = _roughness(inputs.segments1, inputs.acting & inputs.trusted, 1, "l1")

    def over_valid_pixels(flows: Float[Tensor, "t B 2 H W"]) -> PixelValues:
        # With the divisor of the flow loss, the ratio of the two losses is the same as in the original study.
        values, counted = roughness(flows)
        return F.pad(torch.where(counted, values, 0), (1, 0, 1, 0)), inputs.trusted

    return over_refinements(over_valid_pixels if normalize == "valid" else roughness, inputs.flows, None)


def _gradient_matching(inputs: TermInputs) -> Loss:
    counted = inputs.acting & inputs.trusted
    return gradient_matching(inputs.flows, inputs.batch.flow, inputs.segments1, counted, gamma=None)


SMOOTHNESS = Term(
    values=_smoothness,
    scalar="smoothness_loss",
    about="first or second differences of the flow inside segments",
    source="UFlow, Jonschkowski et al., ECCV 2020",
    needs=("labels1",),
    place=SEGMENTS,
    has_fixed_mask=True,
)
SEMANTIC_V1 = Term(
    values=_semantic_v1,
    scalar="semantic_loss",
    about="first-order smoothness of the flow inside classes (the original study's loss)",
    source="the original study",
    needs=("labels1",),
    place=("mask", "labels"),
    mask="same-label",
    has_fixed_mask=True,
)
GRADIENT_MATCHING = Term(
    values=_gradient_matching,
    scalar="gradient_matching_loss",
    about="error of the flow's first differences against the ground truth, inside segments",
    source="Li and Snavely, CVPR 2018, for depth",
    needs=("labels1",),
    place=SEGMENTS,
    has_fixed_mask=True,
)


def _roughness(
    segments1: Int64[Tensor, "B H W"], mask: Bool[Tensor, "B H W"], order: Order, penalty: Penalty
) -> PixelLoss:
    """Return the per-pixel loss of `smoothness`."""
    counted = _interior(mask & (segments1 != IGNORE_LABEL), order)
    segment, same_segment = _interior(segments1, order), []
    for axis in (0, 1):
        same = segment == _interior(segments1, order, axis, -1)
        same_segment.append(same if order == 1 else same & (segment == _interior(segments1, order, axis, 1)))

    def pixel_loss(flows: Float[Tensor, "t B 2 H W"]) -> PixelValues:
        center = _interior(flows, order)
        axis_costs = []
        for axis in (0, 1):
            before, after = _interior(flows, order, axis, -1), _interior(flows, order, axis, 1)
            difference = center - before if order == 1 else before - 2 * center + after
            if penalty == "charbonnier":
                cost = (difference.square() + CHARBONNIER_EPSILON**2).sqrt()
            else:
                cost = difference.abs()
            axis_costs.append(torch.where(same_segment[axis], cost.sum(dim=2), 0))
        return axis_costs[0] + axis_costs[1], counted

    return pixel_loss


def _interior(
    field: Shaped[Tensor, "*N H W"], order: Order, axis: int = 0, shift: int = 0
) -> Shaped[Tensor, "*N h w"]:
    """Crop to the pixels that have a difference along both axes, moved by `shift` along `axis`."""
    height, width = field.shape[-2:]
    down, right = (shift, 0) if axis == 0 else (0, shift)
    return field[..., 1 + down : height + 1 - order + down, 1 + right : width + 1 - order + right]
