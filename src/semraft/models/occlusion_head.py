"""The head `warp-occlusion`, which finds occluded pixels from the flow and its warping error."""

from itertools import pairwise

from jaxtyping import Float
from torch import Tensor, nn
from torch.nn import functional as F

from semraft.kernels.conv2d import in_fast_format
from semraft.models.correlation import in_full_precision
from semraft.models.encoder import STRIDE, pad_to_multiple
from semraft.ops.occlusion_evidence import CHANNELS, distance_outside, occlusion_evidence

WIDTHS = (12, 16, 24, 32)
"""The number of channels at full resolution and at 1/2, 1/4 and 1/8 of it."""
MEAN_EVIDENCE = 0.7
"""The typical value of an input, which is subtracted from it."""
INITIAL_LOGIT = -3.0
"""An untrained head considers about 5 % of the pixels covered."""
MAX_OUTSIDE_LOGIT = 50.0
"""The logit rises by 1 for each pixel that the match lies outside the frame, up to this value."""


class WarpOcclusionHead(nn.Module):
    """Predicts one logit per pixel, positive where frame 1 is covered in frame 2 or leaves it.

    A small U-Net without normalization reads the maps of `ops.occlusion_evidence`. It uses none of the flow
    network's features, and sends no gradient to it.
    """

    def __init__(self) -> None:
        super().__init__()
        self.enter = nn.Conv2d(CHANNELS, WIDTHS[0], 1)
        self.down = nn.ModuleList(
            nn.Sequential(
                nn.Conv2d(fine, coarse, 2, stride=2),
                nn.ReLU(inplace=True),
                nn.Conv2d(coarse, coarse, 3, padding=1),
                nn.ReLU(inplace=True),
            )
            for fine, coarse in pairwise(WIDTHS)
        )
        self.up = nn.ModuleList(
            nn.Conv2d(coarse, fine, 3, padding=1) for coarse, fine in pairwise(WIDTHS[::-1])
        )
        for layer in self.modules():
            if isinstance(layer, nn.Conv2d):
                nn.init.kaiming_normal_(layer.weight)
        self.classify = nn.Conv2d(WIDTHS[0], 1, 3, padding=1)

    def forward(
        self,
        image1: Float[Tensor, "B 3 H W"],
        image2: Float[Tensor, "B 3 H W"],
        flow: Float[Tensor, "B 2 H W"],
    ) -> Float[Tensor, "B H W"]:
        """Compute the logits for images in 0..255 of any size, and for their flow in pixels."""
        height, width = flow.shape[-2:]
        flow = in_full_precision(flow.detach()).contiguous()
        image1, image2 = (image.detach().to(flow.dtype).contiguous() for image in (image1, image2))
        evidence = (occlusion_evidence(image1, image2, flow) - MEAN_EVIDENCE).to(self.enter.weight.dtype)
        levels = [self.enter(in_fast_format(pad_to_multiple(evidence, STRIDE)))]
        for halve in self.down:
            levels.append(halve(F.relu(levels[-1])))
        x = levels.pop()
        for merge in self.up:
            x = F.relu(levels.pop() + F.interpolate(merge(x), scale_factor=2.0, mode="bilinear"))
        prior = INITIAL_LOGIT + distance_outside(flow).clamp(0, MAX_OUTSIDE_LOGIT)
        logits: Tensor = self.classify(x)[..., :height, :width] + prior
        return logits[:, 0]
