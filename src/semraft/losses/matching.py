"""The matching loss: cross-entropy of the correlation volume against the ground-truth match."""

import torch
from jaxtyping import Bool, Float
from torch import Tensor

from semraft.losses.arguments import checked_loss
from semraft.losses.auxiliary_term import Term, TermInputs
from semraft.losses.reduction import at_least_float32, masked_mean
from semraft.ops.bounds import in_frame
from semraft.ops.kernels.backends import without_autocast
from semraft.ops.warp import target
from semraft.sample import required


@checked_loss
def matching(
    features1: Float[Tensor, "B C h w"],
    features2: Float[Tensor, "B C h w"],
    flow_gt: Float[Tensor, "B 2 H W"],
    mask: Bool[Tensor, "B H W"],
) -> Float[Tensor, ""]:
    """Compute the cross-entropy between the softmax of the all-pairs correlation and the true match.

    The correlation is f1 . f2 / sqrt(C), as in RAFT. Each feature-map location uses the ground truth at its
    center pixel, and its target distribution is the bilinear weights of the four locations around the match.
    Locations whose match lies outside the feature map do not count.

    Args:
        features1: Features (B, C, H / 8, W / 8) of frame 1.
        features2: Features of frame 2.
        flow_gt: The ground-truth flow (B, 2, H, W) in pixels.
        mask: The pixels that are valid and not occluded.

    Raises:
        ValueError: The flow is not exactly eight times as large as the feature maps.

    Examples:
        >>> features, flow_gt = torch.zeros(1, 8, 2, 2), torch.zeros(1, 2, 16, 16)
        >>> loss = semraft.losses.matching(features, features, flow_gt, torch.ones(1, 16, 16))
        >>> round(loss.item(), 3)  # log(4)
        1.386
    """
    batch, channels, rows, columns = features1.shape
    if flow_gt.shape[-2:] != (8 * rows, 8 * columns):
        raise ValueError(
            f"matching needs images 8 times the feature size {rows} x {columns}, got "
            f"{tuple(flow_gt.shape[-2:])}: choose a crop that is a multiple of 8"
        )
    mask = mask[:, 4::8, 4::8]
    flow = at_least_float32(torch.where(mask[:, None], flow_gt[:, :, 4::8, 4::8], 0)) / 8
    x, y = target(flow)
    mask = mask & in_frame(x, y)

    with without_autocast(features1.device):
        rows1 = (at_least_float32(features1) / channels**0.5).flatten(2).transpose(1, 2)
        columns2 = at_least_float32(features2).flatten(2)
        log_probability = torch.log_softmax(rows1 @ columns2, dim=-1)  # B hw hw

    left, top = x.clamp(0, columns - 1).floor(), y.clamp(0, rows - 1).floor()
    right, bottom = (left + 1).clamp(max=columns - 1), (top + 1).clamp(max=rows - 1)
    weight_right, weight_bottom = x - left, y - top
    entropy = torch.zeros_like(x)
    for row, row_weight in ((top, 1 - weight_bottom), (bottom, weight_bottom)):
        for column, column_weight in ((left, 1 - weight_right), (right, weight_right)):
            cell = (row * columns + column).long().flatten(1)[..., None]
            log_likelihood = log_probability.gather(2, cell)[..., 0].view(batch, rows, columns)
            entropy = entropy - row_weight * column_weight * log_likelihood
    return masked_mean(entropy, mask)


def _matching(inputs: TermInputs) -> Float[Tensor, " 1"]:
    prediction, batch = inputs.prediction, inputs.batch
    visible = inputs.trusted if batch.occluded1 is None else inputs.trusted & ~batch.occluded1
    features1, features2 = required(prediction.features1), required(prediction.features2)
    return matching(features1, features2, batch.flow, visible)[None]


MATCHING = Term(
    values=_matching,
    scalar="matching_loss",
    about="cross-entropy of the correlation volume against the true match; speeds up feature learning",
    source="GMFlow, Xu et al., CVPR 2022, as an auxiliary loss",
    acts_on="features",
    has_fixed_mask=True,
)
