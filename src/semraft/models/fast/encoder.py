"""The fast paths of the encoder, which merge each convolution with its normalization and its ReLU."""

from typing import cast

import torch
from jaxtyping import Float
from torch import Tensor, nn
from torch.nn import functional as F

from semraft.models.fast.equations import runs_as_written
from semraft.ops.kernels.compiled import has_cpu_kernel
from semraft.ops.kernels.conv2d import Convolution, Kernel, convolve, direct, is_plain_convolution
from semraft.ops.kernels.cpu import fused_winograd
from semraft.ops.kernels.cpu.normalization import normalize
from semraft.ops.kernels.plain_layers import is_plain
from semraft.ops.kernels.switch import is_transformed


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


class FastResidualBlock(nn.Module):
    """Runs a `ResidualBlock`."""

    conv1: nn.Conv2d
    norm1: nn.Module
    conv2: nn.Conv2d
    norm2: nn.Module
    shortcut: nn.Module

    def _equations(self, x: Tensor) -> Tensor:
        raise NotImplementedError  # The subclass in `models` holds the equations.

    def forward(self, x: Float[Tensor, "B C H W"]) -> Float[Tensor, "B D h w"]:
        if runs_as_written(type(self)._equations):
            return self._equations(x)
        y = conv_norm_relu(x, self.conv1, self.norm1)
        if fused := _fused_kernel(self.conv2, self.norm2, y):
            return fused_winograd.convolve(y, fused.weight, fused.bias, True, shortcut(x, self.shortcut))
        y = conv_norm_relu(y, self.conv2, self.norm2)
        return _rectified_sum(y, shortcut(x, self.shortcut))


class FastBottleneckBlock(nn.Module):
    """Runs a `BottleneckBlock`."""

    conv1: nn.Conv2d
    norm1: nn.Module
    conv2: nn.Conv2d
    norm2: nn.Module
    conv3: nn.Conv2d
    norm3: nn.Module
    shortcut: nn.Module

    def _equations(self, x: Tensor) -> Tensor:
        raise NotImplementedError  # The subclass in `models` holds the equations.

    def forward(self, x: Float[Tensor, "B C H W"]) -> Float[Tensor, "B D h w"]:
        if runs_as_written(type(self)._equations):
            return self._equations(x)
        y = conv_norm_relu(x, self.conv1, self.norm1)
        y = conv_norm_relu(y, self.conv2, self.norm2)
        y = conv_norm_relu(y, self.conv3, self.norm3)
        return _rectified_sum(y, shortcut(x, self.shortcut))


class FastEncoder(nn.Module):
    """Runs an `Encoder`."""

    stem: nn.Conv2d
    stem_norm: nn.Module
    stages: nn.Sequential
    project: nn.Conv2d

    def _equations(self, image: Tensor) -> Tensor:
        raise NotImplementedError  # The subclass in `models` holds the equations.

    def forward(self, image: Float[Tensor, "B _ H W"]) -> Float[Tensor, "B C h w"]:
        if runs_as_written(type(self)._equations):
            return self._equations(image)
        x = conv_norm_relu(image, self.stem, self.stem_norm)
        features: Tensor = self.project(self.stages(x))
        return features
