"""Self-supervised losses: zero flow for identical frames, and consistency under a transformation.

Both follow Jeong et al., "Imposing Consistency for Optical Flow Estimation", CVPR 2022.
"""

import torch
from jaxtyping import Bool, Float
from torch import Tensor
from torch.nn import functional as F

from semraft.losses.arguments import checked_loss
from semraft.losses.auxiliary_term import PLACE, Term, TermInputs
from semraft.losses.reduction import (
    Flows,
    Loss,
    at_least_float32,
    distance_from,
    iterate_flows,
    over_refinements,
    refinement_sum,
)
from semraft.ops.crops import view_flow, view_mask
from semraft.sample import required


@checked_loss
def zero_forcing(
    flows: Flows, occlusion: Float[Tensor, "B H W"] | None = None, gamma: float | None = 0.8
) -> Loss:
    """Penalize any flow and any occlusion that are predicted for a pair of identical frames.

    The loss is the mean L1 norm of the flow. The cross-entropy against "not occluded" is added to the last
    iteration.

    Args:
        flows: The flow or flows that were predicted from a frame to itself, in pixels.
        occlusion: The occlusion logits (B, H, W) for that pair, if the network has an occlusion head.
        gamma: The decay of the iteration weights. With None, one value per iteration is returned.

    Examples:
        >>> semraft.losses.zero_forcing(torch.full((1, 2, 4, 6), 0.5)).item()
        1.0
    """
    values = torch.cat([some.abs().sum(dim=2).mean(dim=(1, 2, 3)) for some in iterate_flows(flows)])
    if occlusion is not None:
        visible = F.softplus(at_least_float32(occlusion)).mean().to(values.dtype)
        values = torch.cat([values[:-1], (values[-1] + visible)[None]])
    return values if gamma is None else refinement_sum(values, gamma)


@checked_loss
def transform_consistency(
    flows: Flows,
    transformed_flow: Float[Tensor, "B 2 H W"],
    mask: Bool[Tensor, "B H W"],
    gamma: float | None = 0.8,
) -> Loss:
    """Penalize the L1 distance between the flow of a transformed pair and the transformed flow.

    Args:
        flows: The flow or flows that were predicted for the transformed pair, in its pixels.
        transformed_flow: The prediction for the original pair after the same transformation. It receives no
            gradient.
        mask: The pixels of the transformed flow that count.
        gamma: The decay of the iteration weights. With None, one value per iteration is returned.

    Examples:
        >>> flow = torch.ones(1, 2, 4, 6)
        >>> semraft.losses.transform_consistency(flow, 2 * flow, torch.ones(1, 4, 6)).item()
        2.0
    """
    distance = distance_from(transformed_flow.detach(), mask)
    return over_refinements(lambda flows: (distance(flows), mask), flows, gamma)


def _zero_forcing(inputs: TermInputs) -> Loss:
    still = required(inputs.prediction.still)
    return zero_forcing(still.flows, still.occlusion, gamma=None)


def _transform_consistency(inputs: TermInputs) -> Loss:
    view, flows = required(inputs.prediction.viewed)
    target = view_flow(at_least_float32(inputs.prediction.flow.detach()), view)
    return transform_consistency(flows, target, view_mask(inputs.acting, view), gamma=None)


ZERO_FORCING = Term(
    values=_zero_forcing,
    scalar="zero_forcing_loss",
    about="penalty on flow and occlusion that are predicted for two identical frames",
    source="Jeong et al., CVPR 2022",
    heads=("still",),
    acts_on="further pass",
)
TRANSFORM_CONSISTENCY = Term(
    values=_transform_consistency,
    scalar="transform_consistency_loss",
    about="consistency between the flow of a pair and the flow of a flipped and scaled crop",
    source="Jeong et al., CVPR 2022",
    heads=("viewed",),
    place=PLACE,
    acts_on="further pass",
)
