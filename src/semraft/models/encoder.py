"""The convolutional encoder of RAFT, which computes matching or context features at 1/8 resolution.

A layer's `_equations` are its forward pass, as in `update.py`.
"""

from itertools import pairwise
from typing import Literal, cast

from jaxtyping import Float
from torch import Tensor, nn
from torch.nn import functional as F

from semraft.models.fast.encoder import FastBottleneckBlock, FastEncoder, FastResidualBlock
from semraft.models.fast.equations import has_fast_path, is_edited
from semraft.ops.kernels.conv2d import Convolution, is_plain_convolution
from semraft.ops.kernels.plain_layers import is_plain
from semraft.ops.kernels.switch import is_tracing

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
    return nn.Sequential(Convolution(in_channels, out_channels, 1, stride), make_norm(norm, out_channels))


class ResidualBlock(FastResidualBlock):
    """Two 3x3 convolutions and a shortcut. Unlike in ResNet, a ReLU also precedes the sum.

    The convolutions have biases, which have an effect only without normalization or with frozen batch norm.
    """

    def __init__(self, in_channels: int, out_channels: int, stride: int, norm: Norm) -> None:
        super().__init__()
        self.conv1 = Convolution(in_channels, out_channels, 3, stride)
        self.norm1 = make_norm(norm, out_channels)
        self.conv2 = Convolution(out_channels, out_channels, 3)
        self.norm2 = make_norm(norm, out_channels)
        self.shortcut = make_shortcut(in_channels, out_channels, stride, norm)

    @has_fast_path
    def _equations(self, x: Float[Tensor, "B C H W"]) -> Float[Tensor, "B D h w"]:
        y = F.relu(self.norm1(self.conv1(x)))
        y = F.relu(self.norm2(self.conv2(y)))
        return F.relu(y + self.shortcut(x))


class BottleneckBlock(FastBottleneckBlock):
    """The bottleneck block of RAFT small: 1x1, 3x3 and 1x1 convolutions at a quarter of the channels."""

    def __init__(self, in_channels: int, out_channels: int, stride: int, norm: Norm) -> None:
        super().__init__()
        middle = out_channels // 4
        self.conv1 = Convolution(in_channels, middle, 1)
        self.norm1 = make_norm(norm, middle)
        self.conv2 = Convolution(middle, middle, 3, stride)
        self.norm2 = make_norm(norm, middle)
        self.conv3 = Convolution(middle, out_channels, 1)
        self.norm3 = make_norm(norm, out_channels)
        self.shortcut = make_shortcut(in_channels, out_channels, stride, norm)

    @has_fast_path
    def _equations(self, x: Float[Tensor, "B C H W"]) -> Float[Tensor, "B D h w"]:
        y = F.relu(self.norm1(self.conv1(x)))
        y = F.relu(self.norm2(self.conv2(y)))
        y = F.relu(self.norm3(self.conv3(y)))
        return F.relu(y + self.shortcut(x))


class Encoder(FastEncoder):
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
        self.stem = Convolution(image_channels, widths[0], 7, stride=2)
        self.stem_norm = make_norm(norm, widths[0])
        self.stages = nn.Sequential()
        for stage, (in_channels, channels) in enumerate(pairwise(widths)):
            stride = 2 if stage >= len(widths) - 3 else 1
            blocks = [block(in_channels, channels, stride, norm)]
            blocks += [block(channels, channels, 1, norm) for _ in range(1, depths[stage] if depths else 2)]
            self.stages.append(nn.Sequential(*blocks))
        self.project = Convolution(widths[-1], out_channels, 1)
        for module in self.modules():
            # Initializing a meta tensor would import torch's compiler, which takes a second.
            if isinstance(module, nn.Conv2d) and not module.weight.is_meta:
                nn.init.kaiming_normal_(module.weight, mode="fan_out", nonlinearity="relu")

    @has_fast_path
    def _equations(self, image: Float[Tensor, "B _ H W"]) -> Float[Tensor, "B C h w"]:
        x = F.relu(self.stem_norm(self.stem(image)))
        features: Tensor = self.project(self.stages(x))
        return features


def output_channels(encoder: nn.Module) -> int | None:
    """Return the width of an encoder's features, or None if only running the encoder can show it."""
    if (
        is_plain(encoder, Encoder)
        and is_plain_convolution(encoder.project)
        and not is_edited(Encoder._equations)
    ):
        return encoder.project.out_channels
    return None


def ignores_batching(encoder: nn.Module) -> bool:
    """Return whether no layer, hook or edit can tell one batch of two frames from two calls."""
    kind = type(encoder)
    if kind in (Encoder, ResidualBlock, BottleneckBlock):
        is_known = not is_edited(cast(type[Encoder], kind)._equations)
    else:
        is_known = kind in (Convolution, nn.InstanceNorm2d, nn.Identity, nn.Sequential)
    is_stateless = not encoder.__dict__.get("track_running_stats")
    return (
        is_known
        and is_stateless
        and is_plain(encoder, kind)
        and all(map(ignores_batching, encoder.children()))
    )


def pad_to_multiple(images: Float[Tensor, "B C H W"], multiple: int) -> Float[Tensor, "B C P Q"]:
    """Repeat the last row and column until the height and width are multiples of `multiple`.

    Only the right and bottom sides are padded. Pixel (y, x) keeps its position, feature-map location (i, j)
    covers pixels 8i..8i+7 and 8j..8j+7, and `padded[..., :H, :W]` is the input. The original RAFT code splits
    the padding between both sides, which shifts the feature grid and can change the flow by whole pixels.
    `inference.estimate` pads in that way, to reproduce published scores.
    """
    height, width = images.shape[-2:]
    below, right = -height % multiple, -width % multiple
    return F.pad(images, (0, right, 0, below), mode="replicate") if is_tracing() or below or right else images
