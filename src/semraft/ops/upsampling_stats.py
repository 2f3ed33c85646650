"""Statistics of the mask of convex upsampling, which show whether it collapses (docs/findings.md)."""

import torch
from jaxtyping import Float
from torch import Tensor

NEIGHBORS = 9
RAFT_FACTOR = 0.25
"""The factor by which RAFT multiplies the output of its mask head."""


def sample_logits(mask: Float[Tensor, "B 576 h w"], stride: int = 1) -> Float[Tensor, "9 N"]:
    """Copy the nine logits of the pixels in every `stride`-th row and column of a mask.

    The outermost locations are left out. Some of their neighbors are padding, so their weights are sharp in
    a healthy network too.
    """
    inner = mask.detach()[:, :, 1:-1:stride, 1:-1:stride]
    return torch.unflatten(inner, 1, (NEIGHBORS, -1)).transpose(0, 1).flatten(1).float()


@torch.no_grad()
def upsampling_statistics(logits: Float[Tensor, "9 N"]) -> dict[str, Float[Tensor, ""]]:
    """Average each pixel's largest logit, mean logit and largest weight, without synchronizing."""
    return {
        "upsampling_top_logit": logits.amax(dim=0).mean(),
        "upsampling_mean_logit": logits.mean(),
        "upsampling_top_weight": logits.softmax(dim=0).amax(dim=0).mean(),
    }
