"""The sequence loss with a higher weight near segment boundaries."""

import math

import torch
from jaxtyping import Bool, Float, Int64
from torch import Tensor

from semraft.losses.arguments import checked_loss
from semraft.losses.auxiliary_term import SEGMENTS, Term, TermInputs
from semraft.losses.reduction import Flows, Loss, distance_from, over_refinements
from semraft.ops.distance import MAX_RADIUS_PX, boundary_distance

BOUNDARY_GAIN = 2.0
"""The additional weight of an error at a boundary."""
BOUNDARY_FALLOFF_PX = 8.0
"""The distance over which the additional weight falls to 1/e, in pixels."""


@checked_loss
def boundary_weight(
    flows: Flows,
    flow_gt: Float[Tensor, "B 2 H W"],
    segments1: Int64[Tensor, "B H W"],
    valid: Bool[Tensor, "B H W"],
    gain: float = BOUNDARY_GAIN,
    falloff_px: float = BOUNDARY_FALLOFF_PX,
    gamma: float | None = 0.8,
) -> Loss:
    """Compute the L1 flow error in pixels, weighted by 1 + gain * exp(-d / falloff_px).

    d is the distance to the nearest segment boundary, and is 0 on both sides of the boundary. It is truncated
    at 8 * falloff_px, or at 127 px if that is smaller. With the default falloff, the truncation changes the
    weight by less than 0.0004 * gain.

    Args:
        flows: One flow (B, 2, H, W) in pixels, or a list or stack with one flow per iteration.
        flow_gt: The ground-truth flow (B, 2, H, W).
        segments1: Class or instance ids of frame 1. The id 255 is ignored, and forms no boundary.
        valid: The pixels that have finite ground truth.
        gain: The additional weight at a boundary.
        falloff_px: The distance over which the additional weight falls to 1/e.
        gamma: The decay of the iteration weights. With None, one value per iteration is returned.

    Examples:
        >>> segments = torch.tensor([[[0, 1], [0, 1]]])  # Every pixel is at the boundary.
        >>> flow, flow_gt = torch.ones(1, 2, 2, 2), torch.zeros(1, 2, 2, 2)
        >>> semraft.losses.boundary_weight(flow, flow_gt, segments, torch.ones(1, 2, 2)).item()
        6.0
    """
    boundary_px = boundary_distance(segments1, min(math.ceil(8 * falloff_px), MAX_RADIUS_PX))
    weight = 1 + gain * torch.exp(-boundary_px / falloff_px)
    distance = distance_from(flow_gt, valid)
    return over_refinements(lambda flows: (weight * distance(flows), valid), flows, gamma)


def _boundary_weight(
    inputs: TermInputs, *, gain: float = BOUNDARY_GAIN, falloff_px: float = BOUNDARY_FALLOFF_PX
) -> Loss:
    counted = inputs.acting & inputs.trusted
    return boundary_weight(
        inputs.flows, inputs.batch.flow, inputs.segments1, counted, gain, falloff_px, gamma=None
    )


BOUNDARY_WEIGHT = Term(
    values=_boundary_weight,
    scalar="boundary_weight_loss",
    about="the flow loss with a higher weight near segment boundaries",
    source="semraft",
    needs=("labels1",),
    place=SEGMENTS,
    has_fixed_mask=True,
)
