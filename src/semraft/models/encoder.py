"""The convolutional encoder of RAFT, which computes matching or context features at 1/8 resolution."""

from itertools import pairwise
from typing import Literal, cast

import torch
from jaxtyping import Float
from torch import Tensor, nn
from torch.nn import functional as F

from semraft.ops.kernels.compiled import has_cpu_kernel
from semraft.ops.kernels.conv2d import Convolution, Kernel, convolve, direct, is_plain_convolution
from semraft.ops.kernels.cpu import fused_winograd
from semraft.ops.kernels.cpu.normalization import normalize
from semraft.ops.kernels.plain_layers import is_plain
from semraft.ops.kernels.switch import is_tracing, is_transformed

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


def conv_norm_relu(
    x: Float[Tensor, "B C H W"], convolution: nn.Module, norm: nn.Module, rectify: bool = True
) -> Float[Tensor, "B D h w"]:
    """Apply a convolution, a normalization and, if `rectify` is set, a ReLU.

    Batch norm with frozen statistics is only a scale and a shift, so it is folded into the convolution.
    """
    if not (is_plain_convolution(convolution) and _is_plain_norm(norm)):
        y: Tensor = norm(convolution(x))
        # Training on several GPUs takes this path. The output of any other layer may be held by a hook.
        return F.relu(y, inplace=is_plain(norm, nn.SyncBatchNorm)) if rectify else y
    if isinstance(norm, nn.BatchNorm2d) and not norm.training:
        kernel = _fold_norm(convolution, norm, x)
        if convolution.fuses() and not torch.is_grad_enabled():
            return fused_winograd.convolve(x, kernel.weight, kernel.bias, rectify)
        y = convolve(x, kernel) if convolution.stride == (1, 1) else direct(x, kernel, convolution.stride[0])
    else:
        y = convolution(x)
        if not isinstance(norm, nn.Identity) and has_cpu_kernel(y, (torch.float32, torch.bfloat16)):
            return _normalized_by_loops(y, norm, rectify)
        # Group norm with one channel per group equals instance norm, and is faster in channels_last.
        if y.device.type == "cpu" and isinstance(norm, nn.InstanceNorm2d) and not is_transformed():
            y = F.group_norm(y, y.shape[1], eps=norm.eps)
        else:
            y = norm(y)
    return F.relu(y, inplace=True) if rectify else y


def _is_plain_norm(norm: nn.Module) -> bool:
    """Return whether a layer is plain and has the kind of weights and statistics that `make_norm` gives."""
    if is_plain(norm, nn.BatchNorm2d):
        has_tensors = norm.bias is not None and norm.running_mean is not None
        return has_tensors and norm.track_running_stats and norm.momentum is not None
    if is_plain(norm, nn.InstanceNorm2d):
        return not norm.affine and not norm.track_running_stats
    return is_plain(norm, nn.Identity)


def _fused_kernel(convolution: nn.Module, norm: nn.Module, x: Tensor) -> Kernel | None:
    """Return the folded weights of a layer if one kernel can compute it together with its ReLU."""
    if torch.is_grad_enabled() or not isinstance(norm, nn.BatchNorm2d) or norm.training:
        return None
    if is_plain_convolution(convolution) and convolution.fuses() and _is_plain_norm(norm):
        return _fold_norm(convolution, norm, x)
    return None


def _fold_norm(convolution: Convolution, norm: nn.BatchNorm2d, x: Tensor) -> Kernel:
    mean, variance = cast(Tensor, norm.running_mean), cast(Tensor, norm.running_var)
    bias = cast(Tensor, convolution.bias)
    scale = norm.weight * torch.rsqrt(variance + norm.eps)
    weight, bias = convolution.weight * scale[:, None, None, None], norm.bias + scale * (bias - mean)
    return convolution.prepare_weights(weight, bias, x)


def _normalized_by_loops(y: Tensor, norm: nn.Module, rectify: bool) -> Tensor:
    """Normalize `y` with the Numba kernels, in place if no gradient is needed."""
    inplace = not torch.is_grad_enabled()
    if isinstance(norm, nn.BatchNorm2d):
        y, mean, variance = normalize(y, norm.weight, norm.bias, norm.eps, False, rectify, inplace)
        count = y.numel() // y.shape[1]
        with torch.no_grad():
            cast(Tensor, norm.num_batches_tracked).add_(1)
            momentum = cast(float, norm.momentum)
            cast(Tensor, norm.running_mean).lerp_(mean[0], momentum)
            cast(Tensor, norm.running_var).lerp_(variance[0] * (count / (count - 1)), momentum)
        return y
    ones = y.new_ones(y.shape[1], dtype=torch.float32)
    eps = cast(nn.InstanceNorm2d, norm).eps
    return normalize(y, ones, torch.zeros_like(ones), eps, True, rectify, inplace)[0]


def shortcut(x: Float[Tensor, "B C H W"], layers: nn.Module) -> Float[Tensor, "B D h w"]:
    """Apply the shortcut of a block to the block's input."""
    if is_plain(layers, nn.Identity):
        return x
    if is_plain(layers, nn.Sequential) and len(layers) == 2:
        convolution, norm = layers
        return conv_norm_relu(x, convolution, norm, rectify=False)
    return cast(Tensor, layers(x))


def _rectified_sum(y: Float[Tensor, "B C H W"], other: Float[Tensor, "B C H W"]) -> Float[Tensor, "B C H W"]:
    """Compute relu(y + other), in place if no gradient is needed, because allocation is the larger cost."""
    keeps_input = torch.is_grad_enabled() or is_transformed()
    return F.relu(y + other if keeps_input else y.add_(other), inplace=True)


class ResidualBlock(nn.Module):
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

    def forward(self, x: Float[Tensor, "B C H W"]) -> Float[Tensor, "B D h w"]:
        y = conv_norm_relu(x, self.conv1, self.norm1)
        if fused := _fused_kernel(self.conv2, self.norm2, y):
            return fused_winograd.convolve(y, fused.weight, fused.bias, True, shortcut(x, self.shortcut))
        y = conv_norm_relu(y, self.conv2, self.norm2)
        return _rectified_sum(y, shortcut(x, self.shortcut))


class BottleneckBlock(nn.Module):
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

    def forward(self, x: Float[Tensor, "B C H W"]) -> Float[Tensor, "B D h w"]:
        y = conv_norm_relu(x, self.conv1, self.norm1)
        y = conv_norm_relu(y, self.conv2, self.norm2)
        y = conv_norm_relu(y, self.conv3, self.norm3)
        return _rectified_sum(y, shortcut(x, self.shortcut))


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

    def forward(self, image: Float[Tensor, "B _ H W"]) -> Float[Tensor, "B C h w"]:
        x = conv_norm_relu(image, self.stem, self.stem_norm)
        features: Tensor = self.project(self.stages(x))
        return features


def output_channels(encoder: nn.Module) -> int | None:
    """Return the width of an encoder's features, or None if only running the encoder can show it."""
    if is_plain(encoder, Encoder) and is_plain_convolution(encoder.project):
        return encoder.project.out_channels
    return None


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
