"""Optional heads of RAFT: occlusion in frame 1, and segmentation of both frames.

This module defines the plain heads, and creates and recognizes all heads by their names.
Their losses are in `losses.occlusion_head` and `losses.segmentation`, and their scores are in `metrics`.
"""

from collections.abc import Iterable, Mapping
from typing import Any

import numpy as np
import torch
from jaxtyping import Float
from torch import Tensor, nn
from torch.nn import functional as F

from semraft.config import DECODERS, HEADS, Head
from semraft.models import conditioning
from semraft.models.backbone import Backbone
from semraft.models.class_outputs import CLASS_DESCRIPTION, Decoder
from semraft.models.decoder import WIDTH, UNetDecoder, image_encoder
from semraft.models.encoder import STRIDE, ResidualBlock
from semraft.models.occlusion_head import WarpOcclusionHead
from semraft.ops.classes import CLASSES
from semraft.ops.kernels.conv2d import Convolution

MAX_WIDTH = 128
"""Maximum number of channels of a head. A head is never wider than its input."""
FURTHER_STAGES = 2
"""Number of stages of `decoder-down` below 1/8 resolution."""
HEAD_PREFIXES = ("occlusion_head.", "decoder.")
OUTPUT_LAYERS = (
    "decoder.classify.",
    "decoder.refine.1.",
    "occlusion_head.classify.",
    "occlusion_head.layers.2.",
)
"""The prefixes of the layers that compute the logits of a head."""
BACKBONE_DESCRIPTION = "decoder.backbone.description"
LAYER_NAME = "decoder.layer_name"
INTEGER_TENSORS = (BACKBONE_DESCRIPTION, CLASS_DESCRIPTION, "decoder.frame_height")


class OcclusionHead(nn.Module):
    """Predicts one logit per feature-map location, positive where frame 1 is not visible in frame 2."""

    def __init__(self, hidden_channels: int) -> None:
        super().__init__()
        width = min(hidden_channels, MAX_WIDTH)
        self.layers = nn.Sequential(
            Convolution(hidden_channels, width, 3), nn.ReLU(), Convolution(width, 1, 3)
        )

    def forward(self, hidden: Float[Tensor, "B D h w"]) -> Float[Tensor, "B 1 h w"]:
        logits: Tensor = self.layers(hidden)
        return logits


class SegmentationDecoder(Decoder):
    """Predicts per-pixel class logits from the features of a frame at 1/8 resolution.

    With `further_stages`, the decoder is a U-Net that halves the resolution that many times and has skip
    connections. It has no normalization, so a frame's classes do not depend on the other frames in the batch.
    """

    def __init__(self, feature_channels: int, further_stages: int = 0) -> None:
        super().__init__()
        width = min(feature_channels, MAX_WIDTH)
        self.enter = nn.Sequential(
            Convolution(feature_channels, width, 3),
            nn.ReLU(),
            ResidualBlock(width, width, 1, "none"),
        )
        self.down = nn.ModuleList(ResidualBlock(width, width, 2, "none") for _ in range(further_stages))
        self.up = nn.ModuleList(ResidualBlock(width, width, 1, "none") for _ in range(further_stages))
        self.classify = Convolution(width, len(CLASSES), 1)

    def output_layers(self) -> list[nn.Conv2d]:
        return [self.classify]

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


def make_head(
    head: Head, hidden_channels: int, feature_channels: int, seed: int, backbone: Backbone | None = None
) -> nn.Module:
    """Create a head whose initial weights depend only on its name and on `seed`.

    Without `feature_channels`, a decoder gets the module `encoder`, which computes its features.
    """
    head_seed = np.random.SeedSequence((seed, HEADS.index(head))).generate_state(1)
    with torch.random.fork_rng(devices=[]):
        torch.default_generator.manual_seed(int(head_seed[0]))  # torch.manual_seed would reset every GPU too.
        if head == "occlusion":
            return OcclusionHead(hidden_channels)
        if head == "warp-occlusion":
            return WarpOcclusionHead()
        channels = feature_channels or WIDTH
        decoder = (
            UNetDecoder(channels, backbone)
            if head == "segmentation"
            else SegmentationDecoder(channels, FURTHER_STAGES if head == "decoder-down" else 0)
        )
        if not feature_channels:
            decoder.encoder = image_encoder()
        return decoder


def is_of_head(name: str) -> bool:
    """Check whether a tensor name belongs to a head or to the class conditioning."""
    return name.startswith((*HEAD_PREFIXES, conditioning.PREFIX))


def given_by(heads: Iterable[Head]) -> frozenset[str]:
    """Return the optional fields of a prediction that these heads fill."""
    decoded = ("segmentation1", "segmentation2")
    return frozenset(field for head in heads for field in (decoded if head in DECODERS else ("occlusion",)))


def heads_of(names: Iterable[str]) -> tuple[Head, ...]:
    """Determine the heads of a network from the names of its tensors."""
    parts = {tuple(name.split(".")[:2]) for name in names if is_of_head(name)}
    heads: list[Head] = []
    if any(part[0] == "occlusion_head" for part in parts):
        heads.append("occlusion" if ("occlusion_head", "layers") in parts else "warp-occlusion")
    if ("decoder", "detail") in parts:
        heads.append("segmentation")
    elif any(part[0] == "decoder" for part in parts):
        heads.append("decoder-down" if ("decoder", "down") in parts else "decoder")
    return tuple(heads)


def store_text(text: str) -> Tensor:
    """Encode a text as a tensor, which every format of weights can hold."""
    return torch.tensor(list(text.encode()), dtype=torch.uint8)


def read_text(state: Mapping[str, Any], name: str) -> str:
    """Decode a text in a state dict, or return "" if there is no such tensor."""
    return bytes(state[name].flatten().byte().tolist()).decode(errors="replace") if name in state else ""
