"""The head `warp-occlusion`, which finds occluded pixels from the flow and its warping error."""

from itertools import pairwise

from jaxtyping import Float
from torch import Tensor, nn
from torch.nn import functional as F

from semraft.models.correlation import in_full_precision
from semraft.ops.kernels.conv2d import in_fast_format
from semraft.ops.occlusion_evidence import (
    COARSE_CHANNELS,
    FINE_CHANNELS,
    distance_outside,
    double_size,
    occlusion_evidence,
)

WIDTHS = (16, 24, 32)
"""The number of channels at 1/2, 1/4 and 1/8 of the resolution."""
INITIAL_LOGIT = -3.0
"""An untrained head gives a pixel inside the frame a probability of about 5 %."""
MAX_OUTSIDE = 10.0
"""The logit rises with `distance_outside` up to this distance, so that leaving need not be learned."""


class WarpOcclusionHead(nn.Module):
    """Predicts one logit per pixel, positive where frame 1 is covered in frame 2 or leaves it.

    A small U-Net without normalization reads the maps of `ops.occlusion_evidence`. It uses none of the flow
    network's features, and sends no gradient to it.
    """

    def __init__(self) -> None:
        super().__init__()
        self.fine = nn.Conv2d(FINE_CHANNELS, WIDTHS[0], 4, stride=2)
        self.coarse = nn.Conv2d(COARSE_CHANNELS, WIDTHS[0], 1)
        self.down = nn.ModuleList(
            nn.Sequential(
                nn.Conv2d(narrow, wide, 3, stride=2, padding=1),
                nn.ReLU(),
                nn.Conv2d(wide, wide, 3, padding=1),
                nn.ReLU(),
            )
            for narrow, wide in pairwise(WIDTHS)
        )
        self.context = nn.Conv2d(WIDTHS[-1], WIDTHS[-1], 3, padding=3, dilation=3)
        self.up = nn.ModuleList(
            nn.Conv2d(wide, narrow, 3, padding=1) for wide, narrow in pairwise(WIDTHS[::-1])
        )
        self.refine = nn.Conv2d(WIDTHS[0], WIDTHS[0], 3, padding=1)
        for layer in self.modules():
            if isinstance(layer, nn.Conv2d):
                nn.init.kaiming_normal_(layer.weight)
        self.classify = nn.Conv2d(WIDTHS[0], 4, 1)  # One output for each of 2x2 pixels.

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
        fine, coarse = (
            in_fast_format(maps.to(next(self.parameters()).dtype))
            for maps in occlusion_evidence(image1, image2, flow)
        )
        # The uneven padding rounds the size up, like the size of the coarse maps.
        levels = [self.fine(F.pad(fine, (1, 2, 1, 2))) + self.coarse(coarse)]
        for halve in self.down:
            levels.append(halve(F.relu(levels[-1])))
        x = levels.pop()
        x = x + F.relu(self.context(x))
        for merge in self.up:
            finer = levels.pop()
            x = F.relu(finer + double_size(merge(x), finer))
        logits = F.pixel_shuffle(self.classify(F.relu(self.refine(x))), 2)[..., :height, :width]
        prior = INITIAL_LOGIT * (1 - distance_outside(flow).clamp(0.0, MAX_OUTSIDE))
        return (logits + prior)[:, 0]
