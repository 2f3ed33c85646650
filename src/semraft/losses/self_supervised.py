"""Self-supervised losses: zero flow of identical frames, and flow of a transformed pair.

After Jeong et al., "Imposing Consistency for Optical Flow Estimation", CVPR 2022.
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
    stack_unless_cpu,
)
from semraft.ops.crops import view_flow, view_mask
from semraft.sample import required


@checked_loss
def zero_forcing(
    flows: Flows, occlusion: Float[Tensor, "B H W"] | None = None, gamma: float | None = 0.8
) -> Loss:
    """|F_t|_1 of an identical pair plus the cross-entropy of "visible": its flow and occlusion are zero.

    Args:
        flows: The predictions for a frame and itself, in pixels.
        occlusion: The occlusion logits for that pair after the last refinement; None without such a head.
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
    """The flow of a transformed pair is the transformed flow: mean_M |F_t - T(F)|_1, T(F) held fixed.

    Args:
        flows: The predictions for the transformed pair, in its pixels.
        transformed_flow: The prediction for the plain pair, transformed; no gradient passes.
        mask: Pixels of the transformed flow to learn from.
    """
    distance = distance_from(transformed_flow.detach(), mask)
    return over_refinements(lambda flows: (distance(flows), mask), flows, gamma)


def _zero_forcing(inputs: TermInputs) -> Loss:
    still = required(inputs.prediction.still)
    return zero_forcing(stack_unless_cpu(still.flows), still.occlusion, gamma=None)


def _transform_consistency(inputs: TermInputs) -> Loss:
    view, flows = required(inputs.prediction.viewed)
    target = view_flow(at_least_float32(inputs.prediction.flow.detach()), view)
    return transform_consistency(stack_unless_cpu(flows), target, view_mask(inputs.acting, view), gamma=None)


ZERO_FORCING = Term(
    values=_zero_forcing,
    scalar="zero_forcing_loss",
    about="zero flow, and with an occlusion head zero occlusion, for an identical pair",
    source="Jeong et al., CVPR 2022",
    heads=("still",),
    acts_on="further pass",
)
TRANSFORM_CONSISTENCY = Term(
    values=_transform_consistency,
    scalar="transform_consistency_loss",
    about="the flow of a mirrored, scaled crop of the pair against the pair's flow, mirrored and scaled",
    source="Jeong et al., CVPR 2022",
    heads=("viewed",),
    place=PLACE,
    acts_on="further pass",
)
