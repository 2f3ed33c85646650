"""The head `warp-occlusion`, which finds occluded pixels from the flow and its warping error."""

import torch
from jaxtyping import Float
from torch import Tensor, nn

from semraft.ops.warp import warp

OUTSIDE_LOGIT = 10.0
"""The logit of a pixel whose flow leaves the frame."""


class WarpOcclusionHead(nn.Module):
    """Predicts one logit per pixel, positive where frame 1 is not visible in frame 2."""

    def __init__(self) -> None:
        super().__init__()
        self.enter = nn.Conv2d(3, 8, 3, padding=1)
        self.classify = nn.Conv2d(8, 1, 3, padding=1)

    def forward(
        self,
        image1: Float[Tensor, "B 3 H W"],
        image2: Float[Tensor, "B 3 H W"],
        flow: Float[Tensor, "B 2 H W"],
    ) -> Float[Tensor, "B H W"]:
        warped, inside = warp(image2.to(flow.dtype), flow)
        logits = self.classify(self.enter((image1 - warped).abs().log1p()).relu())[:, 0]
        return torch.where(inside, logits.to(flow.dtype), OUTSIDE_LOGIT)
