"""The loss of the occlusion head."""

import torch
from jaxtyping import Bool, Float
from torch import Tensor
from torch.nn import functional as F

from semraft.losses.arguments import checked_loss
from semraft.losses.auxiliary_term import PLACE, Term, TermInputs
from semraft.losses.masks import occluded_pixels
from semraft.losses.reduction import at_least_float32, masked_mean
from semraft.ops.occlusion import out_of_frame
from semraft.sample import required

OCCLUSION_PRIOR = 0.05
"""The cost of predicting a pixel as occluded, in nats. It keeps the head from marking every pixel."""
COVERED_WEIGHT = 8.0
"""The weight of a covered pixel in the balanced cross-entropy. Larger weights trade precision for recall."""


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


def balanced_occlusion(
    logits: Float[Tensor, "B H W"],
    occluded: Bool[Tensor, "B H W"],
    mask: Bool[Tensor, "B H W"],
    inside: Bool[Tensor, "B H W"],
    prior: float = OCCLUSION_PRIOR,
) -> Float[Tensor, ""]:
    """Compute `occlusion` with a higher weight for covered pixels, plus the mean Dice loss of the pairs.

    The Dice loss is one minus a differentiable F1, so it does not shrink if covered pixels are rare. It uses
    only the pixels whose match is `inside` frame 2, because the many that leave the frame are easy to find.
    """
    full = at_least_float32(logits)
    counted = mask & inside
    covered = (occluded & counted).to(full.dtype)
    extra = masked_mean((COVERED_WEIGHT - 1) * covered * F.softplus(-full), mask)
    probability = torch.where(counted, torch.sigmoid(full), 0)
    f1 = (2 * (probability * covered).sum((1, 2)) + 1) / ((probability + covered).sum((1, 2)) + 1)
    return occlusion(full, occluded, mask, prior) + extra + masked_mean(1 - f1, counted.flatten(1).any(1))


def _occlusion(
    inputs: TermInputs, *, prior: float = OCCLUSION_PRIOR, balanced: bool = False
) -> Float[Tensor, " 1"]:
    """Compute the term. Here the option `mask` selects the target, and does not exclude pixels."""
    occluded = required(occluded_pixels(inputs.mask, inputs.prediction, inputs.batch))
    logits = required(inputs.prediction.occlusion)
    known = inputs.region & inputs.batch.valid if inputs.mask == "flow" else inputs.region
    if not balanced:
        return occlusion(logits, occluded, known, prior)[None]
    flow = inputs.prediction.flow if inputs.mask == "forward-backward" else inputs.batch.flow
    return balanced_occlusion(logits, occluded, known, ~out_of_frame(flow), prior)[None]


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
