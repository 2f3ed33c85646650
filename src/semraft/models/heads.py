"""Optional heads of RAFT: occlusion in frame 1, and segmentation of both frames.

Their losses are in `losses.occlusion_head` and `losses.segmentation`, and their scores are in `metrics`.
"""

from collections.abc import Iterable

import numpy as np
import torch
from jaxtyping import Float
from torch import Tensor, nn
from torch.nn import functional as F

from semraft.config import HEADS, Head
from semraft.kernels.conv2d import Convolution
from semraft.models import conditioning
from semraft.models.encoder import STRIDE, ResidualBlock
from semraft.ops.classes import CLASSES

MAX_WIDTH = 128
"""Maximum number of channels of a head. A head is never wider than its input."""
FURTHER_STAGES = 2
"""Number of stages of `decoder-down` below 1/8 resolution."""


class OcclusionHead(nn.Module):
    """Predicts one logit per feature-map location, positive where frame 1 is not visible in frame 2."""

    def __init__(self, hidden_channels: int) -> None:
        super().__init__()
        width = min(hidden_channels, MAX_WIDTH)
        self.layers = nn.Sequential(
            Convolution(hidden_channels, width, 3), nn.ReLU(inplace=True), Convolution(width, 1, 3)
        )

    def forward(self, hidden: Float[Tensor, "B D h w"]) -> Float[Tensor, "B 1 h w"]:
        logits: Tensor = self.layers(hidden)
        return logits


class SegmentationDecoder(nn.Module):
    """Predicts per-pixel class logits from the features of a frame at 1/8 resolution.

    With `further_stages`, the decoder is a U-Net that halves the resolution that many times and has skip
    connections. It has no normalization, so a frame's classes do not depend on the other frames in the batch.
    """

    def __init__(self, feature_channels: int, further_stages: int = 0) -> None:
        super().__init__()
        width = min(feature_channels, MAX_WIDTH)
        self.enter = nn.Sequential(
            Convolution(feature_channels, width, 3),
            nn.ReLU(inplace=True),
            ResidualBlock(width, width, 1, "none"),
        )
        self.down = nn.ModuleList(ResidualBlock(width, width, 2, "none") for _ in range(further_stages))
        self.up = nn.ModuleList(ResidualBlock(width, width, 1, "none") for _ in range(further_stages))
        self.classify = Convolution(width, len(CLASSES), 1)

    def forward(self, features: Float[Tensor, "B C h w"]) -> Float[Tensor, "B K 8*h 8*w"]:
        levels = [self.enter(features)]
        for halve in self.down:
            levels.append(halve(levels[-1]))
        x = levels.pop()
        for merge in self.up:
            finer = levels.pop()
            x = merge(finer + F.interpolate(x, finer.shape[-2:], mode="bilinear", align_corners=False))
        # Each location must cover its own 8x8 pixels. Aligned corners would stretch the map by 8 pixels.
        return F.interpolate(self.classify(x), scale_factor=STRIDE, mode="bilinear", align_corners=False)


def make_head(head: Head, hidden_channels: int, feature_channels: int, seed: int) -> nn.Module:
    """Create a head whose initial weights depend only on its name and on `seed`."""
    own = np.random.SeedSequence((seed, HEADS.index(head))).generate_state(1)
    with torch.random.fork_rng(devices=[]):
        torch.manual_seed(int(own[0]))
        if head == "occlusion":
            return OcclusionHead(hidden_channels)
        return SegmentationDecoder(feature_channels, FURTHER_STAGES if head == "decoder-down" else 0)


def is_of_head(name: str) -> bool:
    """Check whether a tensor name belongs to a head or to the class conditioning."""
    return name.startswith(("occlusion_head.", "decoder.", conditioning.PREFIX))


def given_by(heads: Iterable[Head]) -> frozenset[str]:
    """Return the optional fields of a prediction that these heads fill."""
    segmentation = {"segmentation1", "segmentation2"}
    fields = {"occlusion": {"occlusion"}, "decoder": segmentation, "decoder-down": segmentation}
    return frozenset(field for head in heads for field in fields[head])


def heads_of(names: Iterable[str]) -> tuple[Head, ...]:
    """Determine the heads of a network from the names of its tensors."""
    parts = {tuple(name.split(".")[:2]) for name in names if is_of_head(name)}
    heads: list[Head] = ["occlusion"] if ("occlusion_head", "layers") in parts else []
    if any(part[0] == "decoder" for part in parts):
        heads.append("decoder-down" if ("decoder", "down") in parts else "decoder")
    return tuple(heads)
