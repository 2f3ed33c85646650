"""Losses of the segmentation decoder: cross-entropy, and consistency between the frames along the flow."""

from collections.abc import Callable
from typing import Any, Literal

import torch
from jaxtyping import Bool, Float, Int64
from torch import Tensor
from torch.nn import functional as F

from semraft.losses.arguments import checked_loss
from semraft.losses.auxiliary_term import DECODED, PLACE, Term, TermInputs
from semraft.losses.reduction import Flows, Loss, PixelValues, at_least_float32, masked_mean, over_refinements
from semraft.ops.kernels.backends import without_autocast
from semraft.ops.kernels.first_order import first_order
from semraft.ops.warp import warp
from semraft.sample import IGNORE_LABEL, required

SMALLEST_SHARE = 1e-12
"""The lower bound on class probabilities in `temporal_consistency`."""
RARE_FRAC = 0.005
"""This is added to the frequency of each class, so that a few stray pixels cannot get a large weight."""

ConsistencyGradient = Literal["both", "segmentation", "flow"]


@checked_loss
def segmentation(
    logits1: Float[Tensor, "B K H W"],
    logits2: Float[Tensor, "B K H W"],
    labels1: Int64[Tensor, "B H W"],
    labels2: Int64[Tensor, "B H W"],
    balance: float = 0.0,
    dice: float = 0.0,
) -> Float[Tensor, ""]:
    """Compute the cross-entropy of class logits (B, K, H, W) over both frames, in nats.

    Pixels with the label 255 are ignored.

    Args:
        balance: A pixel's weight is the frequency of its class in its frame to the power of -`balance`. With
            0 all pixels count equally, and with 1 all classes do. A frame's mean weight is 1.
        dice: The weight of an added soft Dice loss (Milletari et al., 3DV 2016), which is averaged over the
            classes that each frame contains. Like the IoU, it penalizes false positives of rare classes.

    Examples:
        >>> logits, labels = torch.zeros(1, 12, 4, 6), torch.zeros(1, 4, 6, dtype=torch.int64)
        >>> round(semraft.losses.segmentation(logits, logits, labels, labels).item(), 3)  # log(12)
        2.485
    """
    return _frame_loss(torch.cat([logits1, logits2]), torch.cat([labels1, labels2]), balance, dice)


def _frame_loss(
    logits: Float[Tensor, "N K H W"], labels: Int64[Tensor, "N H W"], balance: float, dice: float
) -> Float[Tensor, ""]:
    """Compute `segmentation` for any frames. Classes are counted per frame, so micro-batches add up."""
    logits = at_least_float32(logits)
    known = labels != IGNORE_LABEL
    targets = torch.where(known, labels, 0)
    if not balance and not dice:
        return masked_mean(F.cross_entropy(logits, targets, reduction="none"), known)
    known = known.flatten(1)
    targets = targets.flatten(1)
    log_probabilities = logits.flatten(2).log_softmax(dim=1)
    of_target = log_probabilities.gather(1, targets[:, None])[:, 0]
    is_known = known.to(logits.dtype)
    zeros = logits.new_zeros(logits.shape[:2])
    counts = zeros.scatter_add(1, targets, is_known)
    frequencies = counts / counts.sum(dim=1, keepdim=True).clamp(min=1)
    weights = (frequencies + RARE_FRAC) ** -balance
    weights = weights / (weights * frequencies).sum(dim=1, keepdim=True).clamp(min=SMALLEST_SHARE)
    loss = masked_mean(-weights.gather(1, targets) * of_target, known)
    if not dice:
        return loss
    overlaps = zeros.scatter_add(1, targets, of_target.exp() * is_known)
    with without_autocast(logits.device):  # A count of pixels overflows in float16.
        predicted = (log_probabilities.exp() @ is_known[..., None])[..., 0]
    return loss + dice * masked_mean(1 - 2 * overlaps / (predicted + counts).clamp(min=1), counts > 0)


@checked_loss
def temporal_consistency(
    flows: Flows,
    logits1: Float[Tensor, "B K H W"],
    logits2: Float[Tensor, "B K H W"],
    mask: Bool[Tensor, "B H W"],
    gradient: ConsistencyGradient = "both",
    gamma: float | None = 0.8,
) -> Loss:
    """Compute the Jensen-Shannon divergence between the classes of frame 1 and of the warped frame 2.

    The loss is in nats and ranges from 0 to log 2. A pixel counts if it is in `mask` and its target lies
    inside the image.

    Args:
        flows: One flow (B, 2, H, W) in pixels, or a list or stack with one flow per iteration.
        logits1: Class logits (B, K, H, W) of frame 1.
        logits2: Class logits of frame 2.
        mask: The pixels that count, usually those that are not occluded.
        gradient: Whether the segmentation, the flow or both receive gradients.
        gamma: The decay of the iteration weights. With None, one value per iteration is returned.

    Examples:
        >>> logits, flow, mask = torch.randn(1, 12, 4, 6), torch.zeros(1, 2, 4, 6), torch.ones(1, 4, 6)
        >>> semraft.losses.temporal_consistency(flow, logits, logits, mask).item() < 1e-6
        True
    """
    if gradient == "flow":
        logits1, logits2 = logits1.detach(), logits2.detach()
    # The probabilities of a confident head underflow to 0, where the entropy has an infinite derivative.
    share1, share2 = (
        at_least_float32(logits).softmax(dim=1).clamp(min=SMALLEST_SHARE) for logits in (logits1, logits2)
    )

    def pixel_loss(flows: Float[Tensor, "t B 2 H W"]) -> PixelValues:
        field = (flows.detach() if gradient == "segmentation" else flows).to(share2.dtype)
        warped, seen = warp(share2, field)
        # Targets outside the image are masked, but need a positive probability to stay finite.
        return _divergence(share1, warped.masked_fill(~seen[:, :, None], 1)), mask & seen

    return over_refinements(pixel_loss, flows, gamma)


def _segmentation(inputs: TermInputs, *, balance: float = 0.0, dice: float = 0.0) -> Float[Tensor, " 1"]:
    logits = required(inputs.prediction.segmentation1)
    labels = inputs.labels1
    if inputs.batch.labels2 is not None:
        logits = torch.cat([logits, required(inputs.prediction.segmentation2)])
        labels = torch.cat([labels, inputs.labels2])
    return _frame_loss(logits, labels, balance, dice)[None]


def _temporal_consistency(
    inputs: TermInputs,
    *,
    gradient: ConsistencyGradient = "both",
    along: Literal["prediction", "truth"] = "prediction",
) -> Loss:
    logits1, logits2 = required(inputs.prediction.segmentation1), required(inputs.prediction.segmentation2)
    flows: Flows = inputs.flows
    mask = inputs.acting
    if along == "truth":
        flows = inputs.batch.flow
        mask = mask & inputs.trusted
    return temporal_consistency(flows, logits1, logits2, mask, gradient, gamma=None)


SEGMENTATION = Term(
    values=_segmentation,
    scalar="segmentation_loss",
    about="cross-entropy of the segmentation decoder on each frame that has labels",
    source="proposed as a next step by the original study",
    needs=("labels1",),
    heads=DECODED,
    acts_on="heads",
    has_fixed_mask=True,
    skips_unlabeled_frame2=True,
)
TEMPORAL_CONSISTENCY = Term(
    values=_temporal_consistency,
    scalar="temporal_consistency_loss",
    about="Jensen-Shannon divergence between the decoded classes of frame 1 and of the warped frame 2",
    source="proposed as a next step by the original study",
    heads=DECODED,
    place=PLACE,
    mask="exact",
)


class _JensenShannon(torch.autograd.Function):
    """The Jensen-Shannon divergence of positive probabilities, with a backward pass that saves memory.

    The derivatives are the logarithms of the forward pass, and are recomputed in the backward pass. Storing
    them would take two (B, K, H, W) tensors per iteration, and plain autograd would store about twelve.
    """

    @staticmethod
    def forward(
        ctx: Any, share1: Float[Tensor, "B K H W"], share2: Float[Tensor, "t B K H W"]
    ) -> Float[Tensor, "t B H W"]:
        ctx.save_for_backward(share1, share2)
        apart1, apart2 = _from_mean(share1, share2)
        return apart1.mul_(share1).addcmul_(apart2, share2).sum(dim=2) / 2

    @staticmethod
    @first_order("the loss temporal_consistency has no second derivative")
    def backward(
        ctx: Any, slope: Float[Tensor, "t B H W"]
    ) -> tuple[Float[Tensor, "B K H W"], Float[Tensor, "t B K H W"]]:
        half = slope[:, :, None] / 2
        apart1, apart2 = (apart.mul_(half) for apart in _from_mean(*ctx.saved_tensors))
        return apart1.sum(dim=0), apart2


_divergence: Callable[..., Tensor] = _JensenShannon.apply


def _from_mean(
    share1: Float[Tensor, "B K H W"], share2: Float[Tensor, "t B K H W"]
) -> tuple[Float[Tensor, "t B K H W"], Float[Tensor, "t B K H W"]]:
    """Compute log(probability / mean of both probabilities) for each of the two distributions."""
    log_mean = (share1 + share2).mul_(0.5).log_()
    return share1.log() - log_mean, share2.log().sub_(log_mean)
