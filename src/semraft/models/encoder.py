"""The convolutional encoder of RAFT, which computes matching or context features at 1/8 resolution."""

from itertools import pairwise
from typing import Literal

from jaxtyping import Float
from torch import Tensor, nn
from torch.nn import functional as F

STRIDE = 8
"""Image pixels per feature-map location, in each direction."""

Norm = Literal["instance", "batch", "none"]


def make_norm(norm: Norm, channels: int) -> nn.Module:
    """Create a normalization layer. As in RAFT, `instance` has no weights or running statistics."""
    if norm == "instance":
        return nn.InstanceNorm2d(channels)
    return nn.BatchNorm2d(channels) if norm == "batch" else nn.Identity()


def make_shortcut(in_channels: int, out_channels: int, stride: int, norm: Norm) -> nn.Module:
    """Create the shortcut of a block: the identity, or a projection if the block is strided."""
    if stride == 1:
        return nn.Identity()
    return nn.Sequential(nn.Conv2d(in_channels, out_channels, 1, stride), make_norm(norm, out_channels))


class ResidualBlock(nn.Module):
    """Two 3x3 convolutions and a shortcut. Unlike in ResNet, a ReLU also precedes the sum.

    The convolutions have biases, which have an effect only without normalization or with frozen batch norm.
    """

    def __init__(self, in_channels: int, out_channels: int, stride: int, norm: Norm) -> None:
        super().__init__()
        self.conv1 = nn.Conv2d(in_channels, out_channels, 3, stride, padding=1)
        self.norm1 = make_norm(norm, out_channels)
        self.conv2 = nn.Conv2d(out_channels, out_channels, 3, padding=1)
        self.norm2 = make_norm(norm, out_channels)
        self.shortcut = make_shortcut(in_channels, out_channels, stride, norm)

    def forward(self, x: Float[Tensor, "B C H W"]) -> Float[Tensor, "B D h w"]:
        y = F.relu(self.norm1(self.conv1(x)))
        y = F.relu(self.norm2(self.conv2(y)))
        return F.relu(y + self.shortcut(x))


class BottleneckBlock(nn.Module):
    """The bottleneck block of RAFT small: 1x1, 3x3 and 1x1 convolutions at a quarter of the channels."""

    def __init__(self, in_channels: int, out_channels: int, stride: int, norm: Norm) -> None:
        super().__init__()
        middle = out_channels // 4
        self.conv1 = nn.Conv2d(in_channels, middle, 1)
        self.norm1 = make_norm(norm, middle)
        self.conv2 = nn.Conv2d(middle, middle, 3, stride, padding=1)
        self.norm2 = make_norm(norm, middle)
        self.conv3 = nn.Conv2d(middle, out_channels, 1)
        self.norm3 = make_norm(norm, out_channels)
        self.shortcut = make_shortcut(in_channels, out_channels, stride, norm)

    def forward(self, x: Float[Tensor, "B C H W"]) -> Float[Tensor, "B D h w"]:
        y = F.relu(self.norm1(self.conv1(x)))
        y = F.relu(self.norm2(self.conv2(y)))
        y = F.relu(self.norm3(self.conv3(y)))
        return F.relu(y + self.shortcut(x))


class Encoder(nn.Module):
    """A stem at 1/2 resolution, stages of blocks, and a 1x1 projection (RAFT, section 3.1, appendix A).

    `widths` gives the channels of the stem and of each stage. The last two stages halve the resolution, and
    earlier stages keep it. `depths` gives the number of blocks in each stage, which is two by default.
    """

    def __init__(
        self,
        block: type[ResidualBlock] | type[BottleneckBlock],
        widths: tuple[int, ...],
        out_channels: int,
        norm: Norm,
        depths: tuple[int, ...] | None = None,
        image_channels: int = 3,
    ) -> None:
        super().__init__()
        self.stem = nn.Conv2d(image_channels, widths[0], 7, stride=2, padding=3)
        self.stem_norm = make_norm(norm, widths[0])
        self.stages = nn.Sequential()
        for stage, (in_channels, channels) in enumerate(pairwise(widths)):
            stride = 2 if stage >= len(widths) - 3 else 1
            blocks = [block(in_channels, channels, stride, norm)]
            blocks += [block(channels, channels, 1, norm) for _ in range(1, depths[stage] if depths else 2)]
            self.stages.append(nn.Sequential(*blocks))
        self.project = nn.Conv2d(widths[-1], out_channels, 1)
        for module in self.modules():
            # Initializing a meta tensor would import torch's compiler, which takes a second.
            if isinstance(module, nn.Conv2d) and not module.weight.is_meta:
                nn.init.kaiming_normal_(module.weight, mode="fan_out", nonlinearity="relu")

    def forward(self, image: Float[Tensor, "B _ H W"]) -> Float[Tensor, "B C h w"]:
        x = F.relu(self.stem_norm(self.stem(image)))
        features: Tensor = self.project(self.stages(x))
        return features
