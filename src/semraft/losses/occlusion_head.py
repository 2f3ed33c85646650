"""The loss of the occlusion head."""

import torch
from jaxtyping import Bool, Float
from torch import Tensor
from torch.nn import functional as F

from semraft.losses.arguments import checked_loss
from semraft.losses.auxiliary_term import PLACE, Term, TermInputs
from semraft.losses.masks import occluded_pixels
from semraft.losses.reduction import at_least_float32, masked_mean
from semraft.sample import required

OCCLUSION_PRIOR = 0.05
"""The cost of predicting a pixel as occluded, in nats. It keeps the head from marking every pixel."""


@checked_loss
def occlusion(
    logits: Float[Tensor, "B H W"],
    occluded: Bool[Tensor, "B H W"],
    mask: Bool[Tensor, "B H W"],
    prior: float = OCCLUSION_PRIOR,
) -> Float[Tensor, ""]:
    """Compute the binary cross-entropy of occlusion logits, plus `prior` times the predicted probability.

    The target is the ground-truth occlusion or the result of a forward-backward check. That check marks most
    pixels as occluded while the flow is poor, and the prior counteracts this, as in UnFlow (Meister et al.,
    AAAI 2018).

    Args:
        logits: Occlusion logits (B, H, W). Positive means occluded.
        occluded: The target mask.
        mask: The pixels that count.
        prior: The cost of predicting a pixel as occluded, in nats.

    Examples:
        >>> logits, ones = torch.zeros(1, 4, 6), torch.ones(1, 4, 6)
        >>> round(semraft.losses.occlusion(logits, ones, ones).item(), 3)  # log(2) + 0.05 / 2
        0.718
    """
    full = at_least_float32(logits)
    entropy = F.binary_cross_entropy_with_logits(full, occluded.to(full.dtype), reduction="none")
    return masked_mean(entropy + prior * torch.sigmoid(full), mask)


def _occlusion(inputs: TermInputs, *, prior: float = OCCLUSION_PRIOR) -> Float[Tensor, " 1"]:
    """Compute the term. Here the option `mask` selects the target, and does not exclude pixels."""
    occluded = required(occluded_pixels(inputs.mask, inputs.prediction, inputs.batch))
    return occlusion(required(inputs.prediction.occlusion), occluded, inputs.region, prior)[None]


OCCLUSION = Term(
    values=_occlusion,
    scalar="occlusion_loss",
    about="cross-entropy of the occlusion head against the mask that the option `mask` selects",
    source="UnFlow, Meister et al., AAAI 2018",
    heads=("occlusion",),
    place=PLACE,
    mask="exact",
    refused_masks=("none", "predicted"),
    acts_on="heads",
    has_fixed_mask=True,
)
