"""SEA-RAFT's supervised loss, which trains the flow together with its uncertainty."""

from collections.abc import Sequence
from typing import Literal

import torch
from jaxtyping import Bool, Float
from torch import Tensor

from semraft.losses.arguments import checked_loss
from semraft.losses.flow_loss import pixel_losses
from semraft.losses.reduction import Flows, Loss, over_counts, refinement_sum
from semraft.sample import MAX_FLOW_PX, required, trusted_pixels


@checked_loss
def laplace_mixture(
    flows: Flows,
    mixtures: Sequence[Tensor] | Tensor | None,
    flow_gt: Float[Tensor, "B 2 H W"],
    valid: Bool[Tensor, "B H W"],
    gamma: float | None = 0.85,
    max_flow_px: float = MAX_FLOW_PX,
) -> Loss:
    """Compute the negative log-likelihood of the ground truth under a mixture of two Laplace distributions.

    This is the loss of Wang, Lipson and Deng, ECCV 2024. It is averaged over the valid pixels and over both
    components of the flow. Where the narrow distribution has all the weight, it is log(2) plus half of
    `sequence_loss`.

    Args:
        flows: The flows in pixels, as for `sequence_loss`.
        mixtures: A list with one tensor (B, 4, H, W) for each flow, such as `Prediction.mixtures`. It holds
            the logits of the wide and the narrow distribution, and then their log scales. The first log
            scale is clamped to 0..10, and the second to 0.
        flow_gt: The ground-truth flow (B, 2, H, W).
        valid: The pixels that have ground truth.
        gamma: The decay of the iteration weights. With None, one value per flow is returned.
        max_flow_px: Ground truth that is at least this long, or not finite, is ignored.

    Examples:
        >>> flow_gt, valid = torch.ones(1, 2, 4, 6), torch.ones(1, 4, 6)
        >>> loss = semraft.losses.laplace_mixture([0 * flow_gt], [torch.zeros(1, 4, 4, 6)], flow_gt, valid)
        >>> round(loss.item(), 3)  # log(2) + 1
        1.693
    """
    trusted = trusted_pixels(flow_gt, valid, max_flow_px)
    values = mixture_values(flows, list(required(mixtures)), flow_gt, trusted)
    return values if gamma is None else refinement_sum(values, gamma)


def mixture_values(
    flows: Flows,
    mixtures: Sequence[Float[Tensor, "B 4 H W"]],
    flow_gt: Float[Tensor, "B 2 H W"],
    trusted: Bool[Tensor, "B H W"],
    normalize: Literal["valid", "all"] = "valid",
) -> Float[Tensor, " T"]:
    """Compute the unweighted loss of each flow on the `trusted` pixels."""
    sums = [torch.where(trusted, some, 0).sum() for some in pixel_losses(flows, mixtures, flow_gt, trusted)]
    counted = torch.ones_like(trusted) if normalize == "all" else trusted
    return over_counts(torch.stack(sums), counted.sum().view(1))
