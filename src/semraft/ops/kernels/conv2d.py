"""Convolutions that use the fastest algorithm for the device.

The results are equivalent to `conv2d`. `prepare` converts the weights for the algorithm once, and all flow
update iterations reuse them.
"""

from collections.abc import Sequence
from typing import Any, NamedTuple, TypeGuard

import torch
from jaxtyping import Float
from torch import Tensor, nn
from torch.nn import functional as F

from semraft.ops.kernels.backends import has_autocast
from semraft.ops.kernels.compiled import has_cpu_kernel
from semraft.ops.kernels.cpu.convolution import function as fused
from semraft.ops.kernels.plain_layers import is_plain
from semraft.ops.kernels.regions import is_compiled
from semraft.ops.kernels.switch import fixed_shape, is_transformed

CONTIGUOUS_IS_FASTER = torch.backends.cpu.get_cpu_capability() in ("DEFAULT", "AVX2")
"""Without AVX-512, the backward pass of a channels_last convolution takes up to three times as long as a
contiguous one. With AVX-512 it takes half as long, and a fifth as long in bfloat16."""
ALIGNED_CHANNELS = 8
"""Tensor cores read multiples of this many channels. cuDNN copies any other tensor before each use."""


class Kernel(NamedTuple):
    """The weights of a convolution, and their arrangement for the CPU's kernels if these are used."""

    weight: Float[Tensor, "K C kh kw"]
    bias: Float[Tensor, " K"] | None
    spectrum: Float[Tensor, "..."] | None = None
    mirrored_spectrum: Float[Tensor, "..."] | None = None
    unpadded: tuple[int, int] | None = None
    """The output and input channels of the layer, if zeros have been added to the weights."""

    @property
    def in_channels(self) -> int:
        """The number of channels that the layer reads."""
        return self.unpadded[1] if self.unpadded else fixed_shape(self.weight)[1]


def prepare(
    weight: Float[Tensor, "K C kh kw"], bias: Float[Tensor, " K"] | None, like: Float[Tensor, "B _ H W"]
) -> Kernel:
    """Prepare the weights for inputs with the batch size, image size, dtype and device of `like`.

    Under autocast, the weights are cast here once for all iterations. PyTorch caches the cast only for
    parameters, and the weights of the ConvGRU are a concatenation of several parameters.
    """
    if not suits_fused(weight, like):
        dtype = computed_in(like)
        unpadded = None
        if dtype.itemsize == 2 and is_compiled():  # Only fused kernels pad the inputs at no cost.
            unpadded = weight.shape[0], weight.shape[1]
            outputs, inputs = (-channels % ALIGNED_CHANNELS for channels in unpadded)
            weight = F.pad(weight, (0, 0, 0, 0, 0, inputs, 0, outputs))
            bias = None if bias is None else F.pad(bias, (0, outputs))
        # On the CPU, oneDNN reorders the weights into its internal format.
        laid_out = torch.preserve_format if like.device.type == "cpu" else fast_format(like)
        weight = weight.to(dtype, memory_format=laid_out)
        return Kernel(weight, None if bias is None else bias.to(dtype), unpadded=unpadded)
    mirrored = fused.make_spectrum(weight, like, mirror=True) if torch.is_grad_enabled() else None
    return Kernel(weight, bias, fused.make_spectrum(weight, like), mirrored)


def convolve(
    x: Float[Tensor, "B C H W"] | Sequence[Float[Tensor, "B _ H W"]], kernel: Kernel, rectify: bool = False
) -> Float[Tensor, "B K H W"]:
    """Apply `conv2d` with stride 1 and same padding, and a ReLU if `rectify` is set.

    Several inputs are concatenated along the channels.
    """
    weight, bias, spectrum, mirrored, unpadded = kernel
    parts = [x] if isinstance(x, Tensor) else x
    if spectrum is not None and suits_fused(weight, *parts):
        return fused.convolve(parts, weight, bias, (spectrum, mirrored), 1, rectify)
    x = x if isinstance(x, Tensor) else torch.cat(list(x), dim=1)
    if _kernel_size(weight) == (1, 1) and x.device.type == "cpu" and not (unpadded or is_transformed()):
        # Use a matrix product over the pixels, which PyTorch does not do for a batch of one image.
        y = F.linear(x.permute(0, 2, 3, 1), weight.flatten(1), bias).permute(0, 3, 1, 2)
    else:
        y = direct(x, kernel)
    return F.relu(y, inplace=True) if rectify else y


def convolve_once(
    x: Float[Tensor, "B C H W"], weight: Tensor, bias: Tensor | None, stride: int = 1, rectify: bool = False
) -> Float[Tensor, "B K h w"]:
    """Apply `convolve` at any stride, with weights that no other call shares."""
    if suits_fused(weight, x):
        return fused.convolve(
            [x], weight, bias, (fused.make_spectrum(weight, x, stride), None), stride, rectify
        )
    if stride == 1:
        return convolve(x, prepare(weight, bias, x), rectify)
    y = direct(x, prepare(weight, bias, x) if is_compiled() else Kernel(weight, bias), stride)
    return F.relu(y, inplace=True) if rectify else y


def direct(x: Float[Tensor, "B C H W"], kernel: Kernel, stride: int = 1) -> Float[Tensor, "B K h w"]:
    """Apply PyTorch's `conv2d`, padded so that a stride of 1 preserves the size."""
    padding = [side // 2 for side in _kernel_size(kernel.weight)]
    if kernel.unpadded:
        outputs, inputs = kernel.unpadded
        x = F.pad(x.to(kernel.weight.dtype), (0, 0, 0, 0, 0, kernel.weight.shape[1] - inputs))
        return F.conv2d(in_fast_format(x), kernel.weight, kernel.bias, stride, padding)[:, :outputs]
    if x.device.type != "cpu" or not torch.is_grad_enabled() or not CONTIGUOUS_IS_FASTER or is_transformed():
        return F.conv2d(x, kernel.weight, kernel.bias, stride, padding)
    y = F.conv2d(x.contiguous(), kernel.weight, kernel.bias, stride, padding)
    return y.contiguous(memory_format=torch.channels_last)


def _kernel_size(weight: Tensor) -> tuple[int, int]:
    _, _, height, width = fixed_shape(weight)
    return height, width


def computed_in(x: Tensor) -> torch.dtype:
    """Return the dtype in which `x` is convolved: the autocast dtype if enabled, otherwise `x.dtype`."""
    return torch.get_autocast_dtype(x.device.type) if has_autocast(x.device) else x.dtype


def fast_format(x: Tensor) -> torch.memory_format:
    """Return the fastest memory format for convolving `x`.

    This is channels_last on the CPU, and on a GPU in half precision, where the tensor cores require it. The
    float32 GPU kernels are faster with the contiguous format, and `torch.vmap` supports no other.
    """
    if is_transformed():
        return torch.contiguous_format
    together = x.device.type == "cpu" or computed_in(x).itemsize == 2
    return torch.channels_last if together else torch.contiguous_format


def in_fast_format(x: Float[Tensor, "B C H W"]) -> Float[Tensor, "B C H W"]:
    """Convert `x` to the fastest memory format, which subsequent operations preserve."""
    return x.contiguous(memory_format=fast_format(x))


def has_float32_kernels(weight: Tensor) -> bool:
    """Return whether a layer with this weight computes in float32 and can use the Numba kernels."""
    return has_cpu_kernel(weight) and not torch.is_autocast_enabled("cpu")


def suits_fused(weight: Tensor, *maps: Any) -> bool:
    """Return whether the fused convolution can read these tensors. A subclass might have no storage."""
    return (
        has_float32_kernels(weight)
        and type(weight) in (Tensor, nn.Parameter)
        and all(type(x) is Tensor and x.dtype == torch.float32 and x.ndim == 4 and x.numel() for x in maps)
        and weight.shape[2] * weight.shape[3] % 2 == 1
    )


class Convolution(nn.Conv2d):
    """A convolution layer that preserves the spatial size, or halves it with a stride of 2.

    If `reads_parts` is true, the layer splits its input with `in_parts`, and its prepared weights expect that
    split.
    """

    def __init__(
        self,
        in_channels: int,
        out_channels: int,
        kernel: int | tuple[int, int],
        stride: int = 1,
        reads_parts: bool = False,
    ) -> None:
        height, width = (kernel, kernel) if isinstance(kernel, int) else kernel
        super().__init__(in_channels, out_channels, (height, width), stride, (height // 2, width // 2))
        self.reads_parts = reads_parts

    def prepare(self, like: Float[Tensor, "B _ H W"]) -> Kernel:
        weight = for_parts(self.weight, like) if self.reads_parts else self.weight
        return prepare(weight, self.bias, like) if self.stride == (1, 1) else Kernel(weight, self.bias)

    def forward(self, x: Float[Tensor, "B C H W"]) -> Float[Tensor, "B K h w"]:
        if not has_same_padding(self) or self.groups != 1:
            return super().forward(x)
        if self.stride != (1, 1) or not self.reads_parts:
            return convolve_once(x, self.weight, self.bias, self.stride[0])
        if fixed_shape(x)[1] == self.in_channels:
            x = in_parts(x)
        return convolve(x, self.prepare(x))


def has_same_padding(layer: nn.Conv2d) -> bool:
    """Return whether a layer pads half its kernel with zeros, has no dilation, and has a square stride."""
    height, width = layer.kernel_size
    return (
        layer.padding == (height // 2, width // 2)
        and layer.padding_mode == "zeros"
        and layer.dilation == (1, 1)
        and layer.stride[0] == layer.stride[1]
    )


def is_plain_convolution(layer: nn.Module) -> TypeGuard[Convolution]:
    """Return whether a layer is a plain `Convolution` with the settings and the bias of a new one."""
    return (
        is_plain(layer, Convolution)
        and has_same_padding(layer)
        and layer.groups == 1
        and layer.bias is not None
    )


def prepare_all(module: nn.Module, like: Float[Tensor, "B _ H W"]) -> dict[nn.Module, Kernel]:
    """Prepare every plain convolution of stride 1 in `module` for inputs shaped like `like`."""
    return {
        part: part.prepare(like)
        for part in module.modules()
        if is_plain_convolution(part) and part.stride == (1, 1)
    }


def in_parts(x: Float[Tensor, "B C H W"]) -> Float[Tensor, "B D H W"]:
    """Split `x` into rounded value and remainder for half precision. In full precision, return it as is.

    The result has three times the channels: the rounded value, the remainder, and the rounded value again.
    With weights from `for_parts`, a convolution computes x w = near_x w + rest_x w + near_x rest_w and omits
    only the product of the two remainders. Because it accumulates in float32, this keeps 16 bits of both
    factors in bfloat16, and 22 bits in float16.
    """
    dtype = computed_in(x)
    if dtype.itemsize > 2:
        return x
    near = x.to(dtype)
    return torch.cat([near, (x - near).to(dtype), near], dim=1)


def for_parts(weight: Float[Tensor, "K C kh kw"], like: Tensor) -> Float[Tensor, "K D kh kw"]:
    """Expand the weights to match the channels that `in_parts` produces."""
    dtype = computed_in(like)
    if dtype.itemsize > 2:
        return weight
    with torch.no_grad():  # The first two copies already give the weight its full gradient.
        rest = weight - weight.to(dtype)
    return torch.cat([weight, weight, rest], dim=1)
