"""Checks of the arguments with which a network is called, and the padding of its images."""

import inspect
import math
from collections.abc import Callable, Collection
from typing import Any
from weakref import WeakSet

import torch
from torch import Tensor, nn

from semraft.models.encoder import STRIDE
from semraft.ops.image_range import describe_range, has_scaled_levels, normalized_range
from semraft.ops.kernels.backends import has_autocast
from semraft.ops.kernels.conv2d import computed_in
from semraft.ops.kernels.switch import fixed_shape, is_transformed
from semraft.system.notices import warn

MIN_SIZE_PX = 64
"""Minimum height and width. For smaller images, the coarsest of the four pyramid levels is empty."""
_checked_networks: WeakSet[nn.Module] = WeakSet()


def size_multiple_of(network: object) -> int:
    """Return the number whose multiples a network needs as the sides of its images. It is a multiple of 8."""
    stated = getattr(network, "size_multiple", STRIDE)
    if not isinstance(stated, int) or stated < 1:
        raise ValueError(
            f"size_multiple of {type(network).__name__} is {stated!r}: expected a positive integer such as 32"
        )
    return math.lcm(stated, STRIDE)


def even_padding(height: Any, width: Any, multiple: int = STRIDE) -> tuple[Any, Any, Any, Any]:
    """Return the left, right, top and bottom padding that centers an image in sides of this multiple.

    During an export, the sizes are symbols.
    """
    rows, columns = -height % multiple, -width % multiple
    return columns // 2, columns - columns // 2, rows // 2, rows - rows // 2


def check_call(image1: Tensor, image2: Tensor, num_updates: int) -> None:
    """Raise a ValueError for arguments that no network accepts."""
    if fixed_shape(image1) != fixed_shape(image2):
        raise ValueError(
            f"image1 and image2 differ in shape: {tuple(image1.shape)} and {tuple(image2.shape)}; "
            "resize or crop them to one size"
        )
    if num_updates < 1:
        raise ValueError(f"num_updates is {num_updates}, but at least one iteration is needed")


def check_inputs(image1: Tensor, image2: Tensor, num_updates: int, flow_init: Tensor | None) -> None:
    """Raise a ValueError for arguments that no iterative network accepts."""
    for name, image in (("image1", image1), ("image2", image2)):
        if not isinstance(image, Tensor) or image.ndim != 4 or fixed_shape(image)[1] != 3:
            actual_type = f"{type(image).__name__} of shape {tuple(getattr(image, 'shape', ()))}"
            raise ValueError(f"{name}: expected a tensor (B, 3, H, W), got {actual_type}")
    check_call(image1, image2, num_updates)
    batch, _, height, width = fixed_shape(image1)
    if batch == 0:
        raise ValueError("the batch is empty: pass at least one pair of images")
    if min(height, width) < MIN_SIZE_PX:
        raise ValueError(
            f"images are {height} x {width} px, but the minimum is {MIN_SIZE_PX} x {MIN_SIZE_PX}: resize them"
        )
    cells = (batch, 2, -(-height // STRIDE), -(-width // STRIDE))
    if flow_init is not None and fixed_shape(flow_init) != cells:
        raise ValueError(
            f"flow_init is {tuple(flow_init.shape)}, expected {cells} (1/8 of the image size, rounded up)"
        )


def check_range(network: nn.Module, **images: Tensor) -> None:
    """Raise a ValueError for images that were normalized to 0..1 or -1..1.

    In training, such values may also come from a dark crop, or from a generator that is not trained yet.
    Training therefore stops only at a certain mistake, and gets a warning if it begins with such images.
    The check waits for the device, so on a GPU only a network's first call is checked.
    """
    if torch.compiler.is_compiling() or is_transformed():
        return
    is_first_call = network not in _checked_networks
    for name, image in images.items():
        if type(image) not in (Tensor, nn.Parameter) or image.is_meta:
            return
        if not (is_first_call or image.device.type == "cpu") or not (value_range := normalized_range(image)):
            continue
        is_training = network.training or image.requires_grad
        is_certain = has_scaled_levels(image) if value_range == "0..1" else name == "image1"
        if not is_training or (is_certain and not isinstance(image, nn.Parameter)):
            raise ValueError(describe_range(name, value_range))
        if network not in _checked_networks:
            warn(describe_range(name, value_range))
            _checked_networks.add(network)
    _checked_networks.add(network)


def reject_half_weights(weight: Tensor) -> None:
    """Raise a ValueError for weights in half precision, which cannot read the float32 correlation."""
    if weight.dtype.itemsize > 2:
        return
    if not has_autocast(weight.device) or computed_in(weight) != weight.dtype:
        name = str(weight.dtype).removeprefix("torch.")
        raise ValueError(
            f'the network was cast to {name}: keep its weights in float32 and pass precision="{name}" to '
            "`predict`, or call it inside torch.autocast"
        )


def accepts_keywords(forward: Callable[..., Any], names: Collection[str]) -> bool:
    """Return whether a network's `forward`, which a subclass may have overridden, names these arguments."""
    return inspect.signature(forward).parameters.keys() >= set(names)
