"""The head `segmentation`: a U-Net on RAFT's matching features, the image and an optional backbone."""

from typing import cast

import torch
from jaxtyping import Float
from torch import Tensor, nn
from torch.nn import functional as F

from semraft.models.backbone import Backbone
from semraft.models.class_outputs import Decoder
from semraft.ops.classes import CLASSES
from semraft.ops.kernels.conv2d import Convolution

WIDTH = 64
"""Number of channels at 1/8 resolution and below."""
DETAIL_WIDTH = 32
"""Number of channels at 1/4 resolution."""
COARSER_LEVELS = 3
"""Number of levels below 1/8 resolution."""
CHANNELS_PER_GROUP = 4


class UNetDecoder(Decoder):
    """Predicts the class logits of each frame by itself, from five scales between 1/4 and 1/64 resolution.

    Matching features are nearly invariant to color, so a shallow branch adds the image's colors and edges.
    The normalization uses no batch statistics, so neither the batch size nor micro-batches change a result.
    """

    frame_height: Tensor

    def __init__(self, feature_channels: int, backbone: Backbone | None = None) -> None:
        super().__init__()
        self.detail = _block(3, DETAIL_WIDTH, 5, stride=2)
        self.from_detail = _block(DETAIL_WIDTH, WIDTH)
        self.from_features = _block(feature_channels, WIDTH, 1)
        self.enter = _block(WIDTH, WIDTH)
        self.down = nn.ModuleList(
            nn.Sequential(_block(WIDTH, WIDTH), _block(WIDTH, WIDTH)) for _ in range(COARSER_LEVELS)
        )
        self.up = nn.ModuleList(_block(WIDTH, WIDTH) for _ in range(COARSER_LEVELS))
        self.to_detail = Convolution(WIDTH, DETAIL_WIDTH, 1)
        self.classify = Convolution(WIDTH, len(CLASSES), 1)
        self.refine = nn.Sequential(
            _block(DETAIL_WIDTH, DETAIL_WIDTH), Convolution(DETAIL_WIDTH, len(CLASSES), 1)
        )
        self.backbone = backbone
        widths = () if backbone is None else backbone.channels
        self.from_backbone = nn.ModuleList(_block(channels, WIDTH, 1) for channels in widths)
        self.register_buffer("frame_height", torch.zeros((), dtype=torch.int64))

    @property
    def training_height(self) -> int:
        """The height of the frames that the decoder was last trained on, in pixels, or 0 if it is unknown."""
        return int(self.frame_height)

    def output_layers(self) -> list[nn.Conv2d]:
        return [self.classify, cast(nn.Conv2d, self.refine[-1])]

    def forward(
        self, features: Float[Tensor, "B C h w"], images: Float[Tensor, "B 3 8*h 8*w"]
    ) -> Float[Tensor, "B K 8*h 8*w"]:
        """Compute the logits of images in -1..1, given their matching features."""
        detail = self.detail(F.avg_pool2d(images, 2))
        x = self.from_features(features) + self.from_detail(F.avg_pool2d(detail, 2))
        if self.backbone is not None:
            for project, stage in zip(self.from_backbone, self.backbone(images), strict=True):
                x = x + _resize_like(project(stage), x)
        levels = [x + self.enter(x)]
        for blocks in self.down:
            # Averaging aliases less than a stride, and aliasing makes the classes flicker in a video.
            # With count_include_pad, onnxruntime 1.22 to 1.24 would count the cells beyond the border.
            x = F.avg_pool2d(levels[-1], 2, ceil_mode=True, count_include_pad=False)
            levels.append(x + blocks(x))
        x = levels.pop()
        for merge in self.up:
            finer = levels.pop()
            x = merge(finer + _resize_like(x, finer))
        correction = self.refine(detail + _resize_like(self.to_detail(x), detail))
        return _resize_like(_resize_like(self.classify(x), detail) + correction, images)


def image_encoder() -> nn.Sequential:
    """Create the layers that give a decoder WIDTH features at 1/8 resolution, if its network returns none."""
    return nn.Sequential(
        _block(3, DETAIL_WIDTH, 5, stride=2),
        _block(DETAIL_WIDTH, WIDTH, stride=2),
        _block(WIDTH, WIDTH, stride=2),
        _block(WIDTH, WIDTH),
    )


def _block(in_channels: int, out_channels: int, kernel: int = 3, stride: int = 1) -> nn.Sequential:
    return nn.Sequential(
        Convolution(in_channels, out_channels, kernel, stride),
        nn.GroupNorm(out_channels // CHANNELS_PER_GROUP, out_channels),
        nn.ReLU(),
    )


def _resize_like(x: Float[Tensor, "B C h w"], other: Float[Tensor, "B _ H W"]) -> Float[Tensor, "B C H W"]:
    return F.interpolate(x, other.shape[-2:], mode="bilinear", align_corners=False)
