"""The fast paths of the encoder, which merge each convolution with its normalization and its ReLU."""

from typing import cast

import torch
from jaxtyping import Float
from torch import Tensor, nn
from torch.nn import functional as F

from semraft.models.encoder import BottleneckBlock, Encoder, ResidualBlock
from semraft.ops.kernels.compiled import has_cpu_kernel
from semraft.ops.kernels.conv2d import Convolution, convolve_once, is_plain_convolution, suits_fused
from semraft.ops.kernels.cpu.convolution.epilogue import RESIDUAL
from semraft.ops.kernels.cpu.convolution.function import convolve_and_finish, make_spectrum
from semraft.ops.kernels.cpu.normalization import instance_norm, normalize
from semraft.ops.kernels.equations import has_fast_path, is_edited, runs_as_written
from semraft.ops.kernels.plain_layers import is_plain
from semraft.ops.kernels.regions import is_compiled
from semraft.ops.kernels.switch import is_transformed


def conv_norm_relu(
    x: Float[Tensor, "B C H W"], convolution: nn.Module, norm: nn.Module, rectify: bool = True
) -> Float[Tensor, "B D h w"]:
    """Apply a convolution, a normalization and, if `rectify` is set, a ReLU.

    Batch norm with frozen statistics is only a scale and a shift, so it is folded into the convolution.
    """
    if not (is_plain_convolution(convolution) and _is_plain_norm(norm)) or convolution.reads_parts:
        y: Tensor = norm(convolution(x))
        # Training on several GPUs takes this path. The output of any other layer may be held by a hook.
        return F.relu(y, inplace=is_plain(norm, nn.SyncBatchNorm)) if rectify else y
    if _is_affine(norm):
        return convolve_once(x, *_fold_norm(convolution, norm), convolution.stride[0], rectify)
    y = convolve_once(x, convolution.weight, convolution.bias, convolution.stride[0])
    if has_cpu_kernel(y, (torch.float32, torch.bfloat16)):
        return _normalized_by_loops(y, norm, rectify)
    if isinstance(norm, nn.InstanceNorm2d) and is_compiled():
        y = _instance_norm_in_layout(y, norm.eps)
    # Group norm with one channel per group equals instance norm, and is faster in channels_last.
    elif y.device.type == "cpu" and isinstance(norm, nn.InstanceNorm2d) and not is_transformed():
        y = F.group_norm(y, y.shape[1], eps=norm.eps)
    else:
        y = norm(y)
    return F.relu(y, inplace=True) if rectify else y


def _instance_norm_in_layout(y: Tensor, eps: float) -> Tensor:
    """Compute instance norm for the compiler. torch's own would copy the tensor out of channels_last."""
    wide = y.to(torch.promote_types(y.dtype, torch.float32))
    variance, mean = torch.var_mean(wide, dim=(2, 3), keepdim=True, correction=0)
    return ((wide - mean) * torch.rsqrt(variance + eps)).to(y.dtype)


def _end_block(y: Tensor, convolution: nn.Module, norm: nn.Module, x: Tensor, layers: nn.Module) -> Tensor:
    """Apply a block's last layer to `y` and its shortcut `layers` to `x`, and rectify their sum."""
    is_plain_layer = is_plain_convolution(convolution) and _is_plain_norm(norm)
    convolution = cast(Convolution, convolution)
    if torch.is_grad_enabled() or not is_plain_layer or not suits_fused(convolution.weight, y):
        return _rectified_sum(conv_norm_relu(y, convolution, norm), shortcut(x, layers))
    added = shortcut(x, layers)
    shape = y.shape[0], convolution.weight.shape[0], *y.shape[2:]
    if convolution.stride == (1, 1) and added.shape == shape and suits_fused(convolution.weight, added):
        if _is_affine(norm):
            weight, bias = _fold_norm(convolution, norm)
            return convolve_and_finish([y], weight.shape, bias, make_spectrum(weight, y), RESIDUAL, [added])
        if isinstance(norm, nn.InstanceNorm2d):
            y = convolve_once(y, convolution.weight, convolution.bias)
            return instance_norm(y, norm.eps, rectify=True, added=added)
    return _rectified_sum(conv_norm_relu(y, convolution, norm), added)


def _is_plain_norm(norm: nn.Module) -> bool:
    """Return whether a layer is plain and has the kind of weights and statistics that `make_norm` gives."""
    if is_plain(norm, nn.BatchNorm2d):
        has_tensors = norm.bias is not None and norm.running_mean is not None
        return has_tensors and norm.track_running_stats and norm.momentum is not None
    if is_plain(norm, nn.InstanceNorm2d):
        return not norm.affine and not norm.track_running_stats
    return is_plain(norm, nn.Identity)


def _is_affine(norm: nn.Module) -> bool:
    """Return whether a plain norm takes no statistics of its input."""
    return isinstance(norm, nn.Identity) or (isinstance(norm, nn.BatchNorm2d) and not norm.training)


def _fold_norm(convolution: Convolution, norm: nn.Module) -> tuple[Tensor, Tensor | None]:
    """Return the weight and the bias that also apply an affine norm."""
    if not isinstance(norm, nn.BatchNorm2d):
        return convolution.weight, convolution.bias
    mean, variance = cast(Tensor, norm.running_mean), cast(Tensor, norm.running_var)
    bias = cast(Tensor, convolution.bias)
    scale = norm.weight * torch.rsqrt(variance + norm.eps)
    return convolution.weight * scale[:, None, None, None], norm.bias + scale * (bias - mean)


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
    return instance_norm(y, cast(nn.InstanceNorm2d, norm).eps, rectify)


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


for _layer in (ResidualBlock, BottleneckBlock, Encoder):
    has_fast_path(_layer.forward)


class FastResidualBlock(ResidualBlock):
    """The fast path of a `ResidualBlock`."""

    def forward(self, x: Float[Tensor, "B C H W"]) -> Float[Tensor, "B D h w"]:
        if runs_as_written(ResidualBlock.forward):
            return super().forward(x)
        y = conv_norm_relu(x, self.conv1, self.norm1)
        return _end_block(y, self.conv2, self.norm2, x, self.shortcut)


class FastBottleneckBlock(BottleneckBlock):
    """The fast path of a `BottleneckBlock`."""

    def forward(self, x: Float[Tensor, "B C H W"]) -> Float[Tensor, "B D h w"]:
        if runs_as_written(BottleneckBlock.forward):
            return super().forward(x)
        y = conv_norm_relu(x, self.conv1, self.norm1)
        y = conv_norm_relu(y, self.conv2, self.norm2)
        return _end_block(y, self.conv3, self.norm3, x, self.shortcut)


class FastEncoder(Encoder):
    """The fast path of an `Encoder`."""

    def forward(self, image: Float[Tensor, "B _ H W"]) -> Float[Tensor, "B C h w"]:
        if runs_as_written(Encoder.forward):
            return super().forward(image)
        x = conv_norm_relu(image, self.stem, self.stem_norm)
        features: Tensor = self.project(self.stages(x))
        return features


def output_channels(encoder: nn.Module) -> int | None:
    """Return the width of an encoder's features, or None if only running the encoder can show it."""
    if (
        is_plain(encoder, FastEncoder)
        and is_plain_convolution(encoder.project)
        and not is_edited(Encoder.forward)
    ):
        return encoder.project.out_channels
    return None


def ignores_batching(encoder: nn.Module) -> bool:
    """Return whether no layer, hook or edit can tell one batch of two frames from two calls."""
    kind = type(encoder)
    if kind in (FastEncoder, FastResidualBlock, FastBottleneckBlock):
        is_known = not is_edited(cast(type[nn.Module], kind.__base__).forward)
    else:
        is_known = kind in (Convolution, nn.InstanceNorm2d, nn.Identity, nn.Sequential)
    is_stateless = not encoder.__dict__.get("track_running_stats")
    return (
        is_known
        and is_stateless
        and is_plain(encoder, kind)
        and all(map(ignores_batching, encoder.children()))
    )
